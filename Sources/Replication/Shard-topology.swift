package import Primitives
import Raft
package import Topology

/// What this node wants of the metadata's group, and owes it.
struct MetadataWork {
    var requests = TopologyRequests()
    var questions = MetadataQuestions()
    /// The newest feature level that this node, as the group's leader of a term, has had put on record.
    var raisedFeatures = (level: FeatureLevel.first, term: Term.zero)
    /// The group has other members than when `Shard.followMembers` looked last.
    var areMembersNew = false

    var next: Instant { min(requests.nextDeadline, questions.nextLook) }
}

// The topology group: proposing from any node, and what its changes mean for the replicas here.
extension Shard {
    /// Proposes a change of the metadata. Its outcome comes as a `TopologyApplied` with the id returned, once the local
    /// copy has applied it, or as an expired request in `ShardOutput.topologyExpired`.
    package func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID {
        self.now = now
        let (id, encoded, isDue) = metadata.requests.add(
            command, node: node, incarnation: incarnation, deadline: now + configuration.topologyTimeout)
        if let reason = command.feature.flatMap({ obstacle(to: $0) }) {
            metadata.requests.applied(id.counter)
            output.topologyApplied.append(TopologyApplied(request: id, outcome: .invalid(reason), changes: []))
            return id
        }
        // What no leader takes would hold up the requests that are sent with it.
        if encoded.withUnsafeBytes({ (try? TopologyRequest.validate($0)) == nil }) {
            metadata.requests.applied(id.counter)
            output.topologyExpired.append(id.counter)
        } else if isDue {
            forward([encoded])
        }
        return id
    }

    /// Who leads the topology group, as far as this node knows.
    package var topologyLeader: NodeID? { replicas[.topology]?.knownLeader }

    /// This node leads the group and has applied everything.
    func startServingTopology(_ replica: Replica) {
        guard let leadership = replica.leadership else { return }
        let waiting = leadership.pending
        leadership.pending.removeAll()
        considerStores()
        leadership.pending.append(waiting)
        enqueue(replica)
        considerFeatureLevel()
        for peer in peerNodes where !isUp(peer) { awaitReturn(of: peer) }
    }

    func topologyLeaderChanged(_ leader: NodeID?) {
        guard leader != nil, !metadata.requests.isEmpty else { return }
        forward(metadata.requests.encoded)
    }

    func topologyPeerLinked(_ peer: NodeID) {
        guard topologyLeader == peer, !metadata.requests.isEmpty else { return }
        forward(metadata.requests.encoded)
    }

    private func forward(_ requests: [Bytes]) {
        guard let replica = replicas[.topology], let leader = replica.knownLeader else { return }
        if leader == node {
            for request in requests {
                submit(Proposal(headers: request, bodies: Bytes(), commandCount: 1), to: replica)
            }
        } else {
            // One by one, as together they may be more than an entry holds.
            for request in requests {
                peers.outboxes[leader]?.outbox.append(.topologyCommands, group: .topology, sizeHint: request.count) {
                    $0.write(request)
                }
            }
        }
    }

    /// What was held back behind older requests follows them.
    private func forwardDue() {
        let due = metadata.requests.takeDue()
        if !due.isEmpty { forward(due) }
    }

