import Glibc
package import NIOCore
package import Primitives

extension Instant {
    /// The monotonic clock that the event loops use.
    package static func now() -> Instant { Instant(nanoseconds: NIODeadline.now().uptimeNanoseconds) }
}

extension WallClock {
    package init() {
        self.init(
            monotonic: Instant.now,
            nanoseconds: {
                var time = timespec()
                clock_gettime(CLOCK_REALTIME, &time)
                return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
            })
    }
}

/// Polls `condition` on the event loop every few milliseconds; returns false on timeout. Measurements take their own
/// timestamps, so polling does not affect them.
///
/// - Throws: `CancellationError`.
package func wait(
    on eventLoop: any EventLoop, seconds: Double, until condition: @escaping @Sendable () -> Bool
) async throws -> Bool {
    let deadline = Instant.now() + Interval(inSeconds: seconds)
    while true {
        if try await eventLoop.submit(condition).get() { return true }
        guard Instant.now() < deadline else { return false }
        try await Task.sleep(nanoseconds: 3_000_000)
    }
}

package func pause(seconds: Double) async throws {
    try await Task.sleep(nanoseconds: Interval(inSeconds: seconds).nanoseconds)
}
