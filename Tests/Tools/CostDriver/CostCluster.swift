import Gateway
import NIOCore
import NIOEmbedded
import Primitives
import Replication

/// What a run could not do.
struct CostFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// Nodes in one thread, on a virtual clock: the same input leads to the same steps in every run.
final class CostCluster {
    private(set) var now = Instant(nanoseconds: 1_000_000_000_000)
    var wall: WallTime { WallTime(milliseconds: 1_700_000_000_000 + now.nanoseconds / 1_000_000) }
    private var nodes: [CostNode] = []
    private var lastTick = Instant.zero
    /// Measures the turns, if that is wanted.
    let meter: TurnMeter?

    /// The time that a turn of all nodes takes.
    static let turn = Interval.microseconds(200)
    static let tick = Interval.milliseconds(20)
    /// Whatever is waited for comes within so many turns.
    private static let turnLimit = 100_000

    init(
        directory: String, size: UInt16 = 3, configuration: BrokerConfiguration = BrokerConfiguration(),
        shard: ShardConfiguration = ShardConfiguration(), meter: TurnMeter? = nil
    ) throws {
        self.meter = meter
        let ids = (1...size).map { NodeID($0) }
        for id in ids {
            nodes.append(
                try CostNode(
                    id, of: ids, directory: directory, configuration: configuration, shard: shard, cluster: self))
        }
        let members = nodes.map { GroupDescriptor.Member(node: $0.nodeID, directoryID: $0.shard.directoryID) }
        for node in nodes { node.begin(with: members) }
        try run("the nodes to be ready") { nodes.allSatisfy(\.isReady) }
    }

    subscript(id: NodeID) -> CostNode { nodes[Int(id.rawValue) - 1] }

    /// Turns until the condition holds.
    func run(_ what: String, until isMet: () throws -> Bool) throws {
        for _ in 0..<CostCluster.turnLimit {
            if try isMet() { return }
            try step(after: CostCluster.turn)
        }
        throw CostFailure("waited in vain for \(what)")
    }

    /// Advances the clock, and gives each node one turn.
    func step(after time: Interval) throws {
        now = now + time
        if now - lastTick >= CostCluster.tick {
            lastTick = now
            for node in nodes { node.tick() }
        }
        for node in nodes {
            node.eventLoop.advanceTime(by: .nanoseconds(Int64(time.nanoseconds)))
            try node.turn()
        }
    }

    /// Runs work that a server does on another thread than its event loop.
    func offLoop<Result>(_ body: () throws -> Result) rethrows -> Result {
        guard let meter else { return try body() }
        return try meter.offLoop(body)
    }

    /// Who leads a queue, or the first or second node after the leader.
    func node(_ index: Int, of group: GroupID) throws -> CostNode {
        var leader: NodeID?
        try run("a leader of \(group)") {
            leader = nodes[0].leader(of: group).node
            return leader != nil
        }
        return nodes[((leader.map { Int($0.rawValue) - 1 } ?? 0) + index) % nodes.count]
    }
}
