import Primitives
import Replication

/// The nodes' wall clocks, and the bound that they put on the timestamps of entries.
final class WallClocks {
    /// The start of the simulation, in milliseconds since 1970.
    private static let startTime: UInt64 = 1_800_000_000_000
    /// The most milliseconds by which a clock may be behind.
    static let slowness: UInt64 = 3_600_000
    /// The time of the slowest possible clock at the start.
    static let epoch = startTime - slowness

    private let scheduler: Scheduler
    /// How far each node's clock is ahead of the slowest possible clock.
    private var skews: [UInt64]
    /// The previous skews of clocks that were recently set back.
    private var previousSkews: [(node: NodeID, skew: UInt64)] = []
    /// The largest skew that two clocks, or one trusted clock, have had. No entry's timestamp may exceed it.
    private var trustedSkew: UInt64 = 0

    init(_ scheduler: Scheduler, nodes: Int, random: inout SeededRandom) {
        self.scheduler = scheduler
        skews = (0..<nodes).map { _ in WallClocks.slowness + random.next(below: 5_000) }
        noteSkews()
    }

    func wall(of node: NodeID) -> WallTime {
        WallTime(milliseconds: Self.epoch + scheduler.now.nanoseconds / 1_000_000 + skews[Int(node.rawValue) - 1])
    }

    var latestTime: WallTime {
        let time = Self.epoch + scheduler.now.nanoseconds / 1_000_000 + UInt64(ClusterClock.agreement)
        return WallTime(milliseconds: trustedSkew == .max ? .max : time + trustedSkew + 50)
    }

    /// Sets a node's wall clock to `milliseconds` ahead of the slowest possible clock.
    func skew(_ node: NodeID, to milliseconds: UInt64) {
        let before = skews[Int(node.rawValue) - 1]
        skews[Int(node.rawValue) - 1] = milliseconds
        noteSkews()
        guard milliseconds < before else { return }
        // Peers use the clock's previous time until they hear of the change.
        previousSkews.append((node, before))
        scheduler.after(.seconds(2)) { [unowned self] in previousSkews.removeFirst() }
    }

    /// Allows timestamps from this node's clock, which a leader uses when it knows no peer's time.
    func trustClock(of node: NodeID) { trustedSkew = max(trustedSkew, skews[Int(node.rawValue) - 1]) }

    private func noteSkews() {
        var reportedSkews = skews
        for (node, skew) in previousSkews {
            reportedSkews[Int(node.rawValue) - 1] = max(reportedSkews[Int(node.rawValue) - 1], skew)
        }
        trustedSkew = max(trustedSkew, reportedSkews.sorted().dropLast().last ?? .max)
    }
}
