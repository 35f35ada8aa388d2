import LogStore
import Primitives
import Replication
import Topology

/// Tracks each node's release by its feature level, and upgrades the nodes one by one. It checks that no node writes or
/// sends a format that another cannot read.
///
/// The previous release is today's code with a lower level, so this tests the feature gates and not the old code.
final class Releases: SimulationComponent {
    static let invariant = "older nodes can read it"
    static let floorInvariant = "old rules only replay"

    unowned let simulation: Simulation
    private var outdatedNodes: [NodeID]

    init(_ simulation: Simulation) {
        self.simulation = simulation
        // A joining node with an earlier release would be refused, so only the initial members have one.
        let initialMembers = simulation.plan.nodes - simulation.plan.layout.joiners >= 5 ? 5 : 3
        outdatedNodes = simulation.plan.featureLevel < .newest ? (1...UInt16(initialMembers)).map { NodeID($0) } : []
    }

    func installed(on node: NodeID) -> FeatureLevel { outdatedNodes.contains(node) ? plan.featureLevel : .newest }

    private var commonLevel: FeatureLevel {
        guard plan.featureLevel < .newest else { return .newest }
        return nodes.map { simulation.process($0)?.level ?? installed(on: $0) }.min() ?? .newest
    }

    // MARK: Upgrading

    /// About half of the upgrades are complete before the faults end.
    func beginUpgrade() {
        guard !outdatedNodes.isEmpty else { return }
        faults.every(simulation.options.duration / UInt64(outdatedNodes.count + 1)) { [unowned self] in
            guard let node = pick(outdatedNodes) else { return }
            outdatedNodes.removeAll { $0 == node }
            simulation.trace.note(node, "upgraded", 0, 0)
            simulation.coverage.add(.upgradedNode)
            if let process = simulation.process(node) { faults.stop(process) }
        }
    }

    /// Installs the newest release everywhere, and ends the older processes.
    func finishUpgrade() {
        outdatedNodes = []
        for process in processes where process.level < .newest { simulation.crash(process.node, isPowerLoss: false) }
    }

    var unfinishedUpgrade: String? {
        processes.first { $0.shard.topology.featureLevel < .newest }
            .map { "\($0.node) is at level \($0.shard.topology.featureLevel.rawValue)" }
    }

    // MARK: Checks

    /// Every node must be able to read a record: any member may receive it, and its writer may be downgraded.
    func check(_ output: ShardOutput, of process: SimulatedProcess, _ shard: Shard) {
        guard !output.records.isEmpty, commonLevel < .newest else { return }
        for case let format? in output.records.map({ Format($0, in: shard.topology) }) {
            fail(Self.invariant, "\(process.node) writes \(format), but a node runs the previous release")
        }
    }

    func check(_ payload: Bytes, from sender: SimulatedProcess, to receiver: SimulatedProcess) {
        guard receiver.level < .newest else { return }
        for case let format? in PeerPayloadItem.items(of: payload).map({ Format($0, from: sender.node) }) {
            fail(Self.invariant, "\(sender.node) sends \(format) to \(receiver.node), which runs the previous release")
        }
    }
}

extension FaultPlan {
    mutating func drawRelease(_ options: SimulationOptions) {
        var random = SeededRandom(seed: options.seed ^ 0x4E1_EA5E)
        if options.hasMixedReleases || options.isPlain && random.oneIn(6) { featureLevel = .floor }
    }
}
