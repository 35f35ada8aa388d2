import Gateway
import Logging
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

/// A process's front door: production's broker, joined to the shard as `NodeBroker` and `ReplicationNode` do it.
final class SimulatedBroker {
    unowned let process: SimulatedProcess
    private(set) var loop: BrokerLoop!
    private var requests: MetadataRequests!

    init(_ process: SimulatedProcess, seed: UInt64) {
        self.process = process
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 2_048
        loop = BrokerLoop(
            node: self, configuration: configuration,
            logger: Logger(label: "broker", factory: { _ in SwiftLogNoOpLogHandler() }), seed: seed, now: process.now)
        loop.planted.activeBug = process.simulation.plant?.brokerBug
        requests = MetadataRequests(process.shard, node: self)
        requests.planted = loop.planted
    }

    /// The process is over: the broker lets go of everything, so that nothing of it is left in memory.
    func crash() {
        for queue in topology.queues {
            loop.take(.leaderMessage(.groupGone, group: queue.group, from: nodeID, loop: nil))
        }
    }

    /// Everything that the broker gathered leaves.
    func flush() {
        loop.flush()
        requests.flush()
    }

    func take(_ news: NodeNews) {
        if case .leaderMessage(let message, let group, let node, _) = news {
            process.simulation.trace.tell("\(process.node) heard of \(group) from \(node): \(message)")
        }
        loop.take(news)
        requests.take(news)
    }
}

extension SimulatedBroker: BrokerNode {
    var nodeID: NodeID { process.node }
    var incarnation: Incarnation { process.shard.incarnation }
    var members: [NodeID] { process.shard.clusterMembers }
    var topology: Topology { process.shard.topology }

    func leader(of group: GroupID) -> (node: NodeID?, term: Term) { process.shard.leader(of: group) }
    func commandRoom(to node: NodeID) -> Int? { process.shard.commandRoom(to: node) }
    func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        process.send(message, group: group, to: node)
        process.setNeedsFlush()
    }

    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        requests.propose(command, completion)
    }

    func confirmMetadata(_ completion: @escaping (Bool) -> Void) { requests.confirm(completion) }

    func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        process.shard.sendToGateway(gateway, payload)
        process.setNeedsFlush()
    }

    func isUp(_ node: NodeID) -> Bool { process.shard.isUp(node) }
    func isLinked(_ node: NodeID) -> Bool { process.shard.isLinked(node) }
    func setNeedsFlush() { process.setNeedsFlush() }
    var instant: Instant { process.now }
    var wallTime: WallTime { process.wall }
    func newSecret() -> String { "secret" }
    func schedule(after delay: Interval, _ action: @escaping () -> Void) { process.loop(after: delay, action) }
}
