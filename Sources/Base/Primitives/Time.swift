/// A point on the monotonic clock, which all protocol timing uses. Pure code receives it as an argument.
public struct Instant: Hashable, Comparable, Sendable {
    /// Nanoseconds since an arbitrary moment before the process started.
    public var nanoseconds: UInt64
    /// Creates an instant.
    @inlinable public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }
    /// Whether `a` is earlier than `b`.
    @inlinable public static func < (a: Instant, b: Instant) -> Bool { a.nanoseconds < b.nanoseconds }
    /// The instant `d` after `a`. It wraps around on overflow.
    @inlinable public static func + (a: Instant, d: Interval) -> Instant {
        Instant(nanoseconds: a.nanoseconds &+ d.nanoseconds)
    }
    /// The time from `b` to `a`; zero if `b` is later.
    @inlinable public static func - (a: Instant, b: Instant) -> Interval {
        Interval(nanoseconds: a.nanoseconds > b.nanoseconds ? a.nanoseconds - b.nanoseconds : 0)
    }
    /// The earliest instant.
    public static let zero = Instant(nanoseconds: 0)
    /// The latest instant, for a deadline that never expires.
    public static let distantFuture = Instant(nanoseconds: .max)
}

/// A span of time in nanoseconds, never negative.
public struct Interval: Hashable, Comparable, Sendable {
    /// The length of the span.
    public var nanoseconds: UInt64
    /// Creates an interval.
    @inlinable public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }
    /// `n` µs.
    @inlinable public static func microseconds(_ n: UInt64) -> Interval { Interval(nanoseconds: n * 1_000) }
    /// `n` ms.
    @inlinable public static func milliseconds(_ n: UInt64) -> Interval { Interval(nanoseconds: n * 1_000_000) }
    /// `n` s.
    @inlinable public static func seconds(_ n: UInt64) -> Interval { Interval(nanoseconds: n * 1_000_000_000) }
    /// Whether `a` is shorter than `b`.
    @inlinable public static func < (a: Interval, b: Interval) -> Bool { a.nanoseconds < b.nanoseconds }
    /// The sum.
    @inlinable public static func + (a: Interval, b: Interval) -> Interval {
        Interval(nanoseconds: a.nanoseconds + b.nanoseconds)
    }
    /// `n` times as long.
    @inlinable public static func * (a: Interval, n: UInt64) -> Interval { Interval(nanoseconds: a.nanoseconds * n) }
    /// The interval divided by `n`, rounded down.
    @inlinable public static func / (a: Interval, n: UInt64) -> Interval { Interval(nanoseconds: a.nanoseconds / n) }
    /// The empty interval.
    public static let zero = Interval(nanoseconds: 0)
}

/// Wall-clock time in milliseconds since 1970. It enters a state machine only through the timestamp of an entry.
public struct WallTime: Hashable, Comparable, Sendable {
    /// Milliseconds since 1970.
    public var milliseconds: UInt64
    /// Creates a time from milliseconds since 1970.
    @inlinable public init(milliseconds: UInt64) { self.milliseconds = milliseconds }
    /// Whether `a` is earlier than `b`.
    @inlinable public static func < (a: WallTime, b: WallTime) -> Bool { a.milliseconds < b.milliseconds }
    /// The start of 1970.
    public static let zero = WallTime(milliseconds: 0)
}
