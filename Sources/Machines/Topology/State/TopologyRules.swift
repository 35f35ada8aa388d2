/// The rules of the metadata that differ between feature levels. A log is replayed by the rules of the level that wrote
/// it, so no rule of a released level may change.
struct TopologyRules {
    private let level: UInt8

    init(_ level: FeatureLevel) { self.level = level.rawValue }

    /// The cluster is new, and has not raised its level yet.
    var isFirst: Bool { level == 1 }
    var deduplicatesRequests: Bool { level >= 5 }
    /// A replaced data directory can rejoin while queues depend on it.
    var tracksReplacedDirectories: Bool { level >= 5 }
    /// New queues follow the rules of their type.
    var hasQueueTypes: Bool { level >= 9 }
    var hasLinks: Bool { level >= 11 }
    /// New queues without a type have the defaults of RabbitMQ's classic queues.
    var hasClassicDefaults: Bool { level >= 12 }
    var hasZones: Bool { level >= 12 }
    var hasLargeClusters: Bool { level >= 12 }
    /// Queues have message groups, whose IDs are narrower than at later levels.
    var hasNarrowGroups: Bool { level == 12 }
    /// A cluster from before the classic defaults keeps its own when it gets here. Release 0.3.0 changed them.
    var keepsEarlierDefaults: Bool { level >= 13 }
    var marksJoiningReplicas: Bool { level >= 13 }

    /// The version of a snapshot without zones or spools.
    var snapshotVersion: UInt8 { level >= 9 ? 8 : level >= 5 ? 7 : level >= 2 ? 6 : 4 }

    /// Whether a command takes effect. A release that cannot decode it skips it, so all replicas must.
    func allows(_ command: TopologyCommand) -> Bool {
        switch command {
        case .admitNode, .forgetNode, .setQueueMembers, .queueMembersSettled: level >= 2
        case .putUser(let user): allows(user)
        case .bootstrap(let bootstrap): allows(bootstrap.user)
        case .directoryLeft, .storesReached: level >= 5
        case .declareExchange(let exchange): allows(exchange.routingType)
        case .ifUnchanged: level >= 10
        case .declareQueue(let queue): level >= (queue.isMQTTStore ? 11 : queue.isDelayQueue ? 13 : 1)
        case .setZone: hasZones
        case .appendToSpool, .endSpool, .releaseLeavingMembers: level >= 13
        case .appendToSpools: level >= 14
        case .putVirtualHost, .deleteVirtualHost, .deleteUser, .setPermissions, .clearPermissions,
            .setTopicPermissions, .clearTopicPermissions, .setLimit, .setParameter, .putPolicy, .deletePolicy,
            .deleteExchange, .deleteQueue, .bind, .unbind, .connectionClosed,
            .registerNode, .replaceDirectory, .nodeIncarnation, .nodeLost, .raiseFeatureLevel:
            true
        }
    }

    private func allows(_ user: UserRecord) -> Bool { level >= 2 || user.passwordHash?.algorithm ?? .sha256 == .sha256 }

    private func allows(_ type: ExchangeType) -> Bool {
        switch type {
        case .localRandom, .recentHistory: level >= 8
        case .federationUpstream: hasLinks
        case .direct, .fanout, .topic, .headers, .consistentHash, .modulusHash, .random, .delayedMessage: true
        }
    }
}

extension TopologyState {
    var rules: TopologyRules { TopologyRules(featureLevel) }

    mutating func raiseFeatureLevel(to level: FeatureLevel, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        guard level > featureLevel else { return .done }
        let next = TopologyRules(level)
        // Only a new cluster is at the first level, where releases up to 0.5.0 let clients declare queues.
        if rules.isFirst && next.hasQueueTypes { applyTypeRulesToAllQueues() }
        if hasLegacyDefaults && next.keepsEarlierDefaults { recordLegacyDefaults() }
        if rules.hasNarrowGroups { markQueuesWithNarrowGroups() }
        featureLevel = level
        changes.append(.featureLevelRaised(level))
        return .done
    }
}
