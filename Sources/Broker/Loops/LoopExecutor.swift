import Gateway
package import Primitives

/// The event loop on which a gateway runs: a serial queue of tasks, with clocks and entropy. The server uses NIO's
/// event loops, and the simulator uses virtual ones.
package protocol LoopExecutor: Sendable {
    var isCurrent: Bool { get }
    /// Runs a task on this loop, after the tasks that were submitted before. It can be called from any thread.
    func execute(_ task: @escaping @Sendable () -> Void)
    /// Runs an action on this loop after a delay. It must be called on this loop.
    func schedule(after delay: Interval, _ action: @escaping () -> Void)
    var instant: Instant { get }
    var wallTime: WallTime { get }
    /// See ``Gateway/BrokerNode/newSecret()``.
    func newSecret() -> String
    func newSeed() -> UInt64
}

/// A value that other threads may hold, but that is read and written only on one event loop.
final class LoopConfined<Value>: @unchecked Sendable {
    let executor: any LoopExecutor
    private var stored: Value

    init(_ value: Value, to executor: any LoopExecutor) {
        self.executor = executor
        stored = value
    }

    var value: Value {
        get {
            precondition(executor.isCurrent, "a value was read on another event loop than its own")
            return stored
        }
        set {
            precondition(executor.isCurrent, "a value was written on another event loop than its own")
            stored = newValue
        }
    }

    /// Runs `body` with the value on its loop. It can be called from any thread.
    func execute(_ body: @escaping @Sendable (Value) -> Void) { executor.execute { body(self.value) } }
}
