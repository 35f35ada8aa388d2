import Primitives
import Replication
import Testing
import Topology

@Suite struct NodeZoneTests {
    @Test(arguments: ["new", nil] as [String?])
    func aStartReplacesTheRecordedZone(zone: String?) {
        var configuration = ShardConfiguration()
        configuration.zone = zone
        let nodes = ToyNodes.registered(configuration)
        _ = nodes[1].propose(.setZone(NodeID(2), "old"), now: nodes.now)
        nodes.advance(milliseconds: 100)
        #expect(nodes[1].topology.zone(of: NodeID(2)) == "old")
        _ = nodes[2].propose(.nodeIncarnation(NodeID(2), nodes[2].incarnation), now: nodes.now)
        nodes.advance(milliseconds: 100)
        #expect(nodes[1].topology.zone(of: NodeID(2)) == zone)
        #expect(!nodes[2].isZonePending)
    }
}
