import LogStore
package import PeerLink
package import Primitives
import Topology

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

/// Compares start histories, the recent node starts on each data directory, on every peer link. This keeps logs that
/// diverged after a restore from merging; see the page "Lost disks".
///
/// Only the main shard holds the histories. A worker shard requests writes and messages through `StartHistoryNeeds`.
package final class StartHistoryExchange {
    /// The interval at which changes of the nodes' durable log positions are sent to peers.
    private static let messageInterval = Interval.seconds(1)
    /// The minimum interval between writes of the nodes' durable log positions, which only accompany entries.
    private static let recordInterval = Interval.milliseconds(100)

    private unowned let shard: any StartHistoryExchangeHost
    /// The starts of all nodes that log entries may depend on, and this node's own newer starts.
    private var known = StartHistories()
    /// Peers' start histories with starts that no entry depends on yet. They are merged before the next entry.
    private var offered: [NodeID: StartHistories] = [:]
    /// Processes that appeared rolled back in the handshake, and may connect only to compare start histories.
    private var suspectedProcesses: Set<PeerIdentity> = []
    /// Whether start histories were found on disk, which implies that all nodes can read that format.
    private(set) var isRecorded = false
    /// Whether the start histories have changed since they were written, or have a start that no entry depends on yet.
    private(set) var needsRecord = true
    private var nextRecord = Instant.zero
    private var nextMessage = Instant.distantFuture
    /// The nodes that have confirmed that this copied data directory is up to date; nil if it needs no verification.
    private var verifiers: Set<NodeID>?
    /// Whether a peer knows that this data directory was rolled back.
    private var isContradicted = false
    private var hasNewStarts = false
    private var needs = StartHistoryNeeds()

    init(_ shard: any StartHistoryExchangeHost) { self.shard = shard }

    var nextDeadline: Instant { nextMessage }
    /// Whether this node must stay out of all replicated groups, because its data directory may be outdated.
    var isIsolated: Bool { verifiers != nil || isContradicted || shard.mainState.isIsolated }
    /// Whether new node starts must be written before the next entry, regardless of the minimum write interval.
    var hasUnrecordedStarts: Bool { needsRecord && (hasNewStarts || known.hasPending || !offered.isEmpty) }

    /// Why a rolled-back, copied or diverged data directory keeps this node from serving; nil if none does.
    package var obstacle: ServiceObstacle? {
        if shard.rollbacks.isVotingSuspended || isContradicted { return .olderCopy }
        if verifiers != nil { return .unverifiedCopy(missingVerifiers) }
        let diverged = shard.peerNodes.filter { shard.peers[$0]?.historyCheck == .diverged }
        return diverged.isEmpty || shard.rollbacks.hasMetadataMajority(without: diverged[0]) ? nil : .diverged(diverged)
    }

    // MARK: This node's start

    /// Loads the start histories. Must be called before the metadata group's `ReplicaMetadata` can be overwritten.
    func restore(_ recovered: RecoveredStore) {
        let storedMetadata = recovered.groups.first { $0.group == .topology }?.configuration
        if let recorded = storedMetadata.flatMap({ try? ReplicaMetadata(decoding: $0) })?.histories {
            known = recorded
            isRecorded = true
        }
        let found = StoreMark(incarnation: recovered.previousIncarnation, frame: recovered.lastFrame)
        let nonce = UInt32(truncatingIfNeeded: shard.random.next())
        known.add(StoreStart(incarnation: shard.incarnation, nonce: nonce, found: found), on: shard.store)
    }

    /// Forgets all earlier starts, because an operator has accepted this data directory as an older copy.
    func acceptOwnStart() {
        guard var start = known[shard.store].last else { return }
        start.isAccepted = true
        known = StartHistories()
        known.add(start, on: shard.store)
        write()
    }

    /// Isolates the node, whose data directory is a file-level copy that may be out of date, until all others have
    /// accepted it. `ShardEvent.copyVerified` reports that.
    package func startsOnUnverifiedCopy() {
        verifiers = []
        verifyCopy(by: shard.node)
    }

    package var isOnUnverifiedCopy: Bool { verifiers != nil }

    /// The nodes that have yet to accept this node's copied data directory.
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

    // MARK: Durable log positions

    /// Records that this node's log is durable up to `frame`.
    package func noteDurable(frame: UInt64) { noteFrame(frame, of: shard.identity) }

    func noteFrame(_ frame: UInt64, of process: PeerIdentity) {
        guard known.raise(frame: frame, of: process) else { return }
        needsRecord = true
        nextMessage = min(nextMessage, shard.now + Self.messageInterval)
    }

    /// Merges the log positions saved before this node restarted, which may be newer than the stored start histories.
    func remember(_ frames: [StoreID: ProcessFrame]) {
        for (store, last) in frames { _ = known.raise(frame: last.frame, of: last.incarnation, on: store) }
    }

    // MARK: Suspected rollbacks

    /// Marks a process as possibly rolled back, so that it may connect only to compare start histories.
    func suspect(_ process: PeerIdentity) {
        suspectedProcesses = suspectedProcesses.filter { $0.node != process.node }.union([process])
    }

    func clearSuspicion(of store: StoreID) { suspectedProcesses = suspectedProcesses.filter { $0.store != store } }

    func hasSuspect(on store: StoreID) -> Bool { suspectedProcesses.contains { $0.store == store } }

    package func suspects(_ process: PeerIdentity) -> Bool { suspectedProcesses.contains(process) }

    // MARK: Recording

    /// The start histories to store on disk; nil while an older release might have to read the record.
    var recordable: StartHistories? {
        isRecorded || shard.topology.isEnabled(.storeHistories) ? known : nil
    }

    func write() {
        guard recordable != nil, let metadata = shard.replicas[.topology] else { return }
        shard.writeReplicaMetadata(metadata)
    }

    /// Writes the start histories ahead of a replicated group's entries, so that the log never holds an entry without
    /// the node starts that it may depend on.
    /// - Parameter isNewTerm: the entry depends on votes, so the voters' log positions must be written at once.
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

    /// On a worker shard, returns how the start histories must be written or sent before the tick's output, if at all.
    func takeNeeds() -> StartHistoryNeeds? {
        defer { needs = StartHistoryNeeds() }
        return needs == StartHistoryNeeds() ? nil : needs
    }

    /// Writes and sends the start histories for a worker shard.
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

    /// Returns the process at the other end of the newest peer link to a node.
    package func process(on peer: NodeID) -> PeerIdentity? {
        guard let store = shard.peers[peer]?.store, let incarnation = shard.peers[peer]?.process else { return nil }
        return PeerIdentity(node: peer, store: store, incarnation: incarnation)
    }

    /// Whether a peer is connected and has passed the comparison of start histories, or needs none.
    func hasAdmitted(_ peer: NodeID) -> Bool {
        shard.peers[peer].map { $0.isLinked && !$0.isDistrusted && $0.historyCheck.admitsMessages } ?? false
    }

    /// Begins to compare start histories on a new peer link. An older release gets only the handshake's rollback check.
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
        // The peer's process may have ended. All nodes should learn its last log position before it restarts.
        nextMessage = shard.now
    }

    /// Sends this node's durable log position ahead of a vote, so the winner can detect a rollback that loses the vote.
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

    /// Compares a peer's start histories with the local ones, and admits or refuses the peer accordingly.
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
        // New node starts are sent to peers and written without delay. Only changes of log positions can wait.
        if !merged.hasSameStarts(as: previous) {
            nextMessage = shard.now
            nextRecord = shard.now
            hasNewStarts = true
        }
        if !offered.isEmpty {
            needsRecord = true
            nextRecord = shard.now
        }
        for (peer, offer) in offered.sorted(by: { $0.key < $1.key })
        where merged.followed.dropping(before: offer.acceptances).merged(with: offer) == nil {
            refuseRollback(of: peer)
        }
    }

    /// Refuses a peer whose data directory was rolled back before any entry depended on its new process. The next
    /// handshake tells the peer whether to discard its data or stop voting.
    private func refuseRollback(of peer: NodeID) {
        // The peer must learn of its rollback before it is disconnected, or it could continue with other nodes.
        send(to: peer)
        offered[peer] = nil
        shard.distrust(peer)
        shard.rollbacks.lostAcknowledged(peer)
    }

    /// Handles a peer whose logs diverged from this node's after a restore. The two exchange only start histories from
    /// now on, until the side with a majority tells the other one to set its data aside.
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
