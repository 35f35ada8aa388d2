import LogStore
package import PeerLink
import Primitives
import Raft
import Topology

/// Exchanges with every peer the list of recent node starts on each data directory. The lists conflict if logs diverged
/// after a backup was restored, and the two nodes then do not replicate to each other; see the page "Lost disks".
///
/// Only the main shard (replication thread) holds the lists. Others ask it to write or send via `StartHistoryRequest`.
package final class StartHistoryExchange {
    /// The interval at which changes of the nodes' durable log positions are sent to peers.
    private static let messageInterval = Interval.seconds(1)
    /// The minimum interval for saving how far each node has synced its log. Saving happens only along with entries.
    private static let recordInterval = Interval.milliseconds(100)

    private unowned let shard: Shard
    /// The list of past node starts: all runs that may have taken part in replication, and this node's own newer runs.
    private(set) var known = StartHistories()
    /// The lists of past node starts from peers, if they include a start that no Raft entry has followed yet. They are
    /// merged into this node's list before it appends its next entry.
    private var pendingPeerHistories: [NodeID: StartHistories] = [:]
    /// In a large cluster, the start histories as last sent to or received from each peer over its current link.
    private var sharedHistories: [NodeID: StartHistories] = [:]
    /// The durable log position that this node last sent each peer, so that the peer can detect a later rollback.
    private var reportedFrames: [NodeID: UInt64] = [:]
    /// Where the log ended at startup, which peers check for a rollback; nil if an operator has recovered it.
    package private(set) var positionAtStartup: StartupLogPosition?
    private var hadQueuesAtStart = false
    /// Whether the list of past node starts was found on disk, which implies that all nodes support that format.
    private(set) var isRecorded = false
    /// Whether the list of past node starts must be saved: it has changed, or no Raft entry has followed a start yet.
    private(set) var needsRecord = true
    /// When any shard last appended an entry of a replicated group, to within `recordInterval`.
    private(set) var lastAppendAt = Instant.zero
    private var nextRecord = Instant.zero
    private var nextMessage = Instant.distantFuture
    private var hasNewStarts = false
    private var needs = StartHistoryRequest()

    init(_ shard: Shard) { self.shard = shard }

    var nextDeadline: Instant { min(nextMessage, shard.epochs.nextDeadline) }
    private var awaitsEpoch: Bool { shard.trust.awaitsEpoch }
    private var isEmpty: Bool { !hadQueuesAtStart && shard.replicas[.topology]?.raft.lastIndex ?? .zero == .zero }
    /// Whether a newly learned start of some node must be saved before the next Raft entry, without the usual delay.
    var hasUnrecordedStarts: Bool { needsRecord && (hasNewStarts || known.hasPending || !pendingPeerHistories.isEmpty) }

    // MARK: This node's start

    /// Loads the list of past node starts and adds the current one. The list is stored in the metadata group's
    /// `ReplicaMetadata`, so call this before that record can be overwritten.
    func restore(_ recovered: RecoveredDirectory) {
        let storedMetadata = recovered.groups.first { $0.group == .topology }.map { ReplicaMetadata(storedIn: $0) }
        if let recorded = storedMetadata?.startHistories {
            known = recorded
            isRecorded = true
        }
        shard.epochs.enter(storedMetadata?.epoch ?? .first, awaitingNext: storedMetadata?.awaitsEpoch ?? false)
        hadQueuesAtStart = recovered.groups.contains { $0.group != .topology }
        let end = StartupLogPosition(incarnation: recovered.previousIncarnation, frame: recovered.lastFrame)
        positionAtStartup = awaitsEpoch ? nil : end
        let nonce = UInt32(truncatingIfNeeded: shard.random.next())
        var start = NodeStart(incarnation: shard.incarnation, nonce: nonce, positionAtStartup: end)
        start.hasStaleCount = hasStaleCount
        known.add(start, on: shard.directoryID)
    }

    /// Whether the file `counts` has stopped following the node's work. The log records that, as it is still writable.
    var hasStaleCount: Bool {
        get { known[shard.directoryID].last?.hasStaleCount ?? false }
        set {
            guard newValue != hasStaleCount else { return }
            known.setStaleCount(newValue, on: shard.directoryID)
            write()
        }
    }

    /// Moves this node into a later epoch, which cancels the earlier starts of the recovered directories.
    func enter(_ epoch: ClusterEpoch) {
        shard.epochs.enter(epoch)
        known = known.dropping(before: epoch.recoveredStarts)
        (pendingPeerHistories, sharedHistories, isRecorded) = ([:], [:], true)
        for initialMember in epoch.initialMembers where initialMember.recovery?.range == epoch.range {
            shard.rollbacks.accepted(
                PeerIdentity(
                    node: initialMember.node, directoryID: initialMember.directoryID,
                    incarnation: initialMember.incarnation))
        }
        shard.output.events.append(.epochEntered(epoch.range.number, initialMembers: epoch.initialMembers.map(\.node)))
        for peer in shard.peerNodes where shard.peers.hasAdmitted(peer) {
            guard let directoryID = shard.peers[peer]?.directoryID, epoch.initialMember(on: directoryID) == nil else {
                continue
            }
            shard.distrust(peer)
            shard.output.events.append(.leftOutOfEpoch(node: peer, directoryID: directoryID))
        }
        write()
        rejoin()
    }

    /// Tells the peers and the replicas that the node may take part in replication.
    func rejoin() {
        needsRecord = true
        sendToAll()
        shard.idle.broadcast(.campaignsAllowed)
    }

    /// Lists the members for a peer, whose data may be a copy from before some of them were admitted or removed.
    private func memberList(for peer: NodeID) -> StartHistoryMessage.MemberList? {
        guard shard.isLinked(peer), let metadata = shard.replicas[.topology] else {
            return nil
        }
        let nodes = awaitsEpoch ? shard.epochs.ownMembers(of: metadata) : metadata.descriptor.members.map(\.node)
        let isOriginal = nodes == shard.initialMembers.map(\.node) && !shard.topology.hasForgottenNodes
        guard nodes.count > 3 || !isOriginal || awaitsEpoch else { return nil }
        return StartHistoryMessage.MemberList(end: LogEnd(of: metadata), nodes: nodes)
    }

    #if TEST_HOOKS
        /// Returns the first broken invariant of the lists; nil if all hold.
        package func checkInvariants() -> String? {
            guard let own = known[shard.directoryID].last, own.incarnation >= shard.incarnation else {
                return "the list has this start"
            }
            if own.hasLaterEntries && awaitsEpoch { return "a recovered node appends nothing before its epoch" }
            let isOffered = pendingPeerHistories.keys.allSatisfy { shard.peers[$0]?.startHistoryCheck == .compatible }
            return isOffered ? nil : "only compatible peers have offered their starts"
        }
    #endif

    // MARK: Durable log positions

    package func noteDurable(frame: UInt64) { noteFrame(frame, of: shard.identity) }

    /// Records how far a peer has synced its log, as reported in its heartbeat.
    package func recordPosition(_ process: PeerIdentity, frame: UInt64) {
        shard.rollbacks.heard(process, frame: frame)
        noteFrame(frame, of: process)
    }

    package func recordPosition(_ frames: [ProcessLogPosition], of peer: PeerIdentity) {
        for last in frames {
            recordPosition(
                PeerIdentity(node: peer.node, directoryID: peer.directoryID, incarnation: last.incarnation),
                frame: last.frame)
        }
    }

    private func noteFrame(_ frame: UInt64, of process: PeerIdentity) {
        guard known.raise(frame: frame, of: process) else { return }
        needsRecord = true
        nextMessage = min(nextMessage, shard.now + Self.messageInterval)
    }

    /// Updates how far each peer has synced its log, from positions that this node saved separately before restarting.
    func restorePeerPositions(_ saved: [DirectoryID: ProcessLogPosition]) {
        // The file may be older than the last forced recovery.
        let recoveryStarts = shard.epoch.recoveredStarts
        let frames = saved.filter { $0.value.incarnation >= recoveryStarts[$0.key] ?? $0.value.incarnation }
        shard.rollbacks.restore(frames)
        for (directoryID, last) in frames { _ = known.raise(frame: last.frame, of: last.incarnation, on: directoryID) }
    }

    // MARK: Recording

    /// The list of past node starts to store on disk; nil while an older release might have to read the data.
    var recordable: StartHistories? {
        isRecorded || shard.topology.hasReachedFloor ? known : nil
    }

    private func bounded(_ startHistories: StartHistories) -> StartHistories {
        startHistories.limited(to: StartHistories.directoryLimit, keeping: directoriesInUse)
    }

    private var directoriesInUse: Set<DirectoryID> {
        let recorded = shard.peerNodes.compactMap { shard.registeredDirectory(of: $0) }
        let connected = shard.peerNodes.compactMap { shard.peers[$0]?.directoryID }
        return Set(recorded + connected + [shard.directoryID])
    }

    func write() {
        guard recordable != nil, let metadata = shard.replicas[.topology] else { return }
        shard.writeReplicaMetadata(metadata)
    }

    /// Saves the list of past node starts before Raft entries are written. The log then always shows which runs of the
    /// other nodes its entries may rely on.
    /// - Parameter isNewTerm: the entry follows an election, so the voters' log positions must be saved at once.
    func recordBeforeEntries(isNewTerm: Bool) {
        guard shard.isMain else { return askForRecord(isNewTerm: isNewTerm) }
        guard isNewTerm || shard.now >= nextRecord, shard.trust.mayReplicate else { return }
        let hasPending = known.hasPending || !pendingPeerHistories.isEmpty
        if hasPending { adoptPendingStarts() }
        needsRecord = false
        hasNewStarts = false
        (lastAppendAt, nextRecord) = (shard.now, shard.now + Self.recordInterval)
        write()
    }

    private func askForRecord(isNewTerm: Bool) {
        guard isNewTerm || shard.now >= nextRecord || shard.mainState.hasUnrecordedStarts else { return }
        nextRecord = shard.now + Self.recordInterval
        needs.hasEntries = true
        needs.isNewTerm = needs.isNewTerm || isNewTerm
    }

    /// Returns a worker thread's requests that the main replication thread save or send the list of past node starts.
    /// They must be served before the worker's entries and votes go out.
    func takeRequest() -> StartHistoryRequest? {
        defer { needs = StartHistoryRequest() }
        return needs == StartHistoryRequest() ? nil : needs
    }

    /// Saves the list of past node starts, or sends it to peers, at the request of a worker thread.
    func handleRequest(_ needs: StartHistoryRequest) {
        invariant(shard.isMain, "only the main shard holds the start histories")
        if needs.hasEntries && needsRecord { recordBeforeEntries(isNewTerm: needs.isNewTerm || hasUnrecordedStarts) }
        for peer in needs.voters { send(beforeVoteTo: peer) }
    }

    private func adoptPendingStarts() {
        for (peer, offer) in pendingPeerHistories.sorted(by: { $0.key < $1.key }) {
            guard let merged = known.merged(with: offer) else { continue }
            known = bounded(merged)
            if let process = shard.peers.process(on: peer),
                let peerMark = shard.rollbacks.highWaterMark(of: process.directoryID),
                peerMark.incarnation == process.incarnation
            {
                noteFrame(peerMark.frame, of: process)
            }
        }
        pendingPeerHistories = [:]
        known.markAllAsHavingEntries()
        sendToAll()
    }

    // MARK: Messages

    /// Sends a newly connected peer the list of past node starts, to detect rolled-back disks.
    func peerLinkUp(_ peer: NodeID) {
        shard.counts.peerLinkChanged(peer)
        let isSkipped = shard.planted(.historiesMerged) || shard.trustsRollbacks
        guard !isSkipped else {
            return shard.verifier.confirm(by: peer)
        }
        shard.peers.record(.historyRequested, about: peer)
        sharedHistories[peer] = nil
        send(to: peer)
    }

    func peerLinkDown(_ peer: NodeID) {
        shard.peers.record(.disconnected, about: peer)
        sharedHistories[peer] = nil
        pendingPeerHistories[peer] = nil
        shard.epochs.peerLinkDown(peer)
        shard.counts.peerLinkChanged(peer)
        // The disconnected peer may restart from a backup. Tell all nodes now how far its log went, so they can notice.
        nextMessage = shard.now
    }

    /// Tells a candidate how far this node has synced its log, before sending it a vote. If this node's disk is later
    /// rolled back and forgets the vote, the candidate can detect that.
    func send(beforeVoteTo peer: NodeID) {
        guard shard.isMain else { return needs.voters.contains(peer) ? () : needs.voters.append(peer) }
        guard shard.peers[peer]?.startHistoryCheck == .compatible, reportedFrames[peer] != ownFrame else {
            return
        }
        send(to: peer)
    }

    private var ownFrame: UInt64 { known[shard.directoryID].last?.frame ?? 0 }

    private func sendToAll() {
        nextMessage = .distantFuture
        for peer in shard.peerNodes where shard.peers[peer]?.startHistoryCheck != .unchecked { send(to: peer) }
    }

    /// Returns the start histories to send to a peer. Lists are compared per directory, so a peer that has merged one
    /// list needs only the directories that have changed since. This node's own is always sent, for its pending start.
    private func takeUpdate(for peer: NodeID) -> StartHistories {
        guard shard.peers.isLargeCluster, shard.peers[peer]?.startHistoryCheck == .compatible,
            let base = sharedHistories[peer],
            base.directoryCount <= 2 * StartHistories.directoryLimit, let receiver = shard.peers.process(on: peer)
        else {
            sharedHistories[peer] = nil
            return known
        }
        var heard: [DirectoryID: Incarnation] = [:]
        for node in shard.connectivity.nodesAlsoReached(by: peer) {
            if let other = shard.peers.process(on: node) { heard[other.directoryID] = other.incarnation }
        }
        let update = known.changes(since: base, including: [shard.directoryID, receiver.directoryID], heard: heard)
        sharedHistories[peer]?.overwrite(with: update)
        return update
    }

    private func makeMessage(with startHistories: StartHistories) -> StartHistoryMessage {
        var message = StartHistoryMessage(startHistories)
        message.isUnverified = shard.trust.mayBeOutdated
        (message.epoch, message.awaitsEpoch, message.isEmpty) = (shard.epoch, awaitsEpoch, isEmpty)
        return message
    }

    private func send(to peer: NodeID) {
        var message = makeMessage(with: takeUpdate(for: peer))
        message.memberList = memberList(for: peer)
        message.suspectsReceiver = shard.peers.process(on: peer).map(shard.rollbacks.suspects) ?? false
        if shard.peers[peer]?.startHistoryCheck == .diverged {
            message.replacesReceiver = shard.rollbacks.canReplace(peer)
            nextMessage = min(nextMessage, shard.now + Self.messageInterval)
        }
        reportedFrames[peer] = ownFrame
        shard.peers.send(.startHistories, group: .topology, to: peer, sizeHint: 1_024) {
            message.encode(into: &$0)
        }
    }

    func runTimers() {
        if let next = shard.epochs.startEpochIfDue(with: known) { enter(next) }
        if nextMessage <= shard.now { sendToAll() }
    }

    /// Compares a peer's list of past node starts with this node's, and refuses the peer if the lists conflict.
    func receive(startHistories content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let message = try StartHistoryMessage(decoding: content)
        guard let process = shard.peers.process(on: peer), shard.peers[peer]?.startHistoryCheck != .unchecked else {
            return
        }
        if message.epoch.admits(shard.directoryID, in: makeMessage(with: known)) { enter(message.epoch) }
        let epoch = shard.epoch
        let isInEpoch = message.epoch == epoch || epoch.admits(process.directoryID, in: message)
        // A node that missed the last forced recovery has seen no later write, so it cannot contradict this node.
        if !isInEpoch && message.epoch.range.number < epoch.range.number {
            shard.verifier.confirm(by: peer, mayLackWrites: true, isReplicating: false)
        }
        let peerHistories = message.startHistories.dropping(before: epoch.recoveredStarts)
        guard shard.peers[peer]?.startHistoryCheck != .diverged, isInEpoch,
            known.startsWithEntries.merged(with: peerHistories.startsWithEntries) != nil
        else { return diverge(from: peer, isReplaced: message.replacesReceiver) }
        // A recovered directory is expected to lack writes. It is checked and merged once the next epoch exists.
        guard !awaitsEpoch, !message.awaitsEpoch || message.epoch != epoch else {
            shard.peers.record(.historyMatched, about: peer)
            return shard.epochs.recordReport(message, from: peer)
        }
        // A peer that has not heard of this directory's recovery yet still compares it with the writes from before.
        let recoveredIn = epoch.initialMember(on: shard.directoryID)?.recovery?.range.number ?? 0
        let isSuspected = message.suspectsReceiver && message.epoch.range.number >= recoveredIn
        let merged = isSuspected ? nil : known.merged(with: peerHistories.startsWithEntries)
        if merged == nil { shard.trustEnforcer.report(.contradictedByPeer) }
        if shard.rollbacks.suspects(process) || known.startsWithEntries.merged(with: peerHistories) == nil {
            if merged != nil { shard.verifier.confirm(byRolledBack: peer) }
            return refuseRollback(of: peer)
        }
        guard let merged else { return }
        shard.peers.record(.historyMatched, about: peer)
        pendingPeerHistories[peer] =
            peerHistories.hasPending && !message.isUnverified ? peerHistories.withPendingStarts : nil
        if shard.peers.isLargeCluster {
            sharedHistories[peer, default: StartHistories()].overwrite(with: message.startHistories)
        }
        adopt(bounded(merged))
        shard.counts.peerAdmitted(peer)
        let mayLackWrites = message.isUnverified || shard.registeredDirectory(of: peer) != process.directoryID
        let isReplicating = peerHistories[process.directoryID].last?.hasLaterEntries ?? false
        shard.verifier.confirm(
            by: peer, naming: message.memberList, mayLackWrites: mayLackWrites, isReplicating: isReplicating)
    }

    private func adopt(_ merged: StartHistories) {
        let previous = known
        known = merged
        if merged != previous {
            needsRecord = true
            nextMessage = min(nextMessage, shard.now + Self.messageInterval)
        }
        // News that a node has restarted is passed on and saved without delay. Mere changes of log positions can wait.
        if !merged.hasSameStarts(as: previous) {
            nextMessage = shard.now
            nextRecord = shard.now
            hasNewStarts = true
        }
        guard !pendingPeerHistories.isEmpty else { return }
        needsRecord = true
        nextRecord = shard.now
        let startsWithEntries = merged.startsWithEntries
        for (peer, offer) in pendingPeerHistories.sorted(by: { $0.key < $1.key })
        where startsWithEntries.merged(with: offer) == nil {
            refuseRollback(of: peer)
        }
    }

    /// Refuses a peer that restarted on rolled-back data and has not taken part in replication since. The next
    /// connection handshake tells the peer whether to discard its data or stop voting.
    private func refuseRollback(of peer: NodeID) {
        // The peer must learn of its rollback before it is disconnected, or it could continue with other nodes.
        send(to: peer)
        pendingPeerHistories[peer] = nil
        shard.distrust(peer)
        shard.rollbacks.handleLostEntries(peer)
    }

    /// Handles a peer whose logs diverged from this node's after a backup was restored. Replication between them stops.
    /// They exchange only their lists of past starts, until the side with a majority tells the other to start empty.
    private func diverge(from peer: NodeID, isReplaced: Bool) {
        if shard.peers[peer]?.startHistoryCheck != .diverged {
            shard.peerLinkDown(peer, now: shard.now)
            shard.peers.record(.historyDiverged, about: peer)
            shard.output.events.append(.historiesDiverged(from: peer))
            send(to: peer)
        }
        if isReplaced && !shard.rollbacks.hasMetadataMajority(without: peer) {
            shard.output.events.append(.historyAbandoned(for: peer))
        }
    }
}
