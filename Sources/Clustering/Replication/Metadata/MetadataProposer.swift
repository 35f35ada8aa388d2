import Primitives
import Raft
import Topology

protocol MetadataProposerHost: ShardContext {
    var incarnation: Incarnation { get }
    var topologyLeader: NodeID? { get }
    var clusterMembers: [NodeID] { get }
    var isZonePending: Bool { get }
    var directories: DirectoryRegistry { get }

    func blockingReason(to feature: ClusterFeature) -> String?
    func submit(_ batch: Proposal, to replica: Replica)
}

/// Sends this node's metadata commands to the metadata's leader until they are applied or expire.
final class MetadataProposer {
    private unowned let shard: any MetadataProposerHost
    private var requests = TopologyRequests()
    /// The highest feature level that this node has proposed as the metadata leader in `proposalTerm`.
    private var proposedLevel = FeatureLevel.first
    private var proposalTerm = Term.zero
    private var zoneDeadline: Instant?

    init(_ shard: any MetadataProposerHost) { self.shard = shard }

    var nextDeadline: Instant { requests.nextDeadline }

    func propose(_ command: TopologyCommand) -> TopologyRequestID {
        invariant(shard.isMain, "only the main shard numbers metadata requests, or deduplication would drop some")
        let (id, encoded, isDue) = requests.add(
            command, node: shard.node, incarnation: shard.incarnation,
            deadline: shard.now + shard.configuration.topologyTimeout)
        if let reason = command.feature.flatMap({ shard.blockingReason(to: $0) }) {
            requests.applied(id.counter)
            shard.output.topologyApplied.append(TopologyApplied(request: id, outcome: .invalid(reason), changes: []))
            return id
        }
        // Fail a malformed request at once: no leader would accept it, and it would hold up later ones.
        if encoded.withUnsafeBytes({ (try? TopologyRequest.validate($0)) == nil }) {
            requests.applied(id.counter)
            shard.output.topologyExpired.append(id.counter)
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
        if !requests.isEmpty { forward(requests.encoded) }
        forwardDue()
    }

    func leaderChanged(_ leader: NodeID?) {
        guard leader != nil, !requests.isEmpty else { return }
        forward(requests.encoded)
    }

    func peerLinkUp(_ peer: NodeID) {
        guard shard.topologyLeader == peer, !requests.isEmpty else { return }
        forward(requests.encoded)
    }

    private func forward(_ commands: [Bytes]) {
        guard let replica = shard.replicas[.topology], let leader = replica.knownLeader else { return }
        if leader == shard.node {
            for request in commands {
                shard.submit(Proposal(headers: request, bodies: Bytes(), commandCount: 1), to: replica)
            }
        } else {
            // Send each request as a separate message, because together they may not fit into an entry.
            for request in commands {
                shard.peers.outboxes[leader]?.outbox.append(
                    .topologyCommands, group: .topology, sizeHint: request.count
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
        _ = propose(.setZone(shard.node, shard.configuration.zone))
    }

    /// On the leader, proposes the commands that another node has forwarded.
    func receive(topologyCommands content: Bytes, from node: NodeID) throws(DecodingFailure) {
        let count = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            try TopologyRequest.validate(buffer)
        }
        guard let replica = shard.replicas[.topology], count > 0 else { return }
        shard.submit(Proposal(headers: content, bodies: Bytes(), commandCount: count), to: replica)
    }

    func runTimers() {
        guard requests.nextDeadline <= shard.now else { return }
        while let counter = requests.popExpired(now: shard.now) { shard.output.topologyExpired.append(counter) }
        forwardDue()
        shard.directories.checkAllDirectories()
    }

    /// On the leader, raises the feature level to the highest that all nodes support. All of them must be connected,
    /// because a node that is down may return with an older release.
    func raiseFeatureLevelIfPossible() {
        var level = shard.configuration.featureLevel
        guard shard.topology.featureLevel < level, let replica = shard.replicas[.topology], replica.isServing else {
            return
        }
        for member in shard.clusterMembers where member != shard.node {
            guard let peer = shard.peers[member], peer.isLinked, let peerLevel = peer.featureLevel else { return }
            level = min(level, peerLevel)
        }
        let term = replica.raft.term
        guard level > shard.topology.featureLevel,
            proposalTerm < term || proposedLevel < level
        else { return }
        proposedLevel = level
        proposalTerm = term
        _ = propose(.raiseFeatureLevel(level))
    }
}
