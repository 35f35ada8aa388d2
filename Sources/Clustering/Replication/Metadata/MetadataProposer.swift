import Primitives
import Raft
import Topology

/// Sends this node's metadata commands to the metadata's leader until they are applied or expire.
final class MetadataProposer {
    private static let longestDeferral = Interval.milliseconds(2)

    private unowned let shard: ShardContext
    private var requests = TopologyRequests()
    /// The requests that are sent with the next one, or at `deferredUntil`.
    private var deferred: [Bytes] = []
    private var deferredUntil = Instant.distantFuture
    /// The highest feature level that this node has proposed as the metadata leader in `proposalTerm`.
    private var proposedLevel = FeatureLevel.floor
    private var proposalTerm = Term.zero
    private var zoneDeadline: Instant?

    init(_ shard: ShardContext) { self.shard = shard }

    var nextDeadline: Instant { min(requests.nextDeadline, deferredUntil) }

    /// - Parameter mayDefer: whether the command may wait a moment to share the entry, and the sync, of the next one.
    @discardableResult func propose(_ command: TopologyCommand, mayDefer: Bool = false) -> TopologyRequestID {
        // Only the main shard numbers requests, or deduplication would drop some.
        guard shard.isMain else {
            shard.requests.append(.propose(command, mayDefer: mayDefer))
            return .none
        }
        let (id, encoded, isDue) = requests.add(
            command, node: shard.node, incarnation: shard.incarnation,
            deadline: shard.now + shard.configuration.topologyTimeout)
        // Fail a malformed request at once: no leader would accept it, and it would hold up later ones.
        if encoded.withUnsafeBytes({ (try? TopologyRequest.validate($0)) == nil }) {
            requests.applied(id.counter)
            shard.output.topologyExpired.append(id.counter)
        } else if isDue && mayDefer {
            deferred.append(encoded)
            deferredUntil = min(deferredUntil, shard.now + Self.longestDeferral)
        } else if isDue {
            forward([encoded])
        }
        return id
    }

    func requestApplied(_ counter: UInt64) { requests.applied(counter) }

    /// Answers the pending requests that a metadata snapshot has already applied, and resends the others.
    func metadataReplaced(by newer: Topology) {
        let appliedRequests = requests.takeApplied(in: newer)
        for (request, outcome) in zip(appliedRequests, newer.answers(to: appliedRequests.map(\.command))) {
            shard.output.topologyApplied.append(TopologyApplied(request: request.id, outcome: outcome, changes: []))
        }
        resend()
        forwardDue()
    }

    func leaderChanged(_ leader: NodeID?) { if leader != nil { resend() } }

    func peerLinkUp(_ peer: NodeID) { if shard.topologyLeader == peer { resend() } }

    /// Sends the requests that were held back below the floor.
    func reachedFloor() { if shard.topologyLeader != shard.node { resend() } }

    private func resend() {
        deferred = []
        if !requests.isEmpty { forward(requests.encoded) }
    }

    /// No request may be applied below the floor. This node's log has the raise ahead of it, but another's may not.
    private func forward(_ newCommands: [Bytes]) {
        let commands = deferred + newCommands
        (deferred, deferredUntil) = ([], .distantFuture)
        guard let replica = shard.replicas[.topology], let leader = replica.knownLeader else { return }
        if leader == shard.node {
            for request in commands {
                shard.submit(Proposal(headers: request, bodies: Bytes(), commandCount: 1), to: replica)
            }
        } else if shard.topology.hasReachedFloor {
            // Send each request as a separate message, because together they may not fit into an entry.
            for request in commands {
                shard.peers.send(
                    .topologyCommands, group: .topology, to: leader, sizeHint: request.count
                ) {
                    $0.write(request)
                }
            }
        }
    }

    /// Sends the requests that were held back behind older ones, and this node's zone if the metadata lacks it.
    func forwardDue() {
        let due = requests.takeDue()
        if !due.isEmpty { forward(due) }
        guard shard.isZonePending, zoneDeadline.map({ $0 <= shard.now }) ?? true else { return }
        zoneDeadline = shard.now + shard.configuration.topologyTimeout
        propose(.setZone(shard.node, shard.configuration.zone))
    }

    /// On the leader, proposes the commands that another node has forwarded.
    func receive(topologyCommands content: Bytes, from node: NodeID) throws(DecodingFailure) {
        let count = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            try TopologyRequest.validate(buffer)
        }
        guard let replica = shard.replicas[.topology], count > 0 else { return }
        shard.submit(Proposal(headers: content, bodies: Bytes(), commandCount: count), to: replica)
    }

    /// Returns whether the deadline of a request has passed.
    func expireRequests() -> Bool {
        if deferredUntil <= shard.now { forward([]) }
        guard requests.nextDeadline <= shard.now else { return false }
        while let counter = requests.popExpired(now: shard.now) { shard.output.topologyExpired.append(counter) }
        forwardDue()
        return true
    }

    /// On the leader, raises the feature level to the highest that all nodes support. A node that is down may return
    /// with any release that the handshake admits, so it counts as being at the floor.
    func raiseFeatureLevelIfPossible() {
        var level = shard.configuration.featureLevel
        guard shard.topology.featureLevel < level, let replica = shard.replicas[.topology], replica.isServing else {
            return
        }
        for member in shard.clusterMembers where member != shard.node {
            let peer = shard.peers[member]
            level = min(level, peer?.isLinked == true ? peer?.featureLevel ?? .floor : .floor)
        }
        let term = replica.raft.term
        guard level > shard.topology.featureLevel, proposalTerm < term || proposedLevel < level else { return }
        (proposedLevel, proposalTerm) = (level, term)
        // It needs no request ID, because it is idempotent and the next leader proposes it again.
        var writer = ByteWriter()
        TopologyRequest(id: .none, command: .raiseFeatureLevel(level)).encode(into: &writer)
        shard.submit(upgrade: Proposal(headers: writer.take(), bodies: Bytes(), commandCount: 1), to: replica)
    }
}
