package import LogStore
import Primitives
import Raft

/// Counts of the log damage that one replication thread has found and repaired since it started.
package struct RepairTotals: Hashable, Sendable {
    /// Damaged entries that recovery, a read or the scrub has found.
    package var found = 0
    /// Entries that were fetched from other members.
    package var repaired = 0
    /// Damaged records, other than entries, that were written again.
    package var rewritten = 0

    package init() {}
}

/// Repairs damage in the node log.
///
/// A damaged entry is fetched from another member by index and term, which identify its content. Any other record is
/// written again from memory.
package final class EntryRepair {
    private static let requestLimit = 64
    /// No more entries are added to a reply once it reaches this size.
    private static let replyBytes = 1 << 20
    private static let requestTimeout = Interval.milliseconds(100)
    /// How long a damaged replica waits for the intact ones to elect a leader before it campaigns itself.
    private static let damagedLeaderDelay = Interval.seconds(1)
    /// A damaged leader steps down after this time: its followers may need an entry that it cannot read.
    private static let damagedLeaderTimeout = Interval.seconds(1)

    private unowned let shard: Shard
    private var scrub = Scrub()
    package private(set) var totals = RepairTotals()
    package var nodeTotals: RepairTotals {
        shard.workers.fromAll(\.repair.totals).reduce(into: RepairTotals()) { sum, totals in
            sum.found += totals.found
            sum.repaired += totals.repaired
            sum.rewritten += totals.rewritten
        }
    }

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Finding damage

    /// Records the damaged entries found at startup. A periodic task fetches them once another member is connected.
    func noteDamage(of recovered: RecoveredGroup, _ replica: Replica) {
        for index in recovered.damaged where replica.locations[index] != nil {
            replica.damaged.insert(index, replica.locations[index]?.term)
        }
        for index in recovered.missing { replica.damaged.insert(index, nil) }
        // A request for index 0, which no log has, makes the leader offer a snapshot.
        if replica.machine == nil { replica.damaged.insert(.zero, nil) }
        guard !replica.damaged.isEmpty else { return }
        let isIntact = recovered.usableEntries.count == recovered.entries.count
        replica.damaged.blocksLeading = recovered.mayVote && isIntact
        totals.found += recovered.damaged.count + recovered.missing.count
        let index = replica.damaged.first(1)[0].index
        shard.output.events.append(.entryDamaged(replica.group, index, at: replica.locations[index]))
        shard.activate(replica)
    }

    func noteDamage(_ replica: Replica, _ location: EntryLocation) {
        guard replica.needs(location) else { return }
        shard.output.events.append(.entryDamaged(replica.group, location.index, at: location))
        totals.found += 1
        replica.damaged.insert(location.index, location.term)
        // A replica that cannot apply a damaged entry cannot serve clients, so it leads only as a last resort.
        if location.index > replica.applied && !replica.peers.isEmpty && !replica.raft.eligibility.mayLeadDamaged {
            if replica.raft.mayLeadNow { replica.damaged.blocksLeading = true }
            replica.forbidLeading()
            if replica.isLeader { shard.stepDown(replica) }
        }
        requestEntries(replica)
    }

    /// Handles the damage that the background checksum scan found in an old segment. These reports and the log's write
    /// completions must be delivered in the order in which they occurred.
    package func scrubbed(_ report: ScrubReport) {
        shard.workers.enqueue(.scrubbed(report))
        for location in report.entries { noteDamage(at: location) }
        for record in report.records {
            if let replica = shard.replicas[record.group] { rewrite(record, replica) }
        }
        if !report.problems.isEmpty { verifyEntries(in: report.segment) }
    }

    /// Records a damaged entry, unless it is no longer needed or is already being repaired.
    private func noteDamage(at location: EntryLocation) {
        guard let replica = shard.replicas[location.group], replica.mayBeRead(location.index),
            !replica.damaged.contains(location.index)
        else { return }
        noteDamage(replica, location)
    }

    /// Reads every needed entry of a segment with damaged framing, because the background scan may have missed some.
    private func verifyEntries(in segment: UInt32) {
        guard !scrub.hasEntries(in: segment) else { return }
        for group in shard.groups {
            shard.replicas[group]?.locations.forEach { location in
                if location.segment == segment { scrub.add(location) }
            }
        }
        verifyNext()
    }

    private func verifyNext() {
        let batch = scrub.beginRead(bytes: shard.configuration.readAhead)
        if let first = batch.first { shard.entryLoader.request(batch, of: first.group, for: .verification) }
    }

    func verificationRead(_ result: Result<[Entry], EntryReadFailure>) {
        if let damaged = scrub.endRead(result.map(\.count)) { noteDamage(at: damaged) }
        verifyNext()
    }

    private func rewrite(_ record: DamagedRecord, _ replica: Replica) {
        switch record.kind {
        case .groupCreated:
            shard.output.records.append(.groupCreated(group: replica.group, replica.initialDescriptor.encoded()))
        case .configuration: shard.writeReplicaMetadata(replica)
        case .snapshot:
            guard shard.snapshotTaker.replaceDamaged(replica) else { return }
        }
        totals.rewritten += 1
        shard.output.events.append(.recordDamaged(record))
    }

    // MARK: Fetching entries

    func requestEntries(_ replica: Replica) {
        replica.damaged.forget { index in
            index > replica.raft.lastIndex || (index > .zero && !replica.mayBeRead(index))
        }
        guard !replica.damaged.isEmpty else { return finish(replica) }
        shard.activate(replica)
        // Peers may have compacted a damaged entry that is already applied. A snapshot can make its repair unnecessary.
        if replica.damaged.hasEntry(above: replica.locations.base, upTo: replica.applied) {
            shard.snapshotTaker.takeNow(replica)
        }
        guard replica.damaged.nextRequestAt <= shard.now else { return }
        let linkedPeers = replica.peers.filter { shard.peers[$0]?.isLinked ?? false }
        guard !linkedPeers.isEmpty else { return }
        replica.damaged.nextRequestAt = shard.now + Self.requestTimeout
        replica.damaged.requestCount += 1
        let requestedEntries = replica.damaged.first(Self.requestLimit)
        let peer = linkedPeers[replica.damaged.requestCount % linkedPeers.count]
        shard.peers.send(
            .repairRequest, group: replica.group, to: peer, sizeHint: 16 * requestedEntries.count
        ) {
            writer in
            for (index, term) in requestedEntries {
                writer.write(index.rawValue)
                writer.write(term?.rawValue ?? 0)
            }
        }
    }

    /// Writes the entries that another member has sent.
    func receive(repair content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure) {
        let entries = try SnapshotMessage.entries(in: content, group: group)
        guard let replica = shard.replicas[group] else { return }
        for entry in entries where replica.damaged.accept(entry) {
            shard.output.records.append(.entry(entry.compacted()))
        }
    }

    func entryDurable(_ location: EntryLocation, _ replica: Replica) {
        if let old = replica.locations[location.index] {
            if replica.move(old, to: location) { shard.release(old) } else { shard.release(location) }
        } else if location.index <= replica.locations.base {
            replica.locations.retain(location)
        } else {
            shard.release(location)
        }
        shard.lifecycle.noteRepaired(replica.group)
        totals.repaired += 1
        shard.output.events.append(.entryRepaired(replica.group, location.index))
        replica.readBuffers.removeAll()
        shard.enqueue(replica)
        if replica.damaged.isEmpty { finish(replica) } else { requestEntries(replica) }
    }

    /// After the installation of a snapshot, keeps only the damage records of entries that are still in use.
    func forgetDamage(replacedBy incoming: IncomingSnapshot, keepsSuffix: Bool, _ replica: Replica) {
        let terms = replica.damaged.terms
        let received = Set(terms.isEmpty ? [] : incoming.received.map(\.index))
        replica.damaged.forget { index in
            guard index <= incoming.name.index else { return !keepsSuffix }
            guard replica.refersTo(index), !received.contains(index) else { return true }
            // Forget the damage if the snapshot has replaced the entry by one of another term.
            return (terms[index] ?? nil).map { $0 != replica.locations[index]?.term } ?? false
        }
    }

    /// Lets a replica lead again once it has no damaged entries left.
    func finish(_ replica: Replica) {
        invariant(replica.damaged.isEmpty, "a replica may lead again only once all of its entries are repaired")
        guard replica.damaged.blocksLeading else { return }
        replica.damaged.blocksLeading = false
        stopLeadingDamaged(replica)
        if !replica.verification.isWaiting { replica.permit(voting: false, leading: true) }
        shard.eligibilityChanged(replica)
        shard.campaigns.seekLeader(replica)
    }

    // MARK: Answering other members

    func receive(repairRequest content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure) {
        let requestedEntries = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            guard buffer.count <= 16 * Self.requestLimit else { throw .invalid("repair request length") }
            var reader = ByteReader(buffer)
            var requestedEntries: [(LogIndex, Term)] = []
            while !reader.isAtEnd { requestedEntries.append((LogIndex(try reader.read()), Term(try reader.read()))) }
            return requestedEntries
        }
        guard let replica = shard.replicas[group], shard.replicatesTo(node, replica) else { return }
        if let (index, _) = requestedEntries.first(where: {
            $0 > replica.raft.commit && replica.locations[$0]?.term != $1
        }) {
            shard.verifier.noteRepairRequest(for: index, of: group, from: node)
        }
        // Offer a snapshot if a requested entry has been compacted away.
        let base = replica.locations.base
        if replica.isLeader, requestedEntries.contains(where: { $0.0 <= base && replica.locations[$0.0] == nil }) {
            shard.snapshotSender.offer(replica, to: node)
        }
        var locations: [EntryLocation] = []
        var size = 0
        for (index, term) in requestedEntries {
            // If the requester does not know the entry's term, send only a committed entry: any other could differ.
            guard let location = replica.locations[index], size < Self.replyBytes,
                term == location.term || (term == .zero && index <= replica.raft.commit)
            else { continue }
            locations.append(location)
            size += Int(location.length)
        }
        guard !locations.isEmpty else { return }
        shard.entryLoader.request(locations, of: group, for: .repair(of: node))
    }

    func requestedEntriesRead(_ result: Result<[Entry], EntryReadFailure>, _ replica: Replica, to node: NodeID) {
        guard case .success(let entries) = result else { return }
        let size = entries.reduce(64) { $0 + $1.bytes.count }
        shard.peers.send(.repair, group: replica.group, to: node, sizeHint: size) { writer in
            for entry in entries { writer.write(entry.bytes) }
        }
    }

    // MARK: Leading with damaged entries

    /// Lets a replica with damaged entries lead temporarily when its group finds no other leader.
    ///
    /// Such a replica cannot serve clients, so it normally does not campaign. That can deadlock. If its log is the
    /// longest, no other replica can be elected. If the others have compacted the entries, its repair needs a leader's
    /// snapshot. So it leads, sends a follower the rest of its log, and transfers the leadership. This is as safe as
    /// any election, because the index and term of every damaged entry are known.
    func considerLeadingDamaged(_ replica: Replica) {
        guard replica.damaged.blocksLeading, replica.unverified == .none, replica.raft.mayVoteNow else { return }
        if let leadership = replica.leadership { return transferLeadership(of: replica, leadership) }
        guard replica.knownLeader == nil, shard.isMajorityUp(replica) else { return stopLeadingDamaged(replica) }
        let since = replica.damaged.leaderlessSince ?? shard.now
        replica.damaged.leaderlessSince = since
        guard shard.now - since >= Self.damagedLeaderDelay, !replica.raft.eligibility.mayLeadDamaged else { return }
        replica.permitLeadingDamaged(true)
        shard.campaigns.schedule(replica, campaignAfter: .zero)
    }

    func stopLeadingDamaged(_ replica: Replica) {
        replica.permitLeadingDamaged(false)
        replica.damaged.leaderlessSince = nil
    }

    private func transferLeadership(of replica: Replica, _ leadership: Leadership) {
        guard replica.raft.eligibility.mayLeadDamaged else { return }
        guard shard.now - leadership.since < Self.damagedLeaderTimeout else {
            return shard.stepDown(replica)
        }
        // A follower may take over even if it is still applying its log: it may only be waiting for entries to commit.
        let caughtUpVoter = replica.raft.configuration.voters.first { voter in
            voter != shard.node && shard.isReachable(voter, of: replica) && replica.match(of: voter) >= leadership.noop
        }
        guard let caughtUpVoter else { return }
        shard.balancer.transfer(replica, to: shard.balancer.bestSuccessor(of: replica) ?? caughtUpVoter)
    }
}
