import Glibc
package import Primitives

package enum MonotonicClock {
    /// Nanoseconds since some moment before the process started. It counts the time in which the machine is
    /// suspended, because a lease must not outlast a suspend. The timers of NIO and of the kernel's waits do not count
    /// that time, so give them an interval, never an `Instant`.
    package static func now() -> Instant {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }
}
