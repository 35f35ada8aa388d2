import Dispatch
import NIOConcurrencyHelpers

/// Bounds the bytes that a worker shard has reported and the main loop has not handled yet.
///
/// A gateway pauses a slow consumer only after it has been given the deliveries. A worker that ran ahead of the main
/// loop could read a whole backlog into memory by then.
final class ReportWindow: Sendable {
    /// The maximum wait, so that a worker shard still answers its peers while the main loop is stalled.
    private static let timeout = DispatchTimeInterval.milliseconds(100)

    private let limit: Int
    private let state = NIOLockedValueBox((bytes: 0, isAwaited: false))
    private let opened = DispatchSemaphore(value: 0)

    init(limit: Int) { self.limit = limit }

    /// Counts bytes sent to the main loop, and blocks while too many are unhandled. Call without the worker's lock.
    func sent(_ bytes: Int) {
        let isFull = state.withLockedValue { state in
            state.bytes += bytes
            state.isAwaited = state.bytes >= limit
            return state.isAwaited
        }
        guard isFull, opened.wait(timeout: .now() + Self.timeout) == .timedOut else { return }
        let isSignalled = state.withLockedValue { state in
            defer { state.isAwaited = false }
            return !state.isAwaited
        }
        // Consume a signal that raced with the timeout, or it would end the next wait early.
        if isSignalled { opened.wait() }
    }

    /// Frees a report's bytes. The main loop calls this after it has passed the gateways' responses to the worker.
    func handled(_ bytes: Int) {
        let hasOpened = state.withLockedValue { state in
            state.bytes -= bytes
            guard state.isAwaited, state.bytes < limit else { return false }
            state.isAwaited = false
            return true
        }
        if hasOpened { opened.signal() }
    }
}
