import Primitives
import Raft

// Snapshots at random points, and disks that lose records.
extension ModelRun {
    mutating func snapshotStep() {
        let node = randomNode()
        switch random.next(below: 30) {
        case 0..<12: deliverRandomSnapshot()
        case 12..<25:
            let core = cluster.core(node)
            let span = core.commit.rawValue - core.baseIndex.rawValue
            guard span > 0 else { return }
            cluster.compact(node, through: core.baseIndex + 1 + random.next(below: span))
        case 25, 26:
            let other = randomNode()
            cluster.input(leaderOrRandomNode()) { core, ready in core.retransmit(other, into: &ready) }
        case 27:
            // An isolated node falls behind the other nodes' logs.
            isolate(node)
        default:
            // Deliver, write and install the newest snapshot before any other event.
            guard let index = cluster.snapshots.indices.last else { return }
            let envelope = cluster.snapshots[index]
            guard !isCut(from: envelope.from, to: envelope.to) else { return }
            cluster.deliverSnapshot(at: index)
            for _ in cluster.replicas[cluster.position(of: envelope.to)].writes { cluster.finishWrite(envelope.to) }
        }
    }

    private mutating func isolate(_ node: NodeID) {
        let count = cluster.nodes.count
        let isolated = cluster.position(of: node)
        for position in cutLinks.indices {
            cutLinks[position] = (position / count == isolated) != (position % count == isolated)
        }
    }

    /// Picks a random snapshot in flight, however old, and delivers, drops or duplicates it.
    private mutating func deliverRandomSnapshot() {
        guard !cluster.snapshots.isEmpty else { return }
        let index = Int(random.next(below: UInt64(cluster.snapshots.count)))
        let envelope = cluster.snapshots[index]
        if isCut(from: envelope.from, to: envelope.to) || (isLossy && random.oneIn(6)) {
            cluster.snapshots.remove(at: index)
            guard random.oneIn(2) else { return }
            cluster.input(envelope.from) { core, ready in core.retransmit(envelope.to, into: &ready) }
        } else {
            cluster.deliverSnapshot(at: index, keep: isLossy && random.oneIn(3))
        }
    }

    /// Simulates the most dangerous loss; see `RestoredLog.mayVote`. A node votes in a term that the current leader has
    /// not seen, and then loses the record of its vote. The candidate receives the vote and is isolated, and the old
    /// leader reconnects to the node.
    mutating func forgetVote() {
        for replica in cluster.replicas where replica.isUp && replica.core.role == .leader {
            for voter in cluster.replicas where voter.isUp && !cluster.nodesWithLostRecords.contains(voter.core.id) {
                let node = voter.core.id
                guard let vote = voter.disk.hardState.vote, vote != node, vote != replica.core.id,
                    voter.disk.hardState.term > replica.core.term,
                    voter.disk.log.last?.term ?? .zero <= replica.core.term
                else { continue }
                losses -= 1
                while let index = cluster.network.firstIndex(where: { $0.from == node && $0.to == vote }) {
                    cluster.deliver(at: index)
                }
                for _ in 0..<4 { cluster.finishWrite(vote) }
                isolate(vote)
                cluster.crash(node)
                cluster.nodesWithLostRecords.append(node)
                cluster.replicas[cluster.position(of: node)].disk.hardState = HardState(term: replica.core.term)
                cluster.restart(node)
                cluster.input(replica.core.id) { core, ready in core.retransmit(node, into: &ready) }
                cluster.propose(replica.core.id)
                return
            }
        }
    }

    /// Crashes a node and removes records from its disk: the term and vote, the end of the log, a truncation and the
    /// entries after it, or the whole log.
    mutating func loseRecords() {
        let node = randomNode()
        let position = cluster.position(of: node)
        guard !cluster.nodesWithLostRecords.contains(node) else { return }
        losses -= 1
        cluster.crash(node)
        cluster.nodesWithLostRecords.append(node)
        var disk = cluster.replicas[position].disk
        if random.oneIn(4) { disk = ToyDisk(hardState: disk.hardState) }
        let base = Int(disk.snapshotIndex.rawValue)
        if random.oneIn(2) && disk.log.count > base {
            disk.log.removeLast(Int(random.next(below: UInt64(disk.log.count - base) + 1)))
        }
        for index in disk.log.indices.dropFirst(base) where random.oneIn(3) {
            // Losing a truncation record can bring back an old entry that another node still has.
            let other = cluster.replicas[cluster.position(of: randomNode())].disk.log
            let minTerm = index == 0 ? .zero : disk.log[index - 1].term
            let maxTerm = index + 1 < disk.log.count ? disk.log[index + 1].term : disk.hardState.term
            if index < other.count, other[index].term >= minTerm, other[index].term <= maxTerm {
                disk.log[index] = other[index]
            }
        }
        let minTerm = disk.log.last?.term ?? .zero
        let span = disk.hardState.term.rawValue - minTerm.rawValue
        disk.hardState = HardState(term: Term(minTerm.rawValue + random.next(below: span + 1)))
        cluster.replicas[position].disk = disk
    }
}
