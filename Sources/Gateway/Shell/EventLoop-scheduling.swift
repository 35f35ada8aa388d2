package import NIOCore
package import Primitives

extension EventLoop {
    /// Does something on this loop after a while; to be called there.
    package func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        let bound = NIOLoopBound(action, eventLoop: self)
        scheduleTask(in: .nanoseconds(Int64(clamping: delay.nanoseconds))) { bound.value() }
    }
}
