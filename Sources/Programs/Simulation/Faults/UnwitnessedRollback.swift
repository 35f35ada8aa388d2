import LogStore
import PeerLink
import Primitives
import Replication
import Topology

/// Rolls a data directory back while its witness, the only node that saw the later writes, is down. The other two nodes
/// continue without those writes. The returning witness must set its data aside, and never merge the diverged logs.
struct UnwitnessedRollback: SimulationComponent {
    unowned let simulation: Simulation

    private struct Roles {
        let witness: NodeID
        let restored: NodeID
        /// The node that is down from before the snapshot until the restore.
        let absent: NodeID
    }

    func begin() {
        guard simulation.size == 3, topology.hasReachedFloor, now + .seconds(25) < simulation.end,
            directories.isSettled, simulation.nodesKeptDown.isEmpty, health.missingVoter == nil, health.canSpare([])
        else { return }
        let order = nodes.shuffled(using: &random)
        let roles = Roles(witness: order[0], restored: order[1], absent: order[2])
        faults.pausedUntil = simulation.end
        simulation.crash(roles.absent, isPowerLoss: true)
        simulation.nodesKeptDown.insert(roles.absent)
        scheduler.after(randomTime(.milliseconds(10), .seconds(1))) {
            directories.copyDisk(of: roles.restored)
            // Each restart brings elections that the restored directory will have forgotten.
            restartSome(of: [roles.witness, roles.restored])
            scheduler.after(.seconds(3)) { restore(roles) }
        }
    }

    private func restartSome(of candidates: [NodeID]) {
        for round in 0..<random.next(below: 4) {
            scheduler.after(.milliseconds(500) * round) {
                if hasFaults, let node = pick(candidates) { simulation.crash(node, isPowerLoss: random.oneIn(2)) }
            }
        }
    }

    private func restore(_ roles: Roles) {
        for node in nodes { simulation.crash(node, isPowerLoss: true) }
        simulation.nodesKeptDown.remove(roles.absent)
        guard let copy = directories.copies.removeValue(forKey: roles.restored),
            let directoryID = copy.volume.directoryID,
            simulation.incarnations.unused(for: roles.restored) != nil,
            hasEvidence(roles.witness, against: copy, of: directoryID),
            let absent = contents(of: simulation.disk(of: roles.absent)), let restored = contents(of: copy.volume.disk)
        else {
            faults.pausedUntil = now
            return
        }
        simulation.trace.note(roles.restored, "restored without a witness", copy.mark.frame, 0)
        simulation.discardDisk(of: roles.restored, for: copy.volume)
        directories.rolledBack.insert(directoryID)
        directories.strandedWitness = roles.witness
        simulation.nodesKeptDown.insert(roles.witness)
        let directories = [(node: roles.restored, contents: restored), (node: roles.absent, contents: absent)]
        simulation.raftChecker.restored(
            [directoryID], SurvivingReplicas(directories, lost: [roles.witness], hasOlderCopy: true))
        simulation.rounds.restart()
        let committed = simulation.raftChecker.committed[.topology]?.count ?? 0
        simulation.wait(for: .seconds(15)) {
            health.leaderlessGroup == nil && simulation.raftChecker.committed[.topology]?.count ?? 0 > committed
                && process(roles.restored)?.isAnnounced == true
        } then: { isServing in
            guard isServing else { return fail("liveness", "a restored node and another do not serve") }
            restartSome(of: [roles.restored, roles.absent])
            scheduler.after(randomTime(.milliseconds(1), .seconds(2))) { restartWitness(roles.witness) }
        }
    }

    private func restartWitness(_ witness: NodeID) {
        simulation.nodesKeptDown.remove(witness)
        simulation.wait(for: .seconds(60), step: .milliseconds(20)) {
            directories.strandedWitness == nil && health.missingVoter == nil && processes.count == simulation.size
        } then: { _ in
            faults.pausedUntil = now
        }
    }

    /// Whether the witness has recorded later writes to the directory than the copy holds.
    private func hasEvidence(_ witness: NodeID, against copy: DirectoryFaults.OldCopy, of directoryID: DirectoryID)
        -> Bool
    {
        // With this bug, nodes do not exchange the lists of their directories' starts, so no evidence is recorded.
        if plant == .historiesMerged { return true }
        let metadata = contents(of: simulation.disk(of: witness))?.groups.first { $0.recovered.group == .topology }
        let replicaMetadata = metadata?.recovered.configuration.flatMap { try? ReplicaMetadata(decoding: $0) }
        return replicaMetadata?.startHistories?[directoryID].contains {
            $0.hasLaterEntries && $0.frame > copy.mark.frame
        } ?? false
    }

    private func contents(of disk: VirtualDisk) -> DirectoryContents? {
        disk.recover()
        return try? DirectoryInspection(disk: disk).contents()
    }
}
