import LogStore
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// Compares the state machine of each replica with the reference machine that has applied the same entries.
struct StateComparison: SimulationComponent {
    unowned let simulation: Simulation

    func run() {
        let digest = Self.digest(topology)
        for process in processes where process.node != directories.strandedWitness {
            simulation.streams?.checker.compareStates(of: process)
            simulation.shovels?.checker.compareStates(of: process)
            simulation.mqtt?.model.compareStates(of: process)
            for group in process.replicaGroups {
                guard let state = process.state(of: group) else { continue }
                if group == .topology {
                    if state.applied == topology.lastApplied, state.applied > .zero,
                        Self.digest(process.shard.topology) != digest
                    {
                        fail("equal states", "the topology of \(process.node) differs at \(state.applied)")
                    }
                } else if let index = process.shard(of: group).inspector.missingEntries(of: group).first(where: {
                    isLive($0, in: group)
                }) {
                    fail("live entries", "\(process.node) needs \(index) of \(group) and does not have it")
                } else if let expected = machine(of: group), expected.appliedIndex == state.applied,
                    let machine = process.shard(of: group).queues.machine(of: group),
                    machine.stateHash() != expected.stateHash()
                {
                    fail("equal states", "\(group) of \(process.node) differs at \(state.applied)")
                }
            }
        }
    }

    /// Whether the model still needs an entry. A snapshot transfer omits entries whose messages a later committed
    /// command acknowledges, so a replica may lack them until it applies that command.
    private func isLive(_ index: LogIndex, in group: GroupID) -> Bool {
        guard let machine = machine(of: group) else { return simulation.mqtt?.model.isLive(index, in: group) ?? true }
        return machine.liveIndices.contains { $0.contains(index) }
    }

    private func machine(of group: GroupID) -> QueueMachine? {
        queueChecker.models[group]?.machine ?? simulation.applications?.tenant.machines[group]
    }

    private static func digest(_ topology: Topology) -> UInt32 {
        var writer = ByteWriter(capacity: 4_096)
        topology.encodeSnapshot(into: &writer)
        return CRC32C.checksum(writer.take())
    }
}
