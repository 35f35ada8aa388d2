import UnixSignals

/// Runs `work`, and cancels it on SIGINT or SIGTERM, so that it can clean up and say how to resume.
func cancellingOnSignal<Value: Sendable>(_ work: @escaping @Sendable () async throws -> Value) async throws -> Value {
    let signals = await UnixSignalsSequence(trapping: [.sigint, .sigterm])
    let task = Task { try await work() }
    let signalWatcher = Task { for await _ in signals { task.cancel() } }
    defer { signalWatcher.cancel() }
    do {
        return try await task.value
    } catch {
        throw task.isCancelled ? CancellationError() : error
    }
}
