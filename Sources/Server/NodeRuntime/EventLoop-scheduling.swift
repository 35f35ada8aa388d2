package import NIOCore
package import Primitives

extension EventLoop {
    /// Runs `action` on this event loop after `delay`. Must be called on this event loop.
    package func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        let bound = NIOLoopBound(action, eventLoop: self)
        scheduleTask(in: .nanoseconds(Int64(clamping: delay.nanoseconds))) { bound.value() }
    }
}
