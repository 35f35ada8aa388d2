import LogStore
package import PeerLink
package import Primitives
import Raft
import Topology

protocol StartHistoryExchangeHost: ShardContext {
    var identity: PeerIdentity { get }
    var incarnation: Incarnation { get }
    var store: StoreID { get }
    var founders: [GroupDescriptor.Member] { get }
    var random: SeededRandom { get set }
    var planted: BugSwitch<ShardBug> { get }
    var rollbacks: RollbackDetector { get }
    var campaigns: CampaignScheduler { get }
    var mainState: MainShardState { get }
    var balancer: LeadershipBalancer { get }

    func clusterStore(of node: NodeID) -> StoreID?
    func linkedPeer(_ peer: NodeID, knows feature: ClusterFeature) -> Bool
    func peerLinkDown(_ node: NodeID, now: Instant)
    func distrust(_ node: NodeID)
    func writeReplicaMetadata(_ replica: Replica)
}

/// Exchanges with every peer the list of recent node starts on each data directory. The lists conflict if logs diverged
/// after a backup was restored, and the two nodes then do not replicate to each other; see the page "Lost disks".
///
/// Only the main shard (replication thread) holds the lists. Others ask it to write or send via `StartHistoryNeeds`.
package final class StartHistoryExchange {
    /// The interval at which changes of the nodes' durable log positions are sent to peers.
    private static let messageInterval = Interval.seconds(1)
    /// The minimum interval for saving how far each node has synced its log. Saving happens only along with entries.
    private static let recordInterval = Interval.milliseconds(100)

    private unowned let shard: any StartHistoryExchangeHost
    /// The list of past node starts: all runs that may have taken part in replication, and this node's own newer runs.
    private var known = StartHistories()
    /// The lists of past node starts from peers, if they include a start that no Raft entry has followed yet. They are
    /// merged into this node's list before it appends its next entry.
    private var offered: [NodeID: StartHistories] = [:]
    /// In a large cluster, the history of each directory as it last crossed the open link to each peer.
    private var shared: [NodeID: StartHistories] = [:]
    private var links: [NodeID: LinkAcceptances] = [:]
    /// Whether a stored or received list was too long for an older release, which proves that the cluster has none.
    private var hasSeenLongList = false
    /// Whether the list of past node starts was found on disk, which implies that all nodes support that format.
    private(set) var isRecorded = false
    /// Whether the list of past node starts must be saved: it has changed, or no Raft entry has followed a start yet.
    private(set) var needsRecord = true
    private var nextRecord = Instant.zero
    private var nextMessage = Instant.distantFuture
    /// The nodes that have confirmed that this copied data directory is up to date; nil if it needs no verification.
    /// Each maps to the members that it has named, if its metadata log is ahead of the copy's.
    private var verifiers: [NodeID: [NodeID]]?
    private var witnesses = CopyWitnesses()
    /// Whether a peer knows that this data directory was rolled back.
    private var isContradicted = false
    private var hasNewStarts = false
    private var needs = StartHistoryNeeds()

    init(_ shard: any StartHistoryExchangeHost) { self.shard = shard }

    var nextDeadline: Instant { min(nextMessage, witnesses.nextReview) }
    /// Whether this node must stay out of all replicated groups, because its data directory may be outdated.
    var isIsolated: Bool { verifiers != nil || isContradicted || shard.mainState.isIsolated }
    /// Whether a newly learned start of some node must be saved before the next Raft entry, without the usual delay.
    var hasUnrecordedStarts: Bool { needsRecord && (hasNewStarts || known.hasPending || !offered.isEmpty) }

    /// Why a rolled-back, copied or diverged data directory keeps this node from serving; nil if none does.
    package var obstacle: ServiceObstacle? {
        if shard.rollbacks.isVotingSuspended || isContradicted { return .olderCopy }
        if verifiers != nil { return .unverifiedCopy(missingVerifiers) }
        let diverged = shard.peerNodes.filter { shard.peers[$0]?.historyCheck == .diverged }
        return diverged.isEmpty || shard.rollbacks.hasMetadataMajority(without: diverged[0]) ? nil : .diverged(diverged)
    }

    // MARK: This node's start

    /// Loads the list of past node starts and adds the current one. The list is stored in the metadata group's
    /// `ReplicaMetadata`, so call this before that record can be overwritten.
    func restore(_ recovered: RecoveredStore) {
        let storedMetadata = recovered.groups.first { $0.group == .topology }?.configuration
        if let recorded = storedMetadata.flatMap({ try? ReplicaMetadata(decoding: $0) })?.histories {
            known = recorded
            noteLength(of: recorded)
            isRecorded = true
        }
        let found = StoreMark(incarnation: recovered.previousIncarnation, frame: recovered.lastFrame)
        let nonce = UInt32(truncatingIfNeeded: shard.random.next())
        known.add(StoreStart(incarnation: shard.incarnation, nonce: nonce, found: found), on: shard.store)
    }

    /// Forgets all earlier node starts, because an operator has allowed this node to run on an outdated backup.
    func acceptOwnStart() {
        guard var start = known[shard.store].last else { return }
        start.isAccepted = true
        known = StartHistories()
        known.add(start, on: shard.store)
        write()
    }

    /// Keeps this node out of replication because its files were copied and may be an old backup. It rejoins, and emits
    /// `ShardEvent.copyVerified`, once all `missingVerifiers` have confirmed that the data is current.
    package func startsOnUnverifiedCopy() {
        verifiers = [:]
        witnesses.forgetful = [shard.node]
        witnesses.nextReview = shard.now
        verifyCopy(by: shard.node)
    }

    package var isOnUnverifiedCopy: Bool { verifiers != nil }

    /// The peers that have yet to confirm that this node's copied data directory is not an outdated backup. Any peer
    /// may be the only witness of later writes, because the copy lacks the groups that the node has joined since.
    package var missingVerifiers: [NodeID] {
        guard let verifiers, let metadata = shard.replicas[.topology] else { return [] }
        // A configured or connected node that the copy has never heard of may have been admitted since.
        let unknown = shard.peerNodes.filter { shard.clusterStore(of: $0) == nil && !shard.topology.isForgotten($0) }
        let needed = hasWitnesses ? metadata.peers : metadata.peers + unknown
        return Set(needed).union(verifiers.values.joined()).filter { verifiers[$0] == nil }.sorted()
    }

    private var hasWitnesses: Bool { witnesses.suffice(among: shard.replicas[.topology]?.descriptor.members ?? []) }

    private var metadataEnd: LogEnd? {
        shard.replicas[.topology].map { LogEnd(term: $0.raft.lastTerm, index: $0.raft.lastIndex, mayLead: true) }
    }

    /// Names the members, because the peer may run on a copy that was made before some of them were admitted.
    private func roster(for peer: NodeID) -> StartHistoryMessage.Roster? {
        guard shard.linkedPeer(peer, knows: .largeClusters), let end = metadataEnd,
            let nodes = shard.replicas[.topology]?.descriptor.members.map(\.node),
            nodes.count > 3 || nodes != shard.founders.map(\.node)
        else { return nil }
        return StartHistoryMessage.Roster(term: end.term, index: end.index, nodes: nodes)
    }

    private func verifyCopy(by peer: NodeID, naming roster: StartHistoryMessage.Roster? = nil) {
        guard verifiers != nil else { return }
        verifiers?[peer] = []
        // A peer that is behind may name nodes that were removed and will never answer.
        if let roster, let own = metadataEnd, own < LogEnd(term: roster.term, index: roster.index, mayLead: true) {
            verifiers?[peer] = roster.nodes
        }
        finishVerification()
    }

    private func finishVerification() {
        guard missingVerifiers.isEmpty, !isContradicted, hasWitnesses || witnesses.hasListened else { return }
        verifiers = nil
        witnesses = CopyWitnesses()
        needsRecord = true
        shard.output.events.append(.copyVerified)
        sendToAll()
        shard.idle.broadcast(.campaignsAllowed)
    }

    // MARK: Durable log positions

    /// Records that this node's log is durable up to `frame`.
    package func noteDurable(frame: UInt64) { noteFrame(frame, of: shard.identity) }

    func noteFrame(_ frame: UInt64, of process: PeerIdentity) {
        guard known.raise(frame: frame, of: process) else { return }
        needsRecord = true
        nextMessage = min(nextMessage, shard.now + Self.messageInterval)
    }

    /// Updates how far each peer has synced its log, from positions that this node saved separately before restarting.
    func remember(_ frames: [StoreID: ProcessFrame]) {
        for (store, last) in frames { _ = known.raise(frame: last.frame, of: last.incarnation, on: store) }
    }

    // MARK: Recording

    /// The list of past node starts to store on disk; nil while an older release might have to read the data.
    var recordable: StartHistories? {
        isRecorded || shard.topology.isEnabled(.storeHistories) ? known : nil
    }

    private func noteLength(of histories: StartHistories) {
        if histories.storeCount > StartHistories.smallStoreLimit + 1 { hasSeenLongList = true }
    }

    /// Bounds a list to what every release in the cluster can read.
    private func bounded(_ histories: StartHistories) -> StartHistories {
        let isLarge = hasSeenLongList || shard.peers.areMany || shard.topology.isEnabled(.largeClusters)
        return histories.limited(
            to: isLarge ? StartHistories.storeLimit : StartHistories.smallStoreLimit, keeping: storesInUse)
    }

    private var storesInUse: Set<StoreID> {
        let recorded = shard.peerNodes.compactMap { shard.clusterStore(of: $0) }
        let connected = shard.peerNodes.compactMap { shard.peers[$0]?.store }
        return Set(recorded + connected + [shard.store])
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
        guard isNewTerm || shard.now >= nextRecord, !isIsolated else { return }
        let hasPending = known.hasPending || !offered.isEmpty
        if hasPending { followPendingStarts() }
        needsRecord = false
        hasNewStarts = false
        nextRecord = shard.now + Self.recordInterval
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
    func takeNeeds() -> StartHistoryNeeds? {
        defer { needs = StartHistoryNeeds() }
        return needs == StartHistoryNeeds() ? nil : needs
    }

    /// Saves the list of past node starts, or sends it to peers, at the request of a worker thread.
    func meet(_ needs: StartHistoryNeeds) {
        if needs.hasEntries && needsRecord { recordBeforeEntries(isNewTerm: needs.isNewTerm || hasUnrecordedStarts) }
        for peer in needs.voters { send(beforeVoteTo: peer) }
    }

    private func followPendingStarts() {
        for (peer, offer) in offered.sorted(by: { $0.key < $1.key }) {
            let acceptances = offer.acceptances
            guard let merged = known.dropping(before: acceptances).merged(with: offer) else {
                continue
            }
            known = bounded(merged)
            if let process = process(on: peer), let reach = shard.rollbacks.highWaterMark(of: process.store),
                reach.incarnation == process.incarnation
            {
                noteFrame(reach.frame, of: process)
            }
        }
        offered = [:]
        let acceptances = known.acceptances
        known.followAll()
        announce(acceptances)
        sendToAll()
    }

    // MARK: Messages

    /// Returns a peer's node ID, data directory ID and start counter, as announced on its newest connection.
    package func process(on peer: NodeID) -> PeerIdentity? {
        guard let store = shard.peers[peer]?.store, let incarnation = shard.peers[peer]?.process else { return nil }
        return PeerIdentity(node: peer, store: store, incarnation: incarnation)
    }

    /// Whether a peer is connected, and has passed the check for rolled-back or diverged data or needs no such check.
    func hasAdmitted(_ peer: NodeID) -> Bool {
        shard.peers[peer].map { $0.isLinked && !$0.isDistrusted && $0.historyCheck.admitsMessages } ?? false
    }

    /// Sends a newly connected peer the list of past node starts, to detect rolled-back disks. A peer on an older
    /// release cannot compare such lists, and is checked only in the connection handshake.
    func peerLinkUp(_ peer: NodeID) {
        guard shard.linkedPeer(peer, knows: .storeHistories), !shard.planted(.mergesHistories) else {
            return verifyCopy(by: peer)
        }
        shard.peers[peer]?.historyCheck = .awaited
        shared[peer] = nil
        links[peer] = LinkAcceptances()
        send(to: peer)
    }

    func peerLinkDown(_ peer: NodeID) {
        shard.peers[peer]?.historyCheck = .unchecked
        shared[peer] = nil
        offered[peer] = nil
        // The disconnected peer may restart from a backup. Tell all nodes now how far its log went, so they can notice.
        nextMessage = shard.now
    }

    /// Tells a candidate how far this node has synced its log, before sending it a vote. If this node's disk is later
    /// rolled back and forgets the vote, the candidate can detect that.
    func send(beforeVoteTo peer: NodeID) {
        guard shard.isMain else { return needs.voters.contains(peer) ? () : needs.voters.append(peer) }
        guard shard.peers[peer]?.historyCheck == .compatible, shard.peers[peer]?.reportedFrame != ownFrame else {
            return
        }
        send(to: peer)
    }

    private var ownFrame: UInt64 { known[shard.store].last?.frame ?? 0 }

    private func sendToAll() {
        nextMessage = .distantFuture
        for peer in shard.peerNodes where shard.peers[peer]?.historyCheck != .unchecked { send(to: peer) }
    }

    /// Sends accepted starts that were just followed as pending once more. A connected peer that first saw one as
    /// followed would keep the starts before it, and so diverge from this node.
    private func announce(_ acceptances: [StoreID: Incarnation]) {
        guard !acceptances.isEmpty else { return }
        let followed = known
        known = followed.markingPending(acceptances)
        for peer in shard.peerNodes where [.awaited, .compatible].contains(shard.peers[peer]?.historyCheck) {
            send(to: peer)
        }
        known = followed
        nextMessage = shard.now
    }

    /// Returns what to send to a peer. Lists are compared directory by directory, so a peer that has merged one list
    /// needs only the directories that have changed since. The sender's own directory carries its pending start.
    private func takeNews(for peer: NodeID) -> StartHistories {
        guard shard.peers[peer]?.featureLevel ?? .first >= ClusterFeature.largeClusters.level else {
            return known.limited(to: StartHistories.smallStoreLimit + 1, keeping: storesInUse)
        }
        guard shard.peers.areMany, shard.peers[peer]?.historyCheck == .compatible, let base = shared[peer],
            base.storeCount <= 2 * StartHistories.storeLimit, let receiver = process(on: peer)
        else {
            shared[peer] = nil
            return known
        }
        var heard: [StoreID: Incarnation] = [:]
        for node in shard.balancer.nodesAlsoReached(by: peer) {
            if let other = process(on: node) { heard[other.store] = other.incarnation }
        }
        let news = known.changes(since: base, including: [shard.store, receiver.store], heard: heard)
        shared[peer]?.overwrite(with: news)
        return news
    }

    private func send(to peer: NodeID) {
        var message = StartHistoryMessage(takeNews(for: peer))
        message.isUnverified = verifiers != nil
        message.roster = roster(for: peer)
        message.suspectsReceiver = process(on: peer).map(shard.rollbacks.suspects) ?? false
        if shard.peers[peer]?.historyCheck == .diverged {
            message.replacesReceiver = shard.rollbacks.canReplace(peer)
            nextMessage = min(nextMessage, shard.now + Self.messageInterval)
        }
        shard.peers[peer]?.reportedFrame = ownFrame
        links[peer]?.noteSent(known)
        shard.peers.outboxes[peer]?.outbox.append(.storeHistories, group: .topology, sizeHint: 1_024) {
            message.encode(into: &$0)
        }
    }

    func runTimers() {
        if witnesses.nextReview <= shard.now {
            witnesses.review(now: shard.now)
            finishVerification()
        }
        if nextMessage <= shard.now { sendToAll() }
    }

    /// Compares a peer's list of past node starts with this node's, and refuses the peer if the lists conflict.
    func receive(histories content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let message = try StartHistoryMessage(decoding: content)
        guard let process = process(on: peer), shard.peers[peer]?.historyCheck != .unchecked else { return }
        let acceptances = ([known, message.histories] + offered.values)
            .reduce(into: [:]) { $0.merge($1.acceptances, uniquingKeysWith: max) }
        let own = known.dropping(before: acceptances)
        let theirs = message.histories.dropping(before: acceptances).dropping(before: links[peer]?.sent ?? [:])
        let areCompatible = own.followed.merged(with: theirs.followed) != nil
        guard shard.peers[peer]?.historyCheck != .diverged, areCompatible else {
            if shard.peers[peer]?.historyCheck != .diverged { links[peer]?.noteDivergence(between: own, and: theirs) }
            if areCompatible, links[peer]?.hasCaughtUp(theirs) ?? false {
                return shard.output.events.append(.historiesAgree(with: peer))
            }
            return diverge(from: peer, isReplaced: message.replacesReceiver)
        }
        let merged = message.suspectsReceiver ? nil : own.merged(with: theirs.followed)
        if merged == nil { isContradicted = true }
        if shard.rollbacks.suspects(process) || own.followed.merged(with: theirs) == nil {
            return refuseRollback(of: peer)
        }
        guard let merged else { return }
        shard.peers[peer]?.historyCheck = .compatible
        offered[peer] = theirs.hasPending && !message.isUnverified ? theirs.unsettled : nil
        if shard.peers.areMany { shared[peer, default: StartHistories()].overwrite(with: message.histories) }
        noteLength(of: message.histories)
        adopt(bounded(merged), acceptances: acceptances)
        if verifiers != nil && (message.isUnverified || shard.clusterStore(of: peer) != process.store) {
            witnesses.forgetful.insert(peer)
        }
        verifyCopy(by: peer, naming: message.roster)
    }

    private func adopt(_ merged: StartHistories, acceptances: [StoreID: Incarnation]) {
        let previous = known
        known = merged
        announce(acceptances.filter { merged.isFollowed($1, on: $0) && !previous.isFollowed($1, on: $0) })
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
        guard !offered.isEmpty else { return }
        needsRecord = true
        nextRecord = shard.now
        let followed = merged.followed
        for (peer, offer) in offered.sorted(by: { $0.key < $1.key })
        where followed.dropping(before: offer.acceptances).merged(with: offer) == nil {
            refuseRollback(of: peer)
        }
    }

    /// Refuses a peer that restarted on rolled-back data and has not taken part in replication since. The next
    /// connection handshake tells the peer whether to discard its data or stop voting.
    private func refuseRollback(of peer: NodeID) {
        // The peer must learn of its rollback before it is disconnected, or it could continue with other nodes.
        send(to: peer)
        offered[peer] = nil
        shard.distrust(peer)
        shard.rollbacks.lostAcknowledged(peer)
    }

    /// Handles a peer whose logs diverged from this node's after a backup was restored. Replication between them stops.
    /// They exchange only their lists of past starts, until the side with a majority tells the other to start empty.
    private func diverge(from peer: NodeID, isReplaced: Bool) {
        if shard.peers[peer]?.historyCheck != .diverged {
            shard.peerLinkDown(peer, now: shard.now)
            shard.peers[peer]?.historyCheck = .diverged
            shard.output.events.append(.historiesDiverged(from: peer))
            send(to: peer)
        }
        if isReplaced && !shard.rollbacks.hasMetadataMajority(without: peer) {
            shard.output.events.append(.historyAbandoned(for: peer))
        }
    }
}
