import LogStore
import Primitives
import Replication
import Topology

/// Tracks each node's release by its feature level, and upgrades the nodes one by one. It checks that no node writes or
/// sends a format that another cannot read.
///
/// An earlier release is today's code with a lower level, so this tests the feature gates and not the old code.
final class Releases: SimulationComponent {
    static let invariant = "older nodes can read it"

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

    /// With this bug, the cluster must stay at a level at which requests may be repeated.
    private var isUpgradeAllowed: Bool { plant != .requestRepeated }

    /// About half of the upgrades are complete before the faults end.
    func beginUpgrade() {
        guard isUpgradeAllowed, !outdatedNodes.isEmpty else { return }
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
        guard isUpgradeAllowed else { return }
        outdatedNodes = []
        for process in processes where process.level < .newest { simulation.crash(process.node, isPowerLoss: false) }
    }

    var unfinishedUpgrade: String? {
        guard isUpgradeAllowed else { return nil }
        return processes.first { $0.shard.topology.featureLevel < .newest }
            .map { "\($0.node) is at level \($0.shard.topology.featureLevel.rawValue)" }
    }

    // MARK: Checks

    /// Every node must be able to read a record: any member may receive it, and its writer may be downgraded.
    func check(_ output: ShardOutput, of process: SimulatedProcess, _ shard: Shard) {
        guard !output.records.isEmpty, case let level = commonLevel, level < .newest else { return }
        for record in output.records {
            guard let format = Format(record, in: shard.topology), format.level > level.rawValue else { continue }
            fail(
                Self.invariant,
                "\(process.node) writes \(format) for \(record.group), but a node has \(level.rawValue)")
        }
    }

    func check(_ payload: Bytes, from sender: SimulatedProcess, to receiver: SimulatedProcess) {
        guard receiver.level < .newest else { return }
        for item in PeerPayloadItem.items(of: payload) {
            guard let format = Format(item, from: sender.node), format.level > receiver.level.rawValue else { continue }
            fail(
                Self.invariant,
                "\(sender.node) sends \(format) to \(receiver.node), which has \(receiver.level.rawValue)")
        }
    }
}

extension FaultPlan {
    /// The highest feature levels of 0.1.0 in its two builds, 0.2.0, 0.3.0, 0.4.0 and 0.5.0.
    private static let earlierReleases = [
        ClusterFeature.messageTracing, .conditionalChanges, .streams, .zones, .epochs, .deadLetterFloors,
    ]

    mutating func drawRelease(_ options: SimulationOptions) {
        var random = SeededRandom(seed: options.seed ^ 0x4E1_EA5E)
        guard options.hasMixedReleases || options.isPlain && random.oneIn(6) else { return }
        // Zones and large clusters came with 0.3.0.
        let releases = layout.isChosen ? [.zones, .epochs, .deadLetterFloors] : Self.earlierReleases
        featureLevel = random.element(of: releases)?.level ?? .newest
    }
}
