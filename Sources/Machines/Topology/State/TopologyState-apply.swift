import HashTreeCollections
import Primitives

// Applying entries. The leader validates requests before proposing them, so a malformed one comes from another release
// or from a bug. Every replica skips it in the same way.

extension TopologyState {
    mutating func apply(_ entry: Entry) -> [TopologyApplied] {
        lastApplied = entry.index
        lastID = max(lastID, EpochRange(containing: entry.term).idFloor)
        guard entry.header.kind == .commands else { return [] }
        var applied: [TopologyApplied] = []
        entry.headers.withUnsafeBytes { headers in
            var reader = ByteReader(headers)
            while !reader.isAtEnd {
                guard let bytes = try? reader.readLengthPrefixed(limit: TopologyRequest.sizeLimit) else { break }
                var payload = ByteReader(bytes)
                guard let request = try? TopologyRequest.parse(&payload) else { continue }
                applied.append(apply(request, at: entry.header.timestamp))
            }
        }
        return applied
    }

    /// Applies a command without a request ID, for a dry run on a copy of the state.
    mutating func dryRun(_ command: TopologyCommand) -> TopologyOutcome {
        apply(.known(TopologyRequest(id: .none, command: command)), at: .zero).outcome
    }

    private mutating func apply(_ parsed: TopologyRequest.Parsed, at time: WallTime) -> TopologyApplied {
        switch parsed {
        case .unknown(let id): return TopologyApplied(request: id, outcome: .unsupported, changes: [])
        case .known(let request):
            guard rules.allows(request.command) else {
                return TopologyApplied(request: request.id, outcome: .invalid("upgrade all nodes first"), changes: [])
            }
            guard begin(request.id) else { return TopologyApplied(request: request.id, outcome: .stale, changes: []) }
            var changes: [TopologyChange] = []
            let outcome = perform(request.command, at: time, &changes)
            deleteHistoryQueues(&changes)
            if !changes.isEmpty { generation += 1 }
            if changes.contains(where: \.affectsAccess) { accessGeneration += 1 }
            if changes.contains(where: affectsDurableRoutes) { lastRouteChange = generation }
            return TopologyApplied(request: request.id, outcome: outcome, changes: changes)
        }
    }

    private func affectsDurableRoutes(_ change: TopologyChange) -> Bool {
        switch change {
        case .queueCreated(let queue), .queueDeleted(let queue): return !queue.isTransient
        case .bindingCreated(let binding):
            guard case .queue(let name) = binding.destination else { return true }
            return hosts[Bytes(binding.vhost)]?.queues[Bytes(name)]?.record.isTransient == false
        case .exchangeCreated, .policySet, .policyCleared, .linksChanged: return true
        default: return false
        }
    }

    private mutating func perform(
        _ command: TopologyCommand, at time: WallTime, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        switch command {
        case .bootstrap(let bootstrap): self.bootstrap(bootstrap, &changes)
        case .putVirtualHost(let record): putVirtualHost(record, &changes)
        case .deleteVirtualHost(let name): deleteVirtualHost(name, &changes)
        case .putUser(let record): putUser(record, &changes)
        case .deleteUser(let name): deleteUser(name, &changes)
        case .setPermissions(let user, let vhost, let configure, let write, let read):
            setPermissions(
                Permissions(user: user, vhost: vhost, configure: configure, write: write, read: read), &changes)
        case .clearPermissions(let user, let vhost): clearPermissions(user: user, vhost: vhost, &changes)
        case .setTopicPermissions(let user, let vhost, let exchange, let write, let read):
            setTopicPermissions(
                TopicPermissions(user: user, vhost: vhost, exchange: exchange, write: write, read: read), &changes)
        case .clearTopicPermissions(let user, let vhost, let exchange):
            clearTopicPermissions(user: user, vhost: vhost, exchange: exchange, &changes)
        case .setLimit(let limit, let owner, let value): setLimit(limit, of: owner, value, &changes)
        case .setParameter(let name, let value): setParameter(name, value, &changes)
        case .putPolicy(let record): putPolicy(record, &changes)
        case .deletePolicy(let kind, let vhost, let name): deletePolicy(kind, vhost: vhost, name: name, &changes)
        case .declareExchange(let record): declareExchange(record, at: time, &changes)
        case .deleteExchange(let vhost, let name, let ifUnused):
            deleteExchange(vhost: vhost, name: name, ifUnused: ifUnused, &changes)
        case .declareQueue(let declaration): declareQueue(declaration, at: time, &changes)
        case .deleteQueue(let vhost, let name, let expected):
            deleteQueue(vhost: vhost, name: name, expected: expected, &changes)
        case .bind(let binding): bind(binding, &changes)
        case .unbind(let binding): unbind(binding, &changes)
        case .connectionClosed(let owner): connectionClosed(owner, &changes)
        case .registerNode(let record): registerNode(record, &changes)
        case .replaceDirectory(let node, let old, let new): replaceDirectory(of: node, old, by: new, &changes)
        case .admitNode(let record): admitNode(record, &changes)
        case .forgetNode(let node, let directoryID): forgetNode(node, directoryID, &changes)
        case .setQueueMembers(let id, let members, let leader):
            setQueueMembers(id, members, preferredLeader: leader, &changes)
        case .queueMembersSettled(let id, let revision):
            endMembershipChange(of: id, revision: revision, isCopied: true, &changes)
        case .releaseLeavingMembers(let id, let revision):
            endMembershipChange(of: id, revision: revision, isCopied: false, &changes)
        case .nodeIncarnation(let node, let incarnation): recordIncarnation(node, incarnation, &changes)
        case .nodeLost(let node, let incarnation): nodeLost(node, incarnation, &changes)
        case .raiseFeatureLevel(let level): raiseFeatureLevel(to: level, &changes)
        case .directoryLeft(let directoryID, let queues): directoryLeft(directoryID, queues, &changes)
        case .storesReached(let marks): recordHighWaterMarks(marks)
        case .setZone(let node, let zone): setZone(of: node, zone, &changes)
        case .appendToSpool(let id, let offset, let chunk): append(chunk, at: Int(offset), toSpool: id)
        case .appendToSpools(let parts): append(toSpools: parts)
        case .endSpool(let id, let isDelivered): spools.end(id, isDelivered: isDelivered, &changes)
        case .ifUnchanged(let condition, let command): holds(condition) ? perform(command, at: time, &changes) : .stale
        }
    }
}

extension TopologyChange {
    /// Whether the change may invalidate a cached permission check.
    fileprivate var affectsAccess: Bool {
        switch self {
        case .virtualHostCreated, .virtualHostDeleted, .userCreated, .userChanged, .userDeleted, .permissionsSet,
            .permissionsCleared, .topicPermissionsSet, .topicPermissionsCleared, .limitsChanged:
            true
        default: false
        }
    }
}