    func received(topologyCommands content: Bytes, from node: NodeID) throws(DecodingFailure) {
        let count = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            try TopologyRequest.validate(buffer)
        }
        guard let replica = replicas[.topology], count > 0 else { return }
        submit(Proposal(headers: content, bodies: Bytes(), commandCount: count), to: replica)
    }

    func runTopologyTimeouts() {
        guard metadata.requests.nextDeadline <= now else { return }
        while let counter = metadata.requests.popExpired(now: now) { output.topologyExpired.append(counter) }
        forwardDue()
        considerStores()
    }

    // MARK: Applying

    func applyTopology(_ entry: Entry) {
        var results: [TopologyApplied] = []
        topology.apply(entry, into: &results)
        if !results.isEmpty { output.topologySteps.append(.entry(entry)) }
        for applied in results {
            if applied.request.node == node && applied.request.incarnation == incarnation {
                metadata.requests.applied(applied.request.counter)
                if applied.outcome == .stale, let known = topology.newestProcess(of: node), known > incarnation {
                    output.events.append(.outrun(by: known))
                }
            }
            for change in applied.changes { perform(change, at: entry.index) }
            output.topologyApplied.append(applied)
        }
        forwardDue()
    }

    private func perform(_ change: TopologyChange, at index: LogIndex) {
        switch change {
        case .queueCreated(let record):
            host(record)
            // At a start a group may have its leader before the topology says who should be its members.
            if let replica = replicas[record.group] { considerMembers(replica) }
        case .queueMembersChanged(let record):
            host(record)
            if let replica = replicas[record.group] { considerMembers(replica) }
        case .queueLeft(let record, let nodes):
            if nodes.contains(node) { leave(record, at: index) }
            // Its leader has done what there was to do.
            if let replica = replicas[record.group], replica.isReconciling { enqueue(replica) }
        case .nodeRegistered(let record):
            if topologyLeader == node && !peerNodes.contains(record.id) && record.id != node {
                note(.nodeJoined(record.id))
            }
            followMembers()
        case .nodeForgotten(let forgotten):
            if topologyLeader == node { note(.nodeLeft(forgotten)) }
            followMembers()
        case .featureLevelRaised(let level):
            output.events.append(.featureLevelRaised(level))
            if !stores.histories.isRecorded { writeHistories() }
            for peer in peerNodes { announceLed(to: peer) }
            peers.haveChanged = true
        case .queueDeleted(let record):
            elections.distantLeaders[record.group] = nil
            removeReplica(record.group, at: index)
        case .storeReplaced(let node, let store): storeReplaced(of: node, by: store)
        case .storeRetired(let node, _):
            considerForeign(node)
            if let metadata = replicas[.topology] { considerMembers(metadata) }
        case .nodeIncarnation(node, incarnation):
            if !origin.undescribed.isEmpty { hostQueues() }
        case .replaced:
            followMembers()
        default:
            break
        }
        for (_, service) in services { service.metadataChanged(change) }
        switch change {
        case .nodeIncarnation(node, incarnation), .replaced: reportLosses()
        default: break
        }
    }

    /// Creates the replica of a queue that has one here and is not here yet.
    private func host(_ record: QueueRecord) {
        leave(record, at: topology.lastApplied)
        guard let copy = record.copy(on: node), replicas[record.group] == nil,
            // Which copy a log without the record of its creation was, only the metadata of now can tell.
            origin.undescribed[record.group] == nil || isMetadataCurrent,
            // A start may tell of the past. What was given up then is not there any more.
            copy.since > 0 || !origin.removedGroups.contains(record.group),
            // At the start the disk has its say first.
            replicas[.topology] != nil, let founding = founding(of: record)
        else { return }
        createReplica(record.group, founding)
    }

    /// Gives this node's copy of a queue up when the queue's group goes on without it. One that came after all that
    /// `record` knows of stays: a start may tell of the past.
    func leave(_ record: QueueRecord, at index: LogIndex) {
        guard let replica = replicas[record.group], replica.identity.since <= record.membershipRevision,
            !record.isTransient, record.copy(on: node)?.since != replica.identity.since
        else { return }
        barriers.forget(record.group)
        removeReplica(record.group, at: index)
        // Its clients here go on elsewhere.
        if let distant = elections.distantLeaders[record.group] {
            output.leaderChanges.append((record.group, distant.node, distant.term))
        }
    }

    /// The first members of a queue's group: the same on every node, whenever it hears of the queue. Nil for a queue
    /// that an earlier process of this node had alone.
    private func founding(of record: QueueRecord) -> GroupDescriptor? {
        switch record.placement {
        case .transient(_, let incarnation, _):
            guard incarnation == self.incarnation else { return nil }
            return GroupDescriptor(
                members: [GroupDescriptor.Member(node: node, store: store)], preferredLeader: node, isVolatile: true)
        case .quorum(let nodes, let preferred):
            // Of a node that was not registered then, nor replaced since, the founding store is meant.
            let members = nodes.compactMap { node -> GroupDescriptor.Member? in
                let known = topology.store(of: node, at: record.group)
                guard let store = known ?? founders.first(where: { $0.node == node })?.store, !store.isAwaited else {
                    return nil
                }
                return GroupDescriptor.Member(node: node, store: store)
            }
            guard (1...RaftLimits.voters).contains(members.count) else { return nil }
            return GroupDescriptor(
                members: members, preferredLeader: preferred, revision: record.copy(on: node)?.since ?? 0)
        }
    }

    /// Creates the replicas that the metadata names and that are not here.
    func hostQueues() {
        for record in topology.queues { host(record) }
    }

    // MARK: Snapshots

    /// The metadata's snapshot at `index`, another node's mostly, takes the place of the metadata here.
    func replaceTopology(by newer: Topology, at index: LogIndex) {
        let changes = topology.changes(to: newer)
        let older = topology
        let known = isMetadataCurrent ? nil : Set(groups)
        topology = newer
        for change in changes { perform(change, at: index) }
        // Logs without the record of their creation may have waited for these metadata.
        if !origin.undescribed.isEmpty { hostQueues() }
        if let known {
            for group in groups where !known.contains(group) { replicas[group].map(noteMissed) }
        }
        removeDeleted(at: index)
        for replica in allReplicas { considerMembers(replica) }
        for peer in [node] + peerNodes {
            let before = older.store(of: peer) ?? founders.first { $0.node == peer }?.store
            if let before, let store = newer.store(of: peer), store != before { storeReplaced(of: peer, by: store) }
        }
        if !newer.returningStores.isEmpty { stores.nextLook = min(stores.nextLook, now) }
        // What was asked for here may be in the snapshot, and then no entry will answer it.
        let answered = metadata.requests.takeApplied(in: newer)
        for (request, outcome) in zip(answered, newer.answers(to: answered.map(\.command))) {
            output.topologyApplied.append(TopologyApplied(request: request.id, outcome: outcome, changes: []))
        }
        if !metadata.requests.isEmpty { forward(metadata.requests.encoded) }
        forwardDue()
        // Other copies must remember the same requests, whether or not anything else changed.
        if newer.lastApplied != older.lastApplied { output.topologySteps.append(.replaced(by: newer)) }
        guard !changes.isEmpty else { return }
        output.topologyApplied.append(TopologyApplied(request: .none, outcome: .done, changes: changes))
    }
}
