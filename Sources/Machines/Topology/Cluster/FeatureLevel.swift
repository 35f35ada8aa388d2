/// Identifies the features that all nodes of a cluster support. A metadata log starts at the first level, and committed
/// commands raise it.
package struct FeatureLevel: Hashable, Comparable, Sendable {
    /// The number of bits that the peer handshake reserves for levels.
    private static let limit: UInt8 = 64

    /// 1 to 64.
    package let rawValue: UInt8

    package static let first = FeatureLevel(known: 1)
    /// The level of the previous release. Peers below it are refused, and a cluster reaches it before it serves anyone.
    package static let floor = FeatureLevel(known: 14)
    /// The highest level that this release supports.
    package static let newest = ClusterFeature.allCases.map(\.level).max() ?? .floor

    fileprivate init(known rawValue: UInt8) { self.rawValue = rawValue }

    package init?(_ rawValue: UInt8) {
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
/// written until the cluster reaches the feature's level, which is above the floor.
package enum ClusterFeature: String, Hashable, Sendable, CaseIterable {
    /// Queues follow the ninth version of their rules.
    case largeTransactions = "queue_rules_9"
    case mqttStore3 = "mqtt_store_3"
    case replicatedAutoDelete = "replicated_auto_delete_queues"
    case consistentBackups = "consistent_backups"

    package var level: FeatureLevel {
        switch self {
        case .largeTransactions, .mqttStore3, .replicatedAutoDelete, .consistentBackups: FeatureLevel(known: 15)
        }
    }

    package var summary: String {
        switch self {
        case .largeTransactions: "A queue takes a transaction of any size whole, and a requeued message can expire"
        case .mqttStore3: "An MQTT session that has been offline for a day ends when it would block publishers"
        case .replicatedAutoDelete: "Durable auto-delete queues are replicated"
        case .consistentBackups: "A backup includes the messages that the broker is moving between queues"
        }
    }
}

// One flag can enable several capabilities, and each check names the one it needs.
extension ClusterFeature {
    package static var stagedTransactions: ClusterFeature { .largeTransactions }
    package static var lastingShovelQueues: ClusterFeature { .mqttStore3 }
    package static var idleDeadLetters: ClusterFeature { .largeTransactions }
    package static var settledDeadLetters: ClusterFeature { .largeTransactions }
    package static var mqttOffers: ClusterFeature { .largeTransactions }
    package static var announcedStops: ClusterFeature { .replicatedAutoDelete }
    package static var streamConsumerQueries: ClusterFeature { .replicatedAutoDelete }
    package static var witnesses: ClusterFeature { .consistentBackups }
    package static var reclaimedMessages: ClusterFeature { .largeTransactions }
    package static var batchedTakes: ClusterFeature { .largeTransactions }
    package static var verifiedReplies: ClusterFeature { .replicatedAutoDelete }
    package static var fastElections: ClusterFeature { .consistentBackups }
}

extension Topology {
    /// The cluster's feature level. A level above `FeatureLevel.newest` means that a newer release wrote the metadata,
    /// and this release must not use it.
    package var featureLevel: FeatureLevel { box.state.featureLevel }

    /// False while a node replays its metadata from the start, and until an upgraded cluster has elected a leader.
    package var hasReachedFloor: Bool { featureLevel >= .floor }

    package func isEnabled(_ feature: ClusterFeature) -> Bool { feature.level <= featureLevel }
}
