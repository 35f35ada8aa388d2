/// Identifies the features that all nodes of a cluster support. A cluster starts at the first level. A committed
/// command raises the level once every node has announced support for a higher one.
package struct FeatureLevel: Hashable, Comparable, Sendable {
    /// The number of bits that the peer handshake reserves for levels.
    private static let limit: UInt8 = 64

    /// 1 to 64.
    package let rawValue: UInt8

    /// The level that every release supports.
    package static let first = FeatureLevel(known: 1)
    /// The highest level that this release supports.
    package static let newest = ClusterFeature.allCases.map(\.level).max() ?? .first

    fileprivate init(known rawValue: UInt8) { self.rawValue = rawValue }

    init?(_ rawValue: UInt8) {
        guard (1...FeatureLevel.limit).contains(rawValue) else { return nil }
        self.rawValue = rawValue
    }

    /// The encoding in the peer handshake: one bit for each level above the first. The intersection of two nodes' bits
    /// is the highest level that both support.
    package var bits: UInt64 { (1 << UInt64(rawValue - 1)) - 1 }

    /// The level that a node announcing these bits supports.
    package init(bits: UInt64) {
        rawValue = min(UInt8((~bits).trailingZeroBitCount) + 1, FeatureLevel.limit)
    }

    package static func < (a: FeatureLevel, b: FeatureLevel) -> Bool { a.rawValue < b.rawValue }
}

