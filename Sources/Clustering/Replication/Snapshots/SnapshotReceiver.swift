import LogStore
import Primitives
import Raft

/// Fetches the snapshot that a leader offers, and installs it in place of a replica's log and state.
final class SnapshotReceiver {
    private unowned let shard: Shard

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Fetching

    /// Starts or continues a transfer, unless the replica does not need the snapshot.
    func receiveOffer(_ offer: SnapshotOffer, _ replica: Replica, from node: NodeID) {
        // Ignore an offer whose index or term the Raft core would reject, before anything is persisted.
        guard offer.name.index > .zero, offer.name.index.rawValue <= RaftLimits.highestNumber,
            offer.name.term > .zero, offer.name.term <= offer.leaderTerm
        else { return }
        var isFromLeader = false
        shard.step(replica) { isFromLeader = $0.receiveSnapshotOffer(term: offer.leaderTerm, from: node, into: &$1) }
        guard isFromLeader, replica.reception.snapshot?.isOpen ?? true else { return }
        if shard.startHistories.needsRecord { shard.startHistories.recordBeforeEntries(isNewTerm: true) }
        guard offer.name.index > replica.raft.commit || replica.isStuck(before: offer.name.index) else {
            shard.step(replica) {
                $0.installSnapshot(
                    index: offer.name.index, term: offer.name.term, leaderTerm: offer.leaderTerm, from: node, into: &$1)
            }
            return
        }
        if replica.reception.snapshot?.name != offer.name {
            // The replica can reuse only those of its own entries that it knows to be committed.
            var incoming = IncomingSnapshot(offer, after: lastIndexAlreadyStored(offer, replica))
            if let earlier = replica.reception.snapshot { incoming.inherit(earlier) }
            if let old = replica.reception.snapshot?.received {
                shard.release(old.filter { incoming.received.position(of: $0) == nil })
            }
            replica.reception.begin(incoming)
        }
        requestPart(replica, from: node)
    }

    /// Returns the index up to which the replica already has all log entries that the offered snapshot refers to.
    private func lastIndexAlreadyStored(_ offer: SnapshotOffer, _ replica: Replica) -> LogIndex {
        for range in offer.live where range.lowerBound <= replica.raft.commit {
            for index in range.lowerBound.rawValue...min(range.upperBound, replica.raft.commit).rawValue
            where replica.locations[LogIndex(index)] == nil || replica.damaged.contains(LogIndex(index)) {
                return LogIndex(index - 1)
            }
        }
        return min(replica.raft.commit, offer.name.index)
    }

    /// Requests the next missing snapshot part from the leader, if a transfer is open.
    func resume(_ replica: Replica) {
        if let leader = replica.knownLeader, leader != shard.node { requestPart(replica, from: leader) }
    }

    private func requestPart(_ replica: Replica, from node: NodeID) {
        guard let incoming = replica.reception.snapshot, incoming.writing == nil, incoming.isOpen else { return }
        guard shard.barriers.entryBytes < shard.configuration.backlogLimit else {
            shard.awaitDisk(replica)
            return
        }
        let message = SnapshotMessage.request(incoming.name, after: incoming.through, offset: incoming.stateByteCount)
        shard.peers.send(.snapshot, group: replica.group, to: node, sizeHint: 64) {
            message.encode(into: &$0)
        }
    }

    func receiveEntries(
        _ entries: [Entry], _ name: SnapshotID, after: LogIndex, through: LogIndex, _ replica: Replica,
        from node: NodeID
    ) {
        guard let incoming = replica.reception.snapshot, incoming.name == name, incoming.isOpen,
            incoming.writing == nil, incoming.through == after, through > after, through <= name.index,
            node == replica.knownLeader
        else { return }
        var writing: [LogIndex: Term] = [:]
        var last = after
        for entry in entries {
            guard entry.index > last, entry.index <= through, entry.term <= name.term else { return }
            // Drop this snapshot part if the replica is still writing the same entry from an append. The completions of
            // the two writes could not be told apart. The part is requested again later.
            guard entry.index < replica.locations.end || replica.raft.term(at: entry.index) != entry.term else {
                return
            }
            last = entry.index
            writing[entry.index] = entry.term
        }
        if !entries.isEmpty { shard.logVerifier.noteTransfer(through: name.index, replica) }
        replica.reception.beginPart(through: through, writing)
        for entry in entries {
            shard.barriers.add(entryBytes: entry.bytes.count)
            shard.output.records.append(.entry(entry))
        }
        guard !entries.isEmpty else { return finishPart(replica) }
        shard.barriers.add(.snapshotPart(replica.group, index: name.index, through: through))
    }

    /// Continues the transfer once a part's entries are durable. Does nothing if another transfer has begun since.
    func partDurable(_ replica: Replica, snapshot index: LogIndex, through: LogIndex) {
        guard let incoming = replica.reception.snapshot, incoming.name.index == index,
            incoming.writing?.through == through
        else { return }
        finishPart(replica)
    }

    private func finishPart(_ replica: Replica) { if replica.reception.finishPart() { resume(replica) } }

