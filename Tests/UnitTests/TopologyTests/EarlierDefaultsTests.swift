import Testing
import Topology

@Suite struct EarlierDefaultsTests {
    @Test(arguments: [([], false), ([4], true), ([11], true), ([12], false), ([11, 12], false)] as [([UInt8], Bool)])
    func earlierDefaultsPersistOnlyInClustersThatPredateTheNewOnes(past: [UInt8], keeps: Bool) throws {
        var harness = Harness.bootstrapped()
        for level in past { harness.raise(to: level) }
        harness.apply(.raiseFeatureLevel(.newest))
        #expect(try harness.restored().hasLegacyDefaults == keeps)
    }

    @Test func onlyPreexistingGroupedQueuesKeepNarrowGroupIDs() throws {
        var harness = Harness.bootstrapped()
        let groupingArguments: TopologyArguments = ["x-group-by": .string("routing-key")]
        harness.raise(to: 12)
        harness.apply(.declareQueue(.quorum("old", arguments: groupingArguments)))
        harness.declareQueue("plain")
        harness.apply(.raiseFeatureLevel(.newest))
        harness.apply(.declareQueue(.quorum("new", arguments: groupingArguments)))
        let restored = try harness.restored()
        #expect(
            ["old", "plain", "new"].map { restored.queue($0, vhost: "/")?.hasNarrowGroups } == [true, false, false])
    }
}
