import LogStore
package import PeerLink
package import Primitives
import Raft
import Topology

/// What a node knows about the histories of the cluster's data directories, and what follows for its own.
struct HistoryWatch {
    /// The followed starts of all directories, and this directory's pending ones.
    var known = StoreHistories()
    /// What linked peers have sent, where that includes pending starts. They are followed with the next entry.
    var offered: [NodeID: StoreHistories] = [:]
    /// Processes that the handshake found suspicious and let in for the comparison.
    var suspects: Set<PeerIdentity> = []
    /// The metadata's note already contains histories, so all nodes can read that format.
    var isRecorded = false
    /// `known` has changed since it was written, or a start is pending.
    var needsRecord = true
    var nextRecord = Instant.zero
    var nextMessage = Instant.distantFuture
    /// While this directory is an unverified copy: the nodes that have accepted it so far.
    var verifiers: Set<NodeID>?
    /// A peer knows that this directory was rolled back.
    var isContradicted = false

    /// This node takes part in no group that has other members.
    var isIsolated: Bool { verifiers != nil || isContradicted }
}

// Keeps two histories from merging after a data directory was restored; see the page "Lost disks".
extension Shard {
    /// Peers are told of new frames at this interval.
    private static let messageInterval = Interval.seconds(1)
    /// New frames are written at most at this interval, and only together with entries.
    private static let recordInterval = Interval.milliseconds(100)

    // MARK: This node's start

    /// Loads the histories. To be called before anything can write the metadata's note.
    func restoreHistories(_ recovered: RecoveredStore) {
        let note = recovered.groups.first { $0.group == .topology }?.configuration
        if let known = note.flatMap({ try? ReplicaNote(decoding: $0) })?.histories {
            (stores.histories.known, stores.histories.isRecorded) = (known, true)
        }
        let found = StoreMark(incarnation: recovered.previousIncarnation, frame: recovered.lastFrame)
        let nonce = UInt32(truncatingIfNeeded: random.next())
        stores.histories.known.add(StoreStart(incarnation: incarnation, nonce: nonce, found: found), on: store)
    }

    /// An operator has accepted this directory as an older copy: nothing that it knew of the past counts.
    func acceptOwnStart() {
        guard var start = stores.histories.known[store].last else { return }
        start.isAccepted = true
        stores.histories.known = StoreHistories()
        stores.histories.known.add(start, on: store)
        writeHistories()
    }

    /// The directory is a file-level copy, which may be out of date. The node takes no part until all others have
    /// accepted it; `ShardEvent.copyVerified` reports that.
    package func startsOnUnverifiedCopy() {
        stores.histories.verifiers = []
        verifyCopy(by: node)
    }

    /// Whether this node's directory is a copy that is not known to be up to date.
    package var isOnUnverifiedCopy: Bool { stores.histories.verifiers != nil }

    /// The nodes that have yet to accept this node's copied directory.
    package var missingVerifiers: [NodeID] {
        guard let verifiers = stores.histories.verifiers, let metadata = replicas[.topology] else { return [] }
        return metadata.peers.filter { !verifiers.contains($0) }
    }

    private func verifyCopy(by peer: NodeID) {
        guard stores.histories.verifiers != nil else { return }
        stores.histories.verifiers?.insert(peer)
        guard missingVerifiers.isEmpty, !stores.histories.isContradicted else { return }
        stores.histories.verifiers = nil
        stores.histories.needsRecord = true
        output.events.append(.copyVerified)
        sendHistories()
        for replica in allReplicas where replica.knownLeader == nil { scheduleFirstCampaign(replica) }
    }

    /// This node's log is durable up to a frame.
    package func noteDurable(frame: UInt64) { noteFrame(frame, of: identity) }

    func noteFrame(_ frame: UInt64, of process: PeerIdentity) {
        guard stores.histories.known.note(frame: frame, of: process) else { return }
        stores.histories.needsRecord = true
        stores.histories.nextMessage = min(stores.histories.nextMessage, now + Shard.messageInterval)
    }

