import Primitives
import Replication
import Topology

/// The nodes that exist so far, and which of them vote on the metadata.
final class VirtualCluster: SimulationComponent {
    unowned let simulation: Simulation
    private let layout: ClusterLayout
    private(set) var nodes: [NodeID]
    let releases: Releases
    var healing = HealingCheck()
    var status = StatusCheck()
    var operatorChecks = OperatorChecks()
    /// The node on which `RunbookOperator` currently keeps a disk alarm raised.
    var alarmed: NodeID?

    init(_ simulation: Simulation) {
        let layout = simulation.plan.layout
        self.simulation = simulation
        self.layout = layout
        releases = Releases(simulation)
        nodes = (1...UInt16(layout.nodes - layout.joiners)).map { NodeID($0) }
    }

    func zone(around node: NodeID) -> [NodeID] { nodes.filter { layout.zone(of: $0) == layout.zone(of: node) } }

    var busyNodes: [NodeID] { metadataVoters + (topology.queue("q1")?.members ?? []) }

    /// Whether all nodes serve, reach each other, and know each other's zones.
    var isConnected: Bool {
        nodes.allSatisfy { node in
            guard let process = simulation.process(node), process.isAnnounced else { return false }
            let shard = process.shard
            return process.peers.allSatisfy { shard.isUp($0) && shard.isLinked($0) }
                && nodes.allSatisfy { shard.topology.zone(of: $0) == layout.zone(of: $0) }
        }
    }

    // MARK: Growth

    /// Whether every node is an initial member or has been admitted, so that an operator could place replicas on it.
    var hasAdmittedAll: Bool { !layout.isChosen || topology.members.count == nodes.count }

    /// Starts more nodes on empty disks, and adds them to the configuration of the others.
    func grow(by count: Int) {
        for _ in 0..<count {
            let node = NodeID(UInt16(nodes.count + 1))
            for process in processes { process.addPeer(node) }
            nodes.append(node)
            simulation.coverage.add(.joinedNode)
            simulation.start(node)
        }
    }

    // MARK: Groups

    /// The groups that should exist, except those of transient queues.
    var expectedGroups: [GroupID] { [.topology] + topology.groups.filter { !$0.isTransient }.map(\.group) }

    func members(of group: GroupID) -> [NodeID] { topology.queue(group: group)?.members ?? nodes }

    func leader(of group: GroupID) -> NodeID? { processes.first { $0.serves(group) }?.node }

    func voterCount(of group: GroupID) -> Int {
        group != .topology ? members(of: group).count : nodes.count >= 5 ? 5 : 3
    }

    func hasLearners(_ group: GroupID) -> Bool { group == .topology && voterCount(of: group) < nodes.count }

    /// The nodes that should vote. For a group with learners, they are the voters of the committed configuration.
    func voters(of group: GroupID) -> [NodeID] {
        guard hasLearners(group) else { return members(of: group) }
        return committedMembers.filter { $0.role == .voter }.map(\.node)
    }

    var metadataVoters: [NodeID] { voters(of: .topology) }

    private var committedMembers: [GroupDescriptor.Member] {
        simulation.raftChecker.configurations[.topology]?.last?.descriptor.members ?? []
    }

    /// Describes a poor choice of metadata voters, or a running node that has another configuration.
    var voterProblem: String? {
        let members = committedMembers
        let voters = metadataVoters
        let intactProcesses = processes.filter { health.canVote($0.node, in: .topology) }
        for process in intactProcesses {
            guard members.contains(where: { $0.node == process.node && $0.directoryID == process.shard.directoryID }),
                process.shard.inspector.configurations(of: .topology).last?.descriptor.members == members
            else { return "\(process.node) does not follow the metadata's voters \(voters)" }
        }
        guard voters.count == voterCount(of: .topology) else { return "the metadata has the voters \(voters)" }
        let learners = intactProcesses.map(\.node).filter { !voters.contains($0) }
        for voter in voters {
            let others = voters.filter { $0 != voter }
            let neighbors =
                intactProcesses.contains { $0.node == voter } ? layout.neighbors(of: voter, in: others) : Int.max
            if let betterVoter = learners.first(where: { layout.neighbors(of: $0, in: others) < neighbors }) {
                return "\(betterVoter) should replace \(voter) among the metadata's voters \(voters)"
            }
        }
        return nil
    }
}
