/// Aliases for feature flags. One flag can enable several capabilities, and each check names the one it needs.
extension ClusterFeature {
    package static var browsingInDeliveryOrder: ClusterFeature { .numberedDeadLetters }
    package static var keylessDuplicateChecks: ClusterFeature { .numberedDeadLetters }
    package static var wideGroups: ClusterFeature { .numberedDeadLetters }
    package static var delayedRoutes: ClusterFeature { .numberedDeadLetters }
    package static var numberedMoves: ClusterFeature { .numberedDeadLetters }
    package static var wholeTransactions: ClusterFeature { .numberedDeadLetters }
    package static var stagedTransactions: ClusterFeature { .largeTransactions }
    package static var exponentialRetries: ClusterFeature { .numberedDeadLetters }
    package static var routeMarksByIdentity: ClusterFeature { .deadLetterFloors }
    package static var extendedDeliveryLimit: ClusterFeature { .deadLetterFloors }
    package static var lastingShovelQueues: ClusterFeature { .mqttStore3 }
    package static var idleDeadLetters: ClusterFeature { .largeTransactions }
    package static var settledDeadLetters: ClusterFeature { .largeTransactions }
    package static var mqttOffers: ClusterFeature { .largeTransactions }
    package static var streamConsumerQueries: ClusterFeature { .replicatedAutoDelete }
    package static var deathCounts: ClusterFeature { .returningStores }
    package static var metadataQueries: ClusterFeature { .returningStores }
    package static var absenceWitnesses: ClusterFeature { .returningStores }
}
