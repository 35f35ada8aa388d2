import Glibc
import NIOCore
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

package func pause(seconds: Double) async throws {
    try await Task.sleep(nanoseconds: Interval(inSeconds: seconds).nanoseconds)
}

/// Evaluates a condition twenty times a second, and returns false if it has not held within `seconds`.
@discardableResult
package func poll(seconds: Double, until condition: () async throws -> Bool) async throws -> Bool {
    let deadline = Instant.now() + Interval(inSeconds: seconds)
    while try await !condition() {
        guard Instant.now() < deadline else { return false }
        try await pause(seconds: 0.05)
    }
    return true
}
