import Testing
import Topology

@Suite struct EarlierDefaultsTests {
    @Test(
        arguments: [
            ([], false), ([.messageTracing], true), ([.streams], true), ([.untypedQueueDefaults], false),
            ([.streams, .untypedQueueDefaults], false),
        ] as [([ClusterFeature], Bool)])
    func onlyAClusterThatNeverHadRabbitMQsDefaultsKeepsTheEarlierOnes(past: [ClusterFeature], keeps: Bool) throws {
        var harness = Harness.bootstrapped()
        for feature in past { harness.apply(.raiseFeatureLevel(feature.level)) }
        harness.apply(.raiseFeatureLevel(.newest))
        #expect(try harness.restored().hasEarlierDefaults == keeps)
    }
}