/// A capability that all nodes must support before any uses it, like a RabbitMQ feature flag. No data of a feature is
/// written until the cluster reaches the feature's level.
package enum ClusterFeature: String, Hashable, Sendable, CaseIterable {
    /// Nodes come into the cluster and leave it, and queues move between nodes.
    case membership = "cluster_membership"
    /// Users whose passwords RabbitMQ hashed with SHA-512 or MD5.
    case passwordAlgorithms = "password_hashing_algorithms"
    /// Every node can list the clients and queues of the whole cluster.
    case nodeQuestions = "cluster_wide_listings"
    /// A queue's leader tracks the log entries of traced messages.
    case messageTracing = "message_tracing"
    /// A request that is sent again takes effect once.
    case singleRequests = "metadata_requests_once"
    /// A replaced data directory can rejoin while queues depend on it, and a rolled-back one is detected.
    case returningStores = "returning_data_directories"
    /// Queues follow the second version of their rules.
    case orderedQueueCommands = "queue_rules_2"
    /// Queues follow the third version of their rules.
    case sealedAutoDeletion = "queue_rules_3"
    case localRandomExchanges = "local_random_exchanges"
    case recentHistoryExchanges = "recent_history_exchanges"
    /// Queues that are declared from then on follow the rules of their type.
    case queueTypes = "queue_types"
    /// Compare-and-swap commands detect concurrent changes made through other nodes.
    case conditionalChanges = "conditional_metadata_changes"
    /// Queues follow the fourth version of their rules.
    case deadLettersBeforeDeletion = "queue_rules_4"
    /// Nodes report which peers they reach, and leaders move to nodes that reach more.
    case partialPartitions = "partial_partition_handling"
    /// Nodes record and compare the starts of all data directories, so that diverged clusters never merge.
    case storeHistories = "data_directory_histories"
    /// Queues follow the fifth version of their rules.
    case queueBacklogBytes = "queue_rules_5"
    /// A gateway can ask a queue's leader to pause the deliveries to a consumer.
    case pausedDeliveries = "paused_deliveries"
    /// Policies for classic queues apply to queues that were declared without a type.
    case untypedQueuePolicies = "classic_policies_for_untyped_queues"
    /// Nodes report the traffic of each virtual host to the metrics history.
    case virtualHostHistory = "virtual_host_history"
    /// Streams, and quorum queues that archive acknowledged messages.
    case streams = "streams"
    case links = "shovels_and_federation"
    /// MQTT stores, and the messages between the nodes' topic bridges.
    case mqtt = "mqtt"
    /// Messages in the format of AMQP 1.0, consumers with credit, and annotations of returned messages.
    case amqp10 = "amqp_1_0"
    /// Queues follow the sixth version of their rules.
    case orderedRetries = "queue_rules_6"
    /// Queues that are declared without a type from then on have the defaults of RabbitMQ's classic queues.
    case untypedQueueDefaults = "classic_defaults_for_untyped_queues"
    /// A deleted queue confirms no more messages, even on nodes that have not learned of the deletion.
    case fencedDeletions = "fenced_queue_deletions"
    /// An operator can give up a range of a stream that no replica has.
    case lostStreamRanges = "lost_stream_ranges"
    /// Streams and histories can be filled with records that keep the offsets of their source.
    case streamCopies = "stream_copies"
    /// The files of streams can refer to data in log segments.
    case sharedLogSegments = "shared_log_segments"
    /// Shovels can be defined in the configuration, with declarations for their source and destination.
    case staticShovels = "static_shovels"
    /// The second version of the MQTT store's rules and frames.
    case mqttStore2 = "mqtt_store_2"
    /// Subscriptions to JMS topics can have selectors.
    case topicSelectors = "topic_selectors"
    /// Message groups, delivery limits and paused queues.
    case workQueues = "work_queues"
    /// Changes to chosen messages, and jobs with keys.
    case singleMessages = "single_messages"
    /// The metadata records the zone of each node.
    case zones = "zones"
    /// More than seven nodes, of which only some vote on the metadata.
    case largeClusters = "large_clusters"
    /// A forced recovery begins a new epoch of the cluster.
    case epochs = "cluster_epochs"
    /// The metadata records which added replicas are still being copied.
    case joiningReplicas = "joining_replicas"
    /// A `drop-head` queue refuses an operator's messages for which it would have to drop others.
    case fittingInsertions = "fitting_insertions"
    /// A candidate requests votes before its own vote is synced. This forbids a downgrade, which could reuse the term.
    case earlyVoteRequests = "early_vote_requests"
    /// Hinted handoff: the metadata keeps confirmed messages for a node-local queue whose node is unresponsive.
    case spools = "spools_for_silent_nodes"
    /// Queues follow the seventh version of their rules.
    case numberedDeadLetters = "queue_rules_7"
    case deadLetterFloors = "queue_rules_8"
    case sharedSpools = "shared_spools"
    case keyCeilings = "key_ceilings"
    case firstDeaths = "selection_by_first_death"
    /// Queues follow the ninth version of their rules.
    case largeTransactions = "queue_rules_9"
    case mqttStore3 = "mqtt_store_3"
    case replicatedAutoDelete = "replicated_auto_delete_queues"
    case consistentBackups = "consistent_backups"

    package var level: FeatureLevel {
        switch self {
        case .membership, .passwordAlgorithms: FeatureLevel(known: 2)
        case .nodeQuestions: FeatureLevel(known: 3)
        case .messageTracing: FeatureLevel(known: 4)
        case .singleRequests, .returningStores: FeatureLevel(known: 5)
        case .orderedQueueCommands: FeatureLevel(known: 6)
        case .sealedAutoDeletion: FeatureLevel(known: 7)
        case .localRandomExchanges, .recentHistoryExchanges: FeatureLevel(known: 8)
        case .queueTypes: FeatureLevel(known: 9)
        case .conditionalChanges, .deadLettersBeforeDeletion: FeatureLevel(known: 10)
        case .partialPartitions, .storeHistories, .queueBacklogBytes, .pausedDeliveries, .untypedQueuePolicies,
            .virtualHostHistory, .streams, .links, .mqtt, .amqp10:
            FeatureLevel(known: 11)
        case .orderedRetries, .untypedQueueDefaults, .fencedDeletions, .lostStreamRanges, .streamCopies, .staticShovels,
            .mqttStore2, .topicSelectors, .workQueues, .singleMessages, .zones, .largeClusters, .sharedLogSegments:
            FeatureLevel(known: 12)
        case .epochs, .joiningReplicas, .fittingInsertions, .earlyVoteRequests, .spools, .numberedDeadLetters:
            FeatureLevel(known: 13)
        case .deadLetterFloors, .sharedSpools, .keyCeilings, .firstDeaths: FeatureLevel(known: 14)
        case .largeTransactions, .replicatedAutoDelete, .consistentBackups: FeatureLevel(known: 15)
        case .mqttStore3: FeatureLevel(known: 15)
        }
    }

    /// Why a request that needs the feature is refused until it is enabled.
    package var upgradeAdvice: String {
        "upgrade all nodes first: '\(rawValue)' needs every node, and some have not reported support for it"
    }

    package var summary: String {
        switch self {
        case .membership: "Nodes can join and leave, and replicas can move between nodes"
        case .passwordAlgorithms: "Users can have passwords that RabbitMQ hashed with SHA-512 or MD5"
        case .nodeQuestions: "Every node lists the clients and queues of the whole cluster"
        case .messageTracing: "Message traces include the disk writes of each replica"
        case .singleRequests: "A metadata change takes effect once, even if it is retried"
        case .returningStores: "A data directory can rejoin after an absence, and rolled-back ones are detected"
        case .orderedQueueCommands:
            "Queue commands apply in order, 'if-empty' deletes are atomic, and lost consumers are replaced"
        case .sealedAutoDeletion:
            "Queues are deleted automatically only without consumers, and numbered messages may arrive out of order"
        case .localRandomExchanges: "The exchange type x-local-random is available"
        case .recentHistoryExchanges: "The exchange type x-recent-history is available"
        case .partialPartitions: "Leaders move to nodes that all other nodes can reach"
        case .storeHistories: "Nodes that continued from a restored data directory never merge with their former peers"
        case .queueTypes: "New queues follow the rules of their type, classic or quorum"
        case .deadLettersBeforeDeletion:
            "A queue forwards its dead letters before it is deleted, and dead-letters overflow only once"
        case .queueBacklogBytes: "Queues count their backlog in bytes, and full queues can dead-letter to each other"
        case .untypedQueuePolicies: "Policies for classic queues apply to queues that were declared without a type"
        case .virtualHostHistory: "The history records the traffic of each virtual host"
        case .streams: "Streams are available, and quorum queues can keep a history of acknowledged messages"
        case .links: "Shovels and federation links run, and queues drop the messages that a link sends twice"
        case .mqtt: "MQTT clients can connect, and their sessions and retained messages are replicated"
        case .amqp10: "AMQP 1.0 clients can connect, and their messages are stored as they arrived"
        case .orderedRetries: "Retries keep their order, and blocked dead letters do not delay other dead letters"
        case .lostStreamRanges: "Messages of a stream that no replica has can be given up"
        case .streamCopies: "Migrations copy streams with their offsets, and backups restore queue histories"
        case .sharedLogSegments: "Busy streams write their messages to the disk only once"
        case .staticShovels: "Shovels can be defined in the configuration file"
        case .mqttStore3: "An MQTT session that has been offline for a day ends when it would block publishers"
        case .mqttStore2: "The MQTT store keeps room for connections, and sends large messages to each node once"
        case .topicSelectors: "Subscriptions to JMS topics can have selectors"
        case .workQueues: "Queues can group messages by key, limit their deliveries and be paused"
        case .singleMessages: "Single messages can be deleted, moved, deduplicated, replaced and cancelled"
        case .zones: "Replicas are spread over the zones of the nodes"
        case .largeClusters: "A cluster can have up to 31 nodes, of which a few vote on the metadata"
        case .epochs: "A forced recovery begins a new epoch, which reuses no term and no queue ID"
        case .joiningReplicas: "A new replica counts as online only once it has the queue's data"
        case .fittingInsertions: "Moving, requeueing and restoring stop at a length limit instead of dropping messages"
        case .earlyVoteRequests: "Candidates ask for votes while they sync their own"
        case .numberedDeadLetters:
            "Dead letters arrive once, a queue takes a transaction whole or not at all, and retries can be exponential"
        case .deadLetterFloors: "Blocked dead letters are not repeated, and a short outage parks no message"
        case .sharedSpools: "The queues of a silent node share one stored copy of a message"
        case .keyCeilings: "A memory alarm on a follower makes its leaders forget deduplication keys"
        case .firstDeaths: "Dead letters can be selected by the queue in which they first died"
        case .largeTransactions: "A queue takes a transaction of any size whole, and a requeued message can expire"
        case .replicatedAutoDelete: "Durable auto-delete queues are replicated"
        case .consistentBackups: "A backup includes the messages that the broker is moving between queues"
        case .spools: "Publishers stop waiting for the exclusive and auto-delete queues of a silent node"
        case .untypedQueueDefaults: "New queues without a type have the defaults of RabbitMQ's classic queues"
        case .fencedDeletions: "Nodes in a minority confirm no messages for a queue that the majority has deleted"
        case .pausedDeliveries: "Messages for a client that is not reading stay on their queue's leader"
        case .conditionalChanges: "Concurrent changes to one object through different nodes do not overwrite each other"
        }
    }
}

