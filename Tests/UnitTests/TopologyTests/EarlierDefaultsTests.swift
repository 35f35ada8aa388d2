import Testing
import Topology

@Suite struct EarlierDefaultsTests {
    @Test(
        arguments: [
            ([], false), ([.messageTracing], true), ([.streams], true), ([.untypedQueueDefaults], false),
            ([.streams, .untypedQueueDefaults], false),
        ] as [([ClusterFeature], Bool)])
    func earlierDefaultsPersistOnlyInClustersThatPredateTheNewOnes(past: [ClusterFeature], keeps: Bool) throws {
        var harness = Harness.bootstrapped()
        for feature in past { harness.apply(.raiseFeatureLevel(feature.level)) }
        harness.apply(.raiseFeatureLevel(.newest))
        #expect(try harness.restored().hasLegacyDefaults == keeps)
    }

    @Test func onlyPreexistingGroupedQueuesKeepNarrowGroupIDs() throws {
        var harness = Harness.bootstrapped()
        let groupingArguments: TopologyArguments = ["x-group-by": .string("routing-key")]
        harness.apply(.raiseFeatureLevel(ClusterFeature.workQueues.level))
        harness.apply(.declareQueue(.quorum("old", arguments: groupingArguments)))
        harness.declareQueue("plain")
        harness.apply(.raiseFeatureLevel(.newest))
        harness.apply(.declareQueue(.quorum("new", arguments: groupingArguments)))
        let restored = try harness.restored()
        #expect(
            ["old", "plain", "new"].map { restored.queue($0, vhost: "/")?.hasNarrowGroups } == [true, false, false])
    }
}
