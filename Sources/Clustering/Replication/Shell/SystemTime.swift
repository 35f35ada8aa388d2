import Glibc
import PeerLink
package import Primitives

extension Instant {
    package static var now: Instant { MonotonicClock.now() }
}

extension WallClock {
    package init() { self.init(monotonic: { .now }, nanoseconds: { WallTime.nanoseconds }) }
}

extension WallTime {
    package static var now: WallTime { WallTime(milliseconds: nanoseconds / 1_000_000) }

    fileprivate static var nanoseconds: UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