    // MARK: Recording

    /// The histories for the metadata's note; nil while an older release might have to read the note.
    var historiesToRecord: StoreHistories? {
        stores.histories.isRecorded || topology.isEnabled(.storeHistories) ? stores.histories.known : nil
    }

    func writeHistories() {
        guard historiesToRecord != nil, let metadata = replicas[.topology] else { return }
        writeNote(metadata)
    }

    /// Called before entries of a shared group are written. The log keeps its order, so it never holds an entry without
    /// the starts that the entry may depend on.
    ///
    /// - Parameter isNewTerm: the entry depends on votes, whose frames must be recorded at once.
    func recordHistories(isNewTerm: Bool) {
        guard isNewTerm || now >= stores.histories.nextRecord, !stores.histories.isIsolated else { return }
        let hasPending = stores.histories.known.hasPending || !stores.histories.offered.isEmpty
        if hasPending { followPendingStarts() }
        stores.histories.needsRecord = false
        stores.histories.nextRecord = now + Shard.recordInterval
        writeHistories()
    }

    private func followPendingStarts() {
        for (peer, offered) in stores.histories.offered.sorted(by: { $0.key < $1.key }) {
            let acceptances = offered.acceptances
            guard let merged = stores.histories.known.dropping(before: acceptances).merged(with: offered) else {
                continue
            }
            stores.histories.known = merged
            if let process = process(on: peer), let reach = stores.memory.reach(of: process.store),
                reach.incarnation == process.incarnation
            {
                noteFrame(reach.frame, of: process)
            }
        }
        stores.histories.offered = [:]
        stores.histories.known.followAll()
        sendHistories()
    }

    // MARK: Messages

    /// The process at the other end of the newest link to a peer.
    package func process(on peer: NodeID) -> PeerIdentity? {
        guard let store = peers[peer]?.store, let incarnation = peers[peer]?.process else { return nil }
        return PeerIdentity(node: peer, store: store, incarnation: incarnation)
    }

    /// Whether a process was let in only to compare histories.
    package func suspects(_ process: PeerIdentity) -> Bool { stores.histories.suspects.contains(process) }

    /// Whether a peer's link has passed the comparison, or needs none.
    func hasAdmitted(_ peer: NodeID) -> Bool {
        peers[peer].map { $0.isLinked && !$0.isOverruled && $0.history.admitsMessages } ?? false
    }

    /// Starts the comparison on a new link. A peer of an older release has only the handshake's check.
    func beginHistoryExchange(with peer: NodeID) {
        guard linkedPeer(peer, knows: .storeHistories), !planted(.mergesHistories) else { return verifyCopy(by: peer) }
        peers[peer]?.history = .awaited
        sendHistory(to: peer)
    }

    func endHistoryExchange(with peer: NodeID) {
        peers[peer]?.history = .unchecked
        stores.histories.offered[peer] = nil
        // The peer's process may have ended. All nodes should know its last frame before another process takes over.
        stores.histories.nextMessage = now
    }

    /// A vote is preceded by the frame that holds it, so that the winner can later prove that it was given.
    func sendHistory(beforeVoteTo peer: NodeID) {
        guard peers[peer]?.history == .compatible, peers[peer]?.toldFrame != ownFrame else { return }
        sendHistory(to: peer)
    }

    private var ownFrame: UInt64 { stores.histories.known[store].last?.frame ?? 0 }

    private func sendHistories() {
        stores.histories.nextMessage = .distantFuture
        for peer in peerNodes where peers[peer]?.history != .unchecked { sendHistory(to: peer) }
    }

