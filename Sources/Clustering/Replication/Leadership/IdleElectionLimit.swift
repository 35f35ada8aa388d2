import Primitives

/// How many idle groups may campaign at once. Clients' messages wait behind theirs, so a slow node runs fewer.
struct IdleElectionLimit {
    /// How much longer than the fastest election another may take. The fastest one shows what the network and the disks
    /// need, which a smaller limit would not shorten.
    private static let queueingAllowance = Interval.milliseconds(200)

    let maximum: Int
    private let minimum: Int
    private(set) var value: Int
    private var fastest: Interval?

    init(maximum: Int) {
        self.maximum = maximum
        // The metadata group may occupy one slot of the campaign window.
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
