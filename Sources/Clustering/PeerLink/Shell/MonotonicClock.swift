import Glibc
package import Primitives

package enum MonotonicClock {
    /// Nanoseconds since some moment before the process started; stands still while the machine sleeps.
    package static func now() -> Instant {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }
}