extension TopologyCommand {
    /// The feature that must be enabled for the command to take effect; nil if every release supports it.
    package var feature: ClusterFeature? {
        switch self {
        case .admitNode, .forgetNode, .setQueueMembers, .queueMembersSettled: .membership
        case .storeLeft, .storesReached: .returningStores
        case .setZone: .zones
        case .appendToSpool, .endSpool: .spools
        case .appendToSpools: .sharedSpools
        case .releaseLeavingMembers: .joiningReplicas
        case .ifUnchanged: .conditionalChanges
        case .putUser(let user): user.feature
        case .bootstrap(let bootstrap): bootstrap.user.feature
        case .declareExchange(let exchange): exchange.routingType.feature
        case .declareQueue(let declaration):
            declaration.isMQTTStore ? .mqtt : declaration.isDelayQueue ? .numberedDeadLetters : nil
        case .putVirtualHost, .deleteVirtualHost, .deleteUser, .setPermissions, .clearPermissions,
            .setTopicPermissions, .clearTopicPermissions, .setLimit, .setParameter, .putPolicy, .deletePolicy,
            .deleteExchange, .deleteQueue, .bind, .unbind, .connectionClosed,
            .registerNode, .replaceStore, .nodeIncarnation, .nodeLost, .raiseFeatureLevel:
            nil
        }
    }
}