    func receiveChunk(_ bytes: Bytes, _ name: SnapshotID, offset: Int, _ replica: Replica, from node: NodeID) {
        guard let incoming = replica.reception.snapshot, incoming.name == name, incoming.isOpen,
            incoming.through == name.index, offset == incoming.stateByteCount, !bytes.isEmpty,
            bytes.count <= incoming.byteCount - offset, node == replica.knownLeader
        else { return }
        replica.reception.append(bytes)
        if offset + bytes.count == incoming.byteCount {
            decode(replica, name, from: node)
        } else {
            requestPart(replica, from: node)
        }
    }

    private func decode(_ replica: Replica, _ name: SnapshotID, from node: NodeID) {
        guard let state = replica.reception.snapshot?.state else { return }
        replica.reception.beginDecoding()
        let (work, term) = (SnapshotWork.Kind.decode(state, as: replica.stateType, at: name.index), replica.raft.term)
        shard.snapshotJobs.start(work, size: state.count, for: replica) { [unowned self] replica, result in
            switch result.kind {
            case .decoded(let state): prepareToInstall(state, name, replica, from: node, leaderTerm: term)
            case .unreadable(let reason): refuse(name, replica, from: node, reason: reason)
            case .encoded: preconditionFailure("not the result of the work")
            }
        }
    }

    /// Abandons a snapshot transfer whose state cannot be decoded.
    private func refuse(_ name: SnapshotID, _ replica: Replica, from node: NodeID, reason: String) {
        guard let incoming = replica.reception.snapshot, incoming.name == name, incoming.isDecoding else { return }
        shard.output.events.append(.snapshotRefused(replica.group, from: node, reason))
        abandon(replica)
    }

    /// Abandons a snapshot transfer once the commit index has reached it, because the leader will not complete it.
    func abandonIfOvertaken(_ replica: Replica) {
        guard let incoming = replica.reception.snapshot, incoming.install == nil,
            incoming.name.index <= replica.raft.commit, !replica.isStuck(before: incoming.name.index)
        else { return }
        abandon(replica)
    }

    /// Abandons the snapshot transfer and releases the entries received so far.
    func abandon(_ replica: Replica) {
        guard let incoming = replica.reception.end() else { return }
        shard.release(incoming.received)
        shard.logVerifier.resolveIfPossible(replica)
    }

    // MARK: Installing

    /// Installs a decoded snapshot once the state machine's service has fetched the files that it refers to.
    private func prepareToInstall(
        _ state: any GroupState, _ name: SnapshotID, _ replica: Replica, from node: NodeID, leaderTerm: Term
    ) {
        guard let service = shard.service(for: replica.initialDescriptor.kind) else {
            return install(state, name, replica, from: node, leaderTerm: leaderTerm)
        }
        service.prepareToInstall(state, in: replica.group) { [weak self, weak replica] isReady in
            guard let self, let replica, shard.replicas[replica.group] === replica else { return }
            if isReady {
                install(state, name, replica, from: node, leaderTerm: leaderTerm)
            } else if let incoming = replica.reception.snapshot, incoming.name == name, incoming.isDecoding {
                abandon(replica)
            }
        }
    }

    /// Writes the records of a complete and decoded snapshot. The last of them makes it current.
    private func install(
        _ state: any GroupState, _ name: SnapshotID, _ replica: Replica, from node: NodeID, leaderTerm: Term
    ) {
        guard let incoming = replica.reception.snapshot, incoming.name == name, incoming.isDecoding else { return }
        // The received snapshot is obsolete if the local log was compacted up to its index during the transfer.
        guard name.index > replica.locations.base else { return abandon(replica) }
        invariant(
            incoming.through == name.index && incoming.writing == nil && incoming.stateByteCount == incoming.byteCount,
            "a snapshot is installed only once its entries are durable and its state is complete")
        let live = liveEntries(of: incoming, replica)
        let keepsSuffix = replica.raft.keepsSuffix(afterSnapshotAt: name.index, term: name.term)
        if !keepsSuffix { shard.output.records.append(.truncate(group: replica.group, from: name.index.next)) }
        replica.reception.beginInstalling(
            SnapshotInstall(leader: node, leaderTerm: leaderTerm, state: state, live: live, keepsSuffix: keepsSuffix))
        // The configuration at the snapshot's index must be on disk before the snapshot is.
        if incoming.configuration != nil || !replica.descriptors.isEmpty { shard.writeReplicaMetadata(replica) }
        // The old log may conflict with the leader's snapshot. Tell crash recovery never to fall back on that log.
        if !keepsSuffix || replica.unverified != .none { replica.snapshots.replacesLog = true }
        shard.snapshotTaker.write(incoming.state, at: name, live: Self.ranges(live.map(\.index)), of: replica)
        guard !replica.raft.planted(.snapshotAckBeforeFsync) else { return installationDurable(replica) }
        shard.barriers.add(.installation(replica.group))
    }

