import Foundation
import Hummingbird

/// One request's use of the `BodyBudget`.
actor BodyQuota {
    /// A body below both of these limits is not charged to the budget.
    static let freeBytes = 64 << 10
    static let freeValues = 1_000
    /// The memory of a parsed JSON value.
    static let bytesPerValue = 140
    /// The limits on an upload's total time and idle time, which apply while other requests are waiting.
    private static let uploadLimit = Duration.seconds(60)
    private static let silenceLimit = Duration.seconds(10)

    private let budget: BodyBudget
    private let user: String
    private var checkPermission: (@Sendable () async throws -> Void)?
    private var taken = 0
    private var hasTurn = false
    /// Nil while the request waits for its turn.
    private var upload: (began: ContinuousClock.Instant, lastInput: ContinuousClock.Instant)?

    init(of budget: BodyBudget, user: String, checkPermission: @escaping @Sendable () async throws -> Void) {
        self.budget = budget
        self.user = user
        self.checkPermission = checkPermission
    }

    /// Waits until the budget covers this many bytes, one copy of them, and this many parsed JSON values.
    func grow(toBytes bytes: Int, values: Int = 0) async throws {
        try await checkPermission.take()?()
        let more = max(0, 2 * bytes + Self.bytesPerValue * values - taken)
        defer { upload = (upload?.began ?? .now, .now) }
        guard !hasTurn else { return }
        if await budget.take(more, ofNeed: taken + more) {
            taken += more
        } else {
            upload = nil
            await budget.awaitTurn(of: user)
            await budget.giveBack(taken)
            (taken, hasTurn) = (0, true)
        }
    }

    func end() async {
        if taken > 0 { await budget.giveBack(taken) }
        if hasTurn { await budget.endTurn() }
    }

    /// Runs an upload, and ends it with 503 if it keeps others waiting for too long. Warren's commands then try again.
    nonisolated func supervise(_ read: @escaping @Sendable () async throws -> [UInt8]) async throws -> [UInt8] {
        try await withThrowingTaskGroup(of: [UInt8].self) { tasks in
            tasks.addTask(operation: read)
            tasks.addTask {
                repeat { try await Task.sleep(for: .seconds(1)) } while await !self.holdsUpOthers()
                throw HTTPError(.serviceUnavailable, message: "the request body is too slow, and others wait for it")
            }
            defer { tasks.cancelAll() }
            return try await tasks.next() ?? []
        }
    }

    private func holdsUpOthers() async -> Bool {
        guard let upload, .now > min(upload.began + Self.uploadLimit, upload.lastInput + Self.silenceLimit) else {
            return false
        }
        // Aborting a small upload would free too little of the budget to help other requests.
        return hasTurn || taken > BodyBudget.smallRequestLimit ? await budget.isContended : false
    }

    /// An upper bound on the number of values in a JSON text, capped at `limit`.
    static func valueCountBound(in text: [UInt8], limit: Int) -> Int {
        text.withUnsafeBytes { text in
            guard let start = text.baseAddress else { return 0 }
            var count = 1
            for sign in ",[{".utf8 {
                var next = start
                while count < limit, let found = memchr(next, Int32(sign), start + text.count - next) {
                    (next, count) = (UnsafeRawPointer(found) + 1, count + 1)
                }
            }
            return count
        }
    }
}