extension ExchangeType {
    /// The feature that introduced this type's code in the log; nil if every release supports it.
    fileprivate var feature: ClusterFeature? {
        switch self {
        case .localRandom: .localRandomExchanges
        case .recentHistory: .recentHistoryExchanges
        case .federationUpstream: .links
        case .direct, .fanout, .topic, .headers, .consistentHash, .modulusHash, .random, .delayedMessage: nil
        }
    }
}

extension UserRecord {
    fileprivate var feature: ClusterFeature? {
        passwordHash.map { $0.algorithm == .sha256 } ?? true ? nil : .passwordAlgorithms
    }
}

extension Topology {
    /// The cluster's feature level. A level above `FeatureLevel.newest` means that a newer release wrote the metadata,
    /// and this release must not use it.
    package var featureLevel: FeatureLevel { box.state.featureLevel }

    package func isEnabled(_ feature: ClusterFeature) -> Bool { feature.level <= featureLevel }
}

extension TopologyState {
    /// Rejects a command whose feature is not enabled yet. Older nodes skip it too, so all replicas agree.
    func refusal(of command: TopologyCommand) -> TopologyOutcome? {
        guard let feature = command.feature, feature.level > featureLevel else { return nil }
        return .invalid(feature.upgradeAdvice)
    }

    mutating func raiseFeatureLevel(to level: FeatureLevel, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        guard level > featureLevel else { return .done }
        // Only a new cluster is at the first level: this release declared its queues before all nodes had connected.
        if featureLevel == .first && level >= ClusterFeature.queueTypes.level { applyTypeRulesToAllQueues() }
        // Clusters that ran release 0.3.0 already have RabbitMQ's defaults, and are not marked.
        if hasLegacyDefaults && level > ClusterFeature.untypedQueueDefaults.level { recordLegacyDefaults() }
        let wideGroups = ClusterFeature.numberedDeadLetters.level
        if featureLevel < wideGroups && level >= wideGroups { markQueuesWithNarrowGroups() }
        featureLevel = level
        changes.append(.featureLevelRaised(level))
        return .done
    }
}
