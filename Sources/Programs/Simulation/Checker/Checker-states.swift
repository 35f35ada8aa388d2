import LogStore
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

extension Checker {
    /// Compares the states of replicas that have applied the same entries.
    func compareStates() {
        let digest = Checker.digest(topology)
        for process in simulation.processes where process.node != simulation.strays.stranded {
            simulation.streams?.checker.compareStates(of: process)
            simulation.shovels?.checker.compareStates(of: process)
            simulation.mqtt?.model.compareStates(of: process)
            for group in process.replicaGroups {
                guard let state = process.shard(of: group).replicaState(of: group) else { continue }
                if group == .topology {
                    if state.applied == topologyApplied, state.applied > .zero,
                        Checker.digest(process.shard.topology) != digest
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
        models[group]?.machine ?? simulation.applications?.tenant.machines[group]
    }

    /// An interrupted snapshot transfer may overwrite only uncommitted entries. The recovered log must therefore be at
    /// least as up to date as any committed entry that the replica has acknowledged.
    func checkBound(of promise: Promise, in found: RecoveredGroup, at node: NodeID) {
        let committed = committed[found.group] ?? []
        let index = promise.acknowledged
        guard let last = found.usableEntries.last, found.usableEntries.count == found.entries.count,
            index.rawValue <= UInt64(committed.count), index > found.snapshot?.index ?? .zero,
            committed[Int(index.rawValue) - 1].term == promise.acknowledgedTerm
        else { return }
        if (last.term, last.index) < (promise.acknowledgedTerm, index) {
            fail(
                "durable ⊇ acknowledged",
                "\(node) acknowledged \(index) of \(promise.acknowledgedTerm) in \(found.group), found up to "
                    + "\(last.index) of \(last.term) in a transfer")
        }
    }

    private static func digest(_ topology: Topology) -> UInt32 {
        var writer = ByteWriter(capacity: 4_096)
        topology.encodeSnapshot(into: &writer)
        return CRC32C.checksum(writer.take())
    }
}
