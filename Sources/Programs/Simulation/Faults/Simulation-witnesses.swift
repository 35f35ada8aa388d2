import LogStore
import PeerLink
import Primitives
import Replication
import Topology

// Rolls a data directory back while its witness, the only node that saw the later writes, is down. The other two nodes
// continue without those writes. The returning witness must set its data aside, and never merge the diverged logs.
extension Simulation {
    private struct Roles {
        let witness: NodeID
        let restored: NodeID
        /// The node that is down from before the snapshot until the restore.
        let absent: NodeID
    }

    func restoreWithoutWitness() {
        guard size == 3, checker.topology.isEnabled(.storeHistories), now + .seconds(25) < end, strays.isSettled,
            keptDown.isEmpty, voteless == nil, canSpare([])
        else { return }
        let order = nodes.shuffled(using: &random)
        let roles = Roles(witness: order[0], restored: order[1], absent: order[2])
        faultsPausedUntil = end
        crash(roles.absent, isMachine: true)
        keptDown.insert(roles.absent)
        scheduler.after(some(.milliseconds(10), .seconds(1))) { [unowned self] in
            if let process = process(roles.restored) { copyDisk(of: process) }
            // Each restart brings elections that the restored directory will have forgotten.
            restartSome(of: [roles.witness, roles.restored])
            scheduler.after(.seconds(3)) { [unowned self] in restore(roles) }
        }
    }

    private func restartSome(of choice: [NodeID]) {
        for turn in 0..<random.next(below: 4) {
            scheduler.after(.milliseconds(500) * turn) { [unowned self] in
                if hasFaults, let node = pick(choice) { crash(node, isMachine: random.oneIn(2)) }
            }
        }
    }

    private func restore(_ roles: Roles) {
        for node in nodes { crash(node, isMachine: true) }
        keptDown.remove(roles.absent)
        guard let copy = strays.copies.removeValue(forKey: roles.restored), let store = copy.volume.store,
            seconds(of: roles.restored) > strays.newest[roles.restored] ?? Incarnation(0),
            hasEvidence(roles.witness, against: copy, of: store), let absent = contents(of: disk(of: roles.absent)),
            let restored = contents(of: copy.volume.disk)
        else {
            faultsPausedUntil = now
            return
        }
        trace.note(roles.restored, "restored without a witness", copy.mark.frame, 0)
        count(exchange(copy.volume, on: roles.restored).disk)
        strays.putBack.insert(store)
        strays.stranded = roles.witness
        keptDown.insert(roles.witness)
        let stores = [(node: roles.restored, contents: restored), (node: roles.absent, contents: absent)]
        checker.restored([store], SurvivingReplicas(stores, lost: [roles.witness], hasOlderCopy: true))
        rounds.restart()
        let committed = checker.committed[.topology]?.count ?? 0
        wait(for: .seconds(15)) { [unowned self] in
            leaderlessGroup == nil && checker.committed[.topology]?.count ?? 0 > committed
                && process(roles.restored)?.isAnnounced == true
        } then: { [unowned self] isServing in
            guard isServing else { return fail("liveness", "a restored node and another do not serve") }
            restartSome(of: [roles.restored, roles.absent])
            scheduler.after(some(.milliseconds(1), .seconds(2))) { [unowned self] in bringBack(roles.witness) }
        }
    }

    private func bringBack(_ witness: NodeID) {
        keptDown.remove(witness)
        wait(for: .seconds(60), step: .milliseconds(20)) { [unowned self] in
            strays.stranded == nil && voteless == nil && processes.count == size
        } then: { [unowned self] _ in
            faultsPausedUntil = now
        }
    }

    /// Whether the witness has recorded later writes to the directory than the copy holds.
    private func hasEvidence(_ witness: NodeID, against copy: StrayDisks.OldCopy, of store: StoreID) -> Bool {
        // With this bug, nodes do not exchange the lists of their directories' starts, so no evidence is recorded.
        if plant == .historiesMerged { return true }
        let metadata = contents(of: disk(of: witness))?.groups.first { $0.recovered.group == .topology }
        let stored = metadata?.recovered.configuration.flatMap { try? ReplicaMetadata(decoding: $0) }
        return stored?.histories?[store].contains { $0.isFollowed && $0.frame > copy.mark.frame } ?? false
    }

    private func contents(of disk: VirtualDisk) -> StoreContents? {
        disk.recover()
        return try? StoreInspection(disk: disk).contents()
    }
}
