import Dispatch
import NIOConcurrencyHelpers

/// Limits the bytes of deliveries that a worker shard has passed to the main loop and that are still unhandled.
///
/// A slow consumer is paused only once its deliveries reach its connection's event loop. Without this limit, a worker
/// could read a queue's whole backlog into memory before then.
final class WorkerFlowControl: Sendable {
    /// The maximum wait, so that a worker shard still answers its peers while the main loop is stalled.
    private static let timeout = DispatchTimeInterval.milliseconds(100)

    private let limit: Int
    private let state = NIOLockedValueBox((bytes: 0, isAwaited: false))
    private let creditSignal = DispatchSemaphore(value: 0)

    init(limit: Int) { self.limit = limit }

    /// Counts bytes sent to the main loop, and blocks while too many are unhandled. Call without the worker's lock.
    func sent(_ bytes: Int) {
        let isFull = state.withLockedValue { state in
            state.bytes += bytes
            state.isAwaited = state.bytes >= limit
            return state.isAwaited
        }
        guard isFull, creditSignal.wait(timeout: .now() + Self.timeout) == .timedOut else { return }
        let isSignalled = state.withLockedValue { state in
            defer { state.isAwaited = false }
            return !state.isAwaited
        }
        // Consume a signal that raced with the timeout, or it would end the next wait early.
        if isSignalled { creditSignal.wait() }
    }

    /// Returns flow-control credit to the worker. The main loop first tells the worker of any consumers to pause.
    func handled(_ bytes: Int) {
        let shouldSignal = state.withLockedValue { state in
            state.bytes -= bytes
            guard state.isAwaited, state.bytes < limit else { return false }
            state.isAwaited = false
            return true
        }
        if shouldSignal { creditSignal.signal() }
    }
}
