import Primitives

/// How many idle groups may campaign at once. Vote requests delay clients' messages, so a slow node allows fewer.
struct IdleElectionLimit {
    /// The limit shrinks when an election takes this much longer than the fastest one. The fastest election shows the
    /// latency of the network and the disks, which a smaller limit would not reduce.
    private static let queueingAllowance = Interval.milliseconds(200)

    let maximum: Int
    private let minimum: Int
    private(set) var value: Int
    private var fastest: Interval?

    init(maximum: Int) {
        self.maximum = maximum
        // Allow at least two concurrent elections, because the metadata group may occupy one slot.
        minimum = min(max(maximum / 4, 2), maximum)
        value = minimum
    }

    mutating func recordElection(taking duration: Interval) {
        let baseline = min(fastest ?? duration, duration)
        fastest = baseline
        value = duration <= baseline + Self.queueingAllowance ? min(value + 1, maximum) : max(value - 1, minimum)
    }

    mutating func reset() { self = IdleElectionLimit(maximum: maximum) }
}
