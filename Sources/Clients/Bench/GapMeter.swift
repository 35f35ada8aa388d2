package import Primitives

/// The longest time between two events, phase by phase. A gap belongs to the phase in which it ends.
package struct GapMeter: Hashable, Sendable {
    package struct Gap: Hashable, Sendable {
        package var length = Interval.zero
        package var began = Instant.zero

        package init() {}

        package init(length: Interval, began: Instant) {
            self.length = length
            self.began = began
        }
    }

    package private(set) var last: Instant?
    package private(set) var longest = Gap()

    package init() {}

    /// Records an event. `now` must not decrease between calls.
    package mutating func event(at now: Instant) {
        if let last, now - last > longest.length {
            longest.length = now - last
            longest.began = last
        }
        last = now
    }

    package mutating func endPhase() -> Gap {
        defer { longest = Gap() }
        return longest
    }
}
