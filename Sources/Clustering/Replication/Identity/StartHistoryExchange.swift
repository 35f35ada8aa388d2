import LogStore
package import PeerLink
package import Primitives
import Topology

/// What `StartHistoryExchange` needs of its shard.
protocol StartHistoryExchangeHost: ShardContext {
    var identity: PeerIdentity { get }
    var incarnation: Incarnation { get }
    var store: StoreID { get }
    var random: SeededRandom { get set }
    var planted: BugSwitch<ShardBug> { get }
    var rollbacks: RollbackDetector { get }
    var campaigns: CampaignScheduler { get }
    var mainState: MainShardState { get }

    func linkedPeer(_ peer: NodeID, knows feature: ClusterFeature) -> Bool
    func peerLinkDown(_ node: NodeID, now: Instant)
    func distrust(_ node: NodeID)
    func writeReplicaMetadata(_ replica: Replica)
}

/// Compares the histories of the data directories on every link, so that two branches of a restored directory never
/// merge. See the page "Lost disks".
///
/// Only the main shard holds the histories. A worker requests history writes and messages through `StartHistoryNeeds`.
package final class StartHistoryExchange {
    /// The interval at which new frame numbers are sent to peers.
    private static let messageInterval = Interval.seconds(1)
    /// The minimum interval between writes of new frame numbers. They are written only together with entries.
    private static let recordInterval = Interval.milliseconds(100)

    private unowned let shard: any StartHistoryExchangeHost
    /// The followed starts of all directories, and this directory's pending ones; see `StoreStart.isFollowed`.
    private var known = StartHistories()
    /// The histories of linked peers that include pending starts. The next entry marks those starts as followed.
    private var offered: [NodeID: StartHistories] = [:]
    /// Processes that the handshake found suspicious and admitted only for the comparison.
    private var suspectedProcesses: Set<PeerIdentity> = []
    /// The metadata group's replica note already contains histories, so all nodes can read that format.
    private(set) var isRecorded = false
    /// `known` has changed since it was written, or a start is pending.
    private(set) var needsRecord = true
    private var nextRecord = Instant.zero
    private var nextMessage = Instant.distantFuture
    /// While this directory is an unverified copy: the nodes that have accepted it so far.
    private var verifiers: Set<NodeID>?
    /// A peer knows that this directory was rolled back.
    private var isContradicted = false
    private var hasNewStarts = false
    private var needs = StartHistoryNeeds()

    init(_ shard: any StartHistoryExchangeHost) { self.shard = shard }

    var nextDeadline: Instant { nextMessage }
    /// Whether this node must stay out of every group that has other members.
    var isIsolated: Bool { verifiers != nil || isContradicted || shard.mainState.isIsolated }
    /// Whether the next entry has to wait for a record of the histories, however recent the last one is.
    var hasUnrecordedStarts: Bool { needsRecord && (hasNewStarts || known.hasPending || !offered.isEmpty) }

    /// Why the history of this node's directory keeps it from serving; nil if it does not.
    package var obstacle: ServiceObstacle? {
        if shard.rollbacks.isVotingSuspended || isContradicted { return .olderCopy }
        if verifiers != nil { return .unverifiedCopy(missingVerifiers) }
        let diverged = shard.peerNodes.filter { shard.peers[$0]?.historyCheck == .diverged }
        return diverged.isEmpty || shard.rollbacks.hasMetadataMajority(without: diverged[0]) ? nil : .diverged(diverged)
    }

    // MARK: This node's start

    /// Loads the histories. Must be called before anything can write the metadata group's replica note.
    func restore(_ recovered: RecoveredStore) {
        let storedMetadata = recovered.groups.first { $0.group == .topology }?.configuration
        if let recorded = storedMetadata.flatMap({ try? ReplicaMetadata(decoding: $0) })?.histories {
            (known, isRecorded) = (recorded, true)
        }
        let found = StoreMark(incarnation: recovered.previousIncarnation, frame: recovered.lastFrame)
        let nonce = UInt32(truncatingIfNeeded: shard.random.next())
        known.add(StoreStart(incarnation: shard.incarnation, nonce: nonce, found: found), on: shard.store)
    }

    /// Forgets all earlier starts, because an operator has accepted this directory as an older copy.
    func acceptOwnStart() {
        guard var start = known[shard.store].last else { return }
        start.isAccepted = true
        known = StartHistories()
        known.add(start, on: shard.store)
        write()
    }

    /// Isolates the node, whose directory is a file-level copy that may be out of date, until all others have accepted
    /// it. `ShardEvent.copyVerified` reports that.
    package func startsOnUnverifiedCopy() {
        verifiers = []
        verifyCopy(by: shard.node)
    }

    /// Whether this node's directory is a copy that is not known to be up to date.
    package var isOnUnverifiedCopy: Bool { verifiers != nil }

    /// The nodes that have yet to accept this node's copied directory.
    package var missingVerifiers: [NodeID] {
        guard let verifiers, let metadata = shard.replicas[.topology] else { return [] }
        return metadata.peers.filter { !verifiers.contains($0) }
    }

    private func verifyCopy(by peer: NodeID) {
        guard verifiers != nil else { return }
        verifiers?.insert(peer)
        guard missingVerifiers.isEmpty, !isContradicted else { return }
        verifiers = nil
        needsRecord = true
        shard.output.events.append(.copyVerified)
        sendToAll()
        for replica in shard.allReplicas where replica.knownLeader == nil { shard.campaigns.scheduleFirst(replica) }
    }

    // MARK: Frames

    /// Records that this node's log is durable up to `frame`.
    package func noteDurable(frame: UInt64) { noteFrame(frame, of: shard.identity) }

    /// Records that the log of `process` is durable up to `frame`.
    func noteFrame(_ frame: UInt64, of process: PeerIdentity) {
        guard known.raise(frame: frame, of: process) else { return }
        needsRecord = true
        nextMessage = min(nextMessage, shard.now + Self.messageInterval)
    }

    /// Merges the frame numbers saved before this node restarted. They may be newer than the recorded histories.
    func remember(_ frames: [StoreID: ProcessFrame]) {
        for (store, last) in frames { _ = known.raise(frame: last.frame, of: last.incarnation, on: store) }
    }

    // MARK: Suspects

    /// Admits a process only for the comparison of histories.
    func suspect(_ process: PeerIdentity) {
        suspectedProcesses = suspectedProcesses.filter { $0.node != process.node }.union([process])
    }

    func clearSuspicion(of store: StoreID) { suspectedProcesses = suspectedProcesses.filter { $0.store != store } }

    func hasSuspect(on store: StoreID) -> Bool { suspectedProcesses.contains { $0.store == store } }

    /// Whether a process was admitted only for the comparison of histories.
    package func suspects(_ process: PeerIdentity) -> Bool { suspectedProcesses.contains(process) }

    // MARK: Recording

    /// The histories for the metadata group's replica note; nil while an older release might have to read the note.
    var recordable: StartHistories? {
        isRecorded || shard.topology.isEnabled(.storeHistories) ? known : nil
    }

    /// Writes the metadata group's replica note with the current histories.
    func write() {
        guard recordable != nil, let metadata = shard.replicas[.topology] else { return }
        shard.writeReplicaMetadata(metadata)
    }

    /// Called before entries of a shared group are written. The log keeps its order, so it never holds an entry without
    /// the starts that the entry may depend on.
    ///
    /// - Parameter isNewTerm: the entry depends on votes, whose frames must be recorded at once.
    func recordBeforeEntries(isNewTerm: Bool) {
        guard shard.isMain else { return askForRecord(isNewTerm: isNewTerm) }
        guard isNewTerm || shard.now >= nextRecord, !isIsolated else { return }
        let hasPending = known.hasPending || !offered.isEmpty
        if hasPending { followPendingStarts() }
        (needsRecord, hasNewStarts) = (false, false)
        nextRecord = shard.now + Self.recordInterval
        write()
    }

    private func askForRecord(isNewTerm: Bool) {
        guard isNewTerm || shard.now >= nextRecord || shard.mainState.hasUnrecordedStarts else { return }
        nextRecord = shard.now + Self.recordInterval
        needs.hasEntries = true
        needs.isNewTerm = needs.isNewTerm || isNewTerm
    }

    /// On a worker, returns the history writes and messages that must precede the tick's output; nil if there are none.
    func takeNeeds() -> StartHistoryNeeds? {
        defer { needs = StartHistoryNeeds() }
        return needs == StartHistoryNeeds() ? nil : needs
    }

    /// Writes and sends the histories for a worker.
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
            known = merged
            if let process = process(on: peer), let reach = shard.rollbacks.highWaterMark(of: process.store),
                reach.incarnation == process.incarnation
            {
                noteFrame(reach.frame, of: process)
            }
        }
        offered = [:]
        known.followAll()
        sendToAll()
    }

    // MARK: Messages

    /// Returns the process at the other end of the newest link to a peer.
    package func process(on peer: NodeID) -> PeerIdentity? {
        guard let store = shard.peers[peer]?.store, let incarnation = shard.peers[peer]?.process else { return nil }
        return PeerIdentity(node: peer, store: store, incarnation: incarnation)
    }

    /// Whether a peer's link has passed the comparison, or needs none.
    func hasAdmitted(_ peer: NodeID) -> Bool {
        shard.peers[peer].map { $0.isLinked && !$0.isDistrusted && $0.historyCheck.admitsMessages } ?? false
    }

    /// Starts the comparison on a new link. A peer of an older release has only the handshake's check.
    func peerLinkUp(_ peer: NodeID) {
        guard shard.linkedPeer(peer, knows: .storeHistories), !shard.planted(.mergesHistories) else {
            return verifyCopy(by: peer)
        }
        shard.peers[peer]?.historyCheck = .awaited
        send(to: peer)
    }

    func peerLinkDown(_ peer: NodeID) {
        shard.peers[peer]?.historyCheck = .unchecked
        offered[peer] = nil
        // The peer's process may have ended. All nodes should know its last frame before another process takes over.
        nextMessage = shard.now
    }

    /// Sends the number of the frame that stores a vote before the vote itself, so the winner can detect its rollback.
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

    private func send(to peer: NodeID) {
        var message = StartHistoryMessage(known)
        message.isUnverified = verifiers != nil
        message.suspectsReceiver = process(on: peer).map(suspects) ?? false
        if shard.peers[peer]?.historyCheck == .diverged {
            message.replacesReceiver = shard.rollbacks.canReplace(peer)
            nextMessage = min(nextMessage, shard.now + Self.messageInterval)
        }
        shard.peers[peer]?.reportedFrame = ownFrame
        shard.peers.outboxes[peer]?.outbox.append(.storeHistories, group: .topology, sizeHint: 1_024) {
            message.encode(into: &$0)
        }
    }

    func runTimers() {
        if nextMessage <= shard.now { sendToAll() }
    }

    /// Compares a peer's histories with the local ones, and admits or refuses the peer accordingly.
    func receive(histories content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let message = try StartHistoryMessage(decoding: content)
        guard let process = process(on: peer), shard.peers[peer]?.historyCheck != .unchecked else { return }
        let acceptances = ([known, message.histories] + offered.values)
            .reduce(into: [:]) { $0.merge($1.acceptances, uniquingKeysWith: max) }
        let own = known.dropping(before: acceptances)
        let theirs = message.histories.dropping(before: acceptances)
        guard shard.peers[peer]?.historyCheck != .diverged, own.followed.merged(with: theirs.followed) != nil else {
            return diverge(from: peer, isReplaced: message.replacesReceiver)
        }
        let merged = message.suspectsReceiver ? nil : own.merged(with: theirs.followed)
        if merged == nil { isContradicted = true }
        if suspects(process) || own.followed.merged(with: theirs) == nil {
            return refuseRollback(of: peer)
        }
        guard let merged else { return }
        shard.peers[peer]?.historyCheck = .compatible
        offered[peer] = theirs.hasPending && !message.isUnverified ? theirs : nil
        adopt(merged)
        verifyCopy(by: peer)
    }

    private func adopt(_ merged: StartHistories) {
        let previous = known
        known = merged
        if merged != previous {
            needsRecord = true
            nextMessage = min(nextMessage, shard.now + Self.messageInterval)
        }
        // New starts are passed on and written without delay; only frames can wait.
        if !merged.hasSameStarts(as: previous) {
            (nextMessage, nextRecord, hasNewStarts) = (shard.now, shard.now, true)
        }
        if !offered.isEmpty {
            (needsRecord, nextRecord) = (true, shard.now)
        }
        for (peer, offer) in offered.sorted(by: { $0.key < $1.key })
        where merged.followed.dropping(before: offer.acceptances).merged(with: offer) == nil {
            refuseRollback(of: peer)
        }
    }

    /// Refuses a peer whose directory was rolled back, when no entry depends on its new start yet. The peer receives
    /// its `StoreVerdict` in the next handshake.
    private func refuseRollback(of peer: NodeID) {
        // The peer must learn the reason before the link is reset, or it could go on with other nodes.
        send(to: peer)
        offered[peer] = nil
        shard.distrust(peer)
        shard.rollbacks.lostAcknowledged(peer)
    }

    /// This node and a peer have appended entries on different branches. They exchange only histories from now on,
    /// until the side with a majority tells the other one to set its data aside.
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