    /// Returns where the entries that a leader's snapshot refers to are on this disk, whether received or already
    /// committed here. A missing entry is harmless: its messages were acknowledged after the snapshot was taken.
    private func liveEntries(of incoming: IncomingSnapshot, _ replica: Replica) -> [EntryLocation] {
        let receivedLocations = incoming.received
        var position = 0
        var live: [EntryLocation] = []
        for range in incoming.live {
            // Skip from one stored entry to the next, because a range can be far longer than the log.
            var next = range.lowerBound
            while true {
                while position < receivedLocations.count, receivedLocations[position].index < next { position += 1 }
                let fromLeader = position < receivedLocations.count ? receivedLocations[position] : nil
                let localLocation = replica.locations.first(from: next).flatMap {
                    $0.index <= replica.raft.commit ? $0 : nil
                }
                // Prefer the leader's copy of an entry, because the local copy may be damaged. If the damage was found
                // only after the transfer began, the leader sent no copy, so keep the local one until it is repaired.
                guard let location = [fromLeader, localLocation].compactMap({ $0 }).min(by: { $0.index < $1.index }),
                    location.index <= range.upperBound
                else { break }
                live.append(location)
                next = location.index.next
            }
        }
        return live
    }

    private static func ranges(_ indices: [LogIndex]) -> [ClosedRange<LogIndex>] {
        var ranges: [ClosedRange<LogIndex>] = []
        for index in indices {
            if let last = ranges.last, last.upperBound.next == index {
                ranges[ranges.count - 1] = last.lowerBound...index
            } else {
                ranges.append(index...index)
            }
        }
        return ranges
    }

    /// Tells the Raft core that a leader's snapshot is durable and current.
    func installationDurable(_ replica: Replica) {
        guard let incoming = replica.reception.snapshot, let install = incoming.install else { return }
        let name = incoming.name
        if let configuration = incoming.configuration {
            replica.descriptors[configuration.index] = configuration.descriptor
        }
        let indexed = IndexedConfiguration(
            index: incoming.configuration?.index ?? .zero,
            configuration: replica.configuration(of: incoming.configuration?.descriptor ?? replica.initialDescriptor))
        shard.step(replica) {
            $0.installSnapshot(
                index: name.index, term: name.term, configuration: indexed, leaderTerm: install.leaderTerm,
                from: install.leader, into: &$1)
        }
        // Schedule a campaign again, because any that fell due during the snapshot's installation was skipped.
        shard.campaigns.seekLeader(replica)
        finishIgnoredInstall(of: name, replica)
        for held in install.held { shard.receive(held.message, held.entries, replica, from: held.from) }
    }

    /// Handles a received snapshot that is on disk but that Raft ignored. Installs it only if the replica is stuck.
    private func finishIgnoredInstall(of name: SnapshotID, _ replica: Replica) {
        guard replica.reception.snapshot?.name == name else { return }
        if replica.isStuck(before: name.index), name.index > replica.locations.base {
            // Disk damage keeps the replica from applying its own log, so its state machine needs the snapshot.
            completeInstallation(replica)
            replica.compact(through: name.index)
        } else {
            // The state machine can reach the snapshot's index from its own log.
            abandon(replica)
        }
    }

    /// Replaces the log and the state by the snapshot, which the Raft core has accepted.
    func completeInstallation(_ replica: Replica) {
        guard let incoming = replica.reception.snapshot, let install = incoming.install else { return }
        let index = incoming.name.index
        invariant(
            index > replica.applied || replica.raft.planted(.applyBeforeCommit),
            "a snapshot never moves the state machine backwards")
        _ = replica.reception.end()
        adoptConfiguration(of: incoming, keepsSuffix: install.keepsSuffix, replica)
        shard.release(
            replica.locations.install(through: index, live: install.live, keepsSuffix: install.keepsSuffix)
                + incoming.received.filter { install.live.position(of: $0) == nil })
        if !install.keepsSuffix {
            shard.dropCachedEntries(of: replica)
            replica.tail = EntryTail(next: index.next)
        }
        shard.evictUnneededEntries(replica)
        replica.readBuffers.removeAll()
        shard.restoreMachine(install.state, at: index, into: replica)
        replica.applied = index
        replica.snapshots.installed(byteCount: replica.locations.byteCount)
        shard.repair.forgetDamage(replacedBy: incoming, keepsSuffix: install.keepsSuffix, replica)
        if replica.damaged.isEmpty { shard.repair.finish(replica) }
        shard.output.events.append(.snapshotInstalled(replica.group, index, from: install.leader))
        shard.enqueue(replica)
        shard.readiness.checkRejoined()
    }

    /// Replaces all configurations up to the snapshot's index by the snapshot's own.
    private func adoptConfiguration(of incoming: IncomingSnapshot, keepsSuffix: Bool, _ replica: Replica) {
        guard incoming.configuration != nil || !replica.descriptors.isEmpty else { return }
        replica.descriptors = replica.descriptors.filter { keepsSuffix && $0.key > incoming.name.index }
        if let indexed = incoming.configuration { replica.descriptors[indexed.index] = indexed.descriptor }
        shard.configurationChanged(replica)
        shard.writeReplicaMetadata(replica)
    }
}
