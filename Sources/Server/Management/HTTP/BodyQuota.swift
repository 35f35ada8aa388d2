import Foundation
import Hummingbird

/// One request's use of the `BodyBudget`.
actor BodyQuota {
    /// A body below both of these limits is not charged to the budget.
    static let freeBytes = 64 << 10
    static let freeValues = 1_000
    /// A body up to this size is charged whole when it begins, so that many cannot each hold a part and wait. A larger
    /// one is charged for the bytes received, so that a stalled upload with a large `Content-Length` blocks no others.
    static let prepaidBytes = 2 << 20
    /// The memory of a parsed JSON value.
    static let bytesPerValue = 140
    /// The limits on an upload's total time and idle time, which apply while other requests are waiting.
    private static let uploadTimeout = Duration.seconds(60)
    private static let idleTimeout = Duration.seconds(10)

    private let budget: BodyBudget
    private let user: String
    private let memoryLimit: @Sendable () async throws -> Int
    private var checkPermission: (@Sendable () async throws -> Void)?
    private var reservedBytes = 0
    private var isSmall = true
    private var hasExclusiveSlot = false
    /// Nil while the request waits for the budget.
    private var upload: (began: ContinuousClock.Instant, lastInput: ContinuousClock.Instant)?

    init(
        of budget: BodyBudget, user: String, memoryLimit: @escaping @Sendable () async throws -> Int,
        checkPermission: @escaping @Sendable () async throws -> Void
    ) {
        self.budget = budget
        self.user = user
        self.memoryLimit = memoryLimit
        self.checkPermission = checkPermission
    }

    /// Waits until the budget covers this many bytes, one copy of them, and this many parsed JSON values.
    ///
    /// - Parameter announced: the size of the whole body, if it is known.
    func grow(toBytes bytes: Int, values: Int = 0, of announced: Int? = nil) async throws {
        try await checkPermission.take()?()
        let need = 2 * bytes + Self.bytesPerValue * values
        isSmall = isSmall && max(need, 2 * min(announced ?? 0, Self.prepaidBytes)) <= BodyBudget.smallRequestLimit
        defer { upload = (upload?.began ?? .now, .now) }
        guard !hasExclusiveSlot, need > reservedBytes else { return }
        let claim = BodyBudget.Claim(user: user, bytes: need - reservedBytes, isSmall: isSmall)
        if await !budget.take(claim) {
            upload = nil
            hasExclusiveSlot = try await budget.wait(for: claim, memoryLimit: try await memoryLimit()) == .exclusiveSlot
        }
        if hasExclusiveSlot { await giveBack() } else { reservedBytes = need }
    }

    func end() async {
        await giveBack()
        if hasExclusiveSlot { await budget.releaseExclusiveSlot() }
    }

    private func giveBack() async {
        if reservedBytes > 0 { await budget.giveBack(exchange(&reservedBytes, with: 0), of: user) }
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
        guard let upload, .now > min(upload.began + Self.uploadTimeout, upload.lastInput + Self.idleTimeout) else {
            return false
        }
        guard hasExclusiveSlot || reservedBytes > 0 else { return false }
        return await budget.isContended(forSmall: !hasExclusiveSlot && reservedBytes <= BodyBudget.smallRequestLimit)
    }

    /// An upper bound on the number of values in a JSON text, capped at `limit`.
    static func valueCountBound(in text: [UInt8], limit: Int) -> Int {
        text.withUnsafeBytes { text in
            guard let start = text.baseAddress else { return 0 }
            var count = 1
            for delimiter in ",[{".utf8 {
                var next = start
                while count < limit, let found = memchr(next, Int32(delimiter), start + text.count - next) {
                    (next, count) = (UnsafeRawPointer(found) + 1, count + 1)
                }
            }
            return count
        }
    }
}
