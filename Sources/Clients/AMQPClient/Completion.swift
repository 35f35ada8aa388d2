import NIOCore

/// Called once, on the event loop, with the result of a call.
package typealias Completion<Value> = (Result<Value, ClientError>) -> Void

extension EventLoop {
    /// Starts work on the loop and waits for its completion.
    func outcome<Value: Sendable>(
        of start: @escaping @Sendable (@escaping Completion<Value>) -> Void
    ) async -> Result<Value, ClientError> {
        await withCheckedContinuation { continuation in execute { start { continuation.resume(returning: $0) } } }
    }

    func value<Value: Sendable>(of body: @escaping @Sendable () -> Value) async -> Value {
        await withCheckedContinuation { continuation in execute { continuation.resume(returning: body()) } }
    }
}
