/// Lets one task pass at a time, in the order of arrival.
package actor TaskGate {
    private var isLocked = false
    private var waiters: [CheckedContinuation<Void, Never>] = []

    package init() {}

    /// Runs `body` in the calling task, when all earlier ones have finished.
    package nonisolated func pass<Value>(_ body: () async throws -> Value) async throws -> Value {
        await enter()
        do {
            let value = try await body()
            await leave()
            return value
        } catch {
            await leave()
            throw error
        }
    }

    private func enter() async {
        if isLocked { await withCheckedContinuation { waiters.append($0) } }
        isLocked = true
    }

    private func leave() {
        if waiters.isEmpty { isLocked = false } else { waiters.removeFirst().resume() }
    }
}