    private func sendHistory(to peer: NodeID) {
        var message = HistoryMessage(stores.histories.known)
        message.isUnverified = stores.histories.verifiers != nil
        message.suspectsReceiver = process(on: peer).map(suspects) ?? false
        if peers[peer]?.history == .diverged {
            message.replacesReceiver = canReplace(peer)
            stores.histories.nextMessage = min(stores.histories.nextMessage, now + Shard.messageInterval)
        }
        peers[peer]?.toldFrame = ownFrame
        peers.outboxes[peer]?.outbox.append(.storeHistories, group: .topology, sizeHint: 1_024) {
            message.encode(into: &$0)
        }
    }

    func runHistories() {
        if stores.histories.nextMessage <= now { sendHistories() }
    }

    func received(histories content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let message = try HistoryMessage(decoding: content)
        guard let process = process(on: peer), peers[peer]?.history != .unchecked else { return }
        let acceptances = ([stores.histories.known, message.histories] + stores.histories.offered.values)
            .reduce(into: [:]) { $0.merge($1.acceptances, uniquingKeysWith: max) }
        let own = stores.histories.known.dropping(before: acceptances)
        let theirs = message.histories.dropping(before: acceptances)
        guard peers[peer]?.history != .diverged, own.followed.merged(with: theirs.followed) != nil else {
            return diverge(from: peer, isReplaced: message.replacesReceiver)
        }
        let merged = message.suspectsReceiver ? nil : own.merged(with: theirs.followed)
        if merged == nil { stores.histories.isContradicted = true }
        if suspects(process) || own.followed.merged(with: theirs) == nil {
            return refuseRollback(of: peer)
        }
        guard let merged else { return }
        peers[peer]?.history = .compatible
        stores.histories.offered[peer] = theirs.hasPending && !message.isUnverified ? theirs : nil
        adopt(merged)
        verifyCopy(by: peer)
    }

    private func adopt(_ merged: StoreHistories) {
        let known = stores.histories.known
        stores.histories.known = merged
        if merged != known {
            stores.histories.needsRecord = true
            stores.histories.nextMessage = min(stores.histories.nextMessage, now + Shard.messageInterval)
        }
        // New starts are passed on and written without delay; only frames can wait.
        if !merged.hasSameStarts(as: known) { (stores.histories.nextMessage, stores.histories.nextRecord) = (now, now) }
        if !stores.histories.offered.isEmpty {
            (stores.histories.needsRecord, stores.histories.nextRecord) = (true, now)
        }
        for (peer, offered) in stores.histories.offered.sorted(by: { $0.key < $1.key })
        where merged.followed.dropping(before: offered.acceptances).merged(with: offered) == nil {
            refuseRollback(of: peer)
        }
    }

    /// A peer's directory was rolled back, and nobody has built on that yet. The next handshake tells it what to do.
    private func refuseRollback(of peer: NodeID) {
        // The peer must learn the reason before the link is reset, or it could go on with other nodes.
        sendHistory(to: peer)
        stores.histories.offered[peer] = nil
        peers[peer]?.isOverruled = true
        for replica in allReplicas where replica.isLeader { replica.raft.peerRestarted(peer) }
        forgotAcknowledged(peer)
    }

    /// This node and a peer have appended entries on different branches. They exchange only histories from now on,
    /// until the side with a majority tells the other one to set its data aside.
    private func diverge(from peer: NodeID, isReplaced: Bool) {
        if peers[peer]?.history != .diverged {
            linkDown(peer, now: now)
            peers[peer]?.history = .diverged
            output.events.append(.historiesDiverged(from: peer))
            sendHistory(to: peer)
        }
        if isReplaced && !hasMetadataMajority(without: peer) { output.events.append(.historyAbandoned(for: peer)) }
    }

    /// Why this node cannot serve for a reason of its directory's history; nil if there is none.
    package var historyObstacle: ServiceObstacle? {
        if isHeldBack || stores.histories.isContradicted { return .olderCopy }
        if stores.histories.verifiers != nil { return .unverifiedCopy(missingVerifiers) }
        let diverged = peerNodes.filter { peers[$0]?.history == .diverged }
        return diverged.isEmpty || hasMetadataMajority(without: diverged[0]) ? nil : .diverged(diverged)
    }
}
