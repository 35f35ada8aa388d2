import Hummingbird

/// One request's share of the `BodyBudget`.
actor BodyShare {
    /// A smaller body needs no share.
    static let freeBytes = 64 << 10
    /// How long an upload that keeps others waiting may take, and how long it may be silent.
    private static let uploadLimit = Duration.seconds(60)
    private static let silenceLimit = Duration.seconds(10)

    private let budget: BodyBudget
    private let checkPermission: @Sendable () async throws -> Void
    private var taken = 0
    private var upload: (began: ContinuousClock.Instant, lastInput: ContinuousClock.Instant)?

    init(of budget: BodyBudget, checkPermission: @escaping @Sendable () async throws -> Void) {
        self.budget = budget
        self.checkPermission = checkPermission
    }

    /// The bytes, one copy of them, and the parsed values.
    private static func memory(bytes: Int, values: Int) -> Int { 2 * bytes + 140 * values }

    /// The first call waits for the memory that the whole body may need.
    func noteInput(ofBytes bytes: Int, values: Int) async throws {
        if upload == nil {
            try await checkPermission()
            taken = Self.memory(bytes: bytes, values: values)
            await budget.take(taken)
        }
        upload = (upload?.began ?? .now, .now)
    }

    func reduce(toBytes bytes: Int, values: Int) async {
        let surplus = taken - Self.memory(bytes: bytes, values: values)
        guard surplus > 0 else { return }
        taken -= surplus
        await budget.giveBack(surplus)
    }

    /// Runs an upload, and ends it with 408 if it keeps others waiting for too long.
    nonisolated func supervise(_ read: @escaping @Sendable () async throws -> [UInt8]) async throws -> [UInt8] {
        try await withThrowingTaskGroup(of: [UInt8].self) { tasks in
            tasks.addTask(operation: read)
            tasks.addTask {
                repeat { try await Task.sleep(for: .seconds(1)) } while await !self.holdsUpOthers()
                throw HTTPError(.requestTimeout, message: "the request body is too slow, and others wait for it")
            }
            defer { tasks.cancelAll() }
            return try await tasks.next() ?? []
        }
    }

    private func holdsUpOthers() async -> Bool {
        guard let upload, .now > min(upload.began + Self.uploadLimit, upload.lastInput + Self.silenceLimit) else {
            return false
        }
        return await budget.isContended
    }
}
