import NodeTypes
import Primitives
import Raft
import Replication
import Testing
import Topology

/// Checks that a node's copy of the metadata includes every change that has been confirmed to a client.
@Suite struct FreshnessTests {
    @Test func everyNodeCanConfirmItsMetadataIsCurrent() {
        let nodes = ToyNodes.registered()
        for node in 1...3 as ClosedRange<UInt16> {
            _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v\(node)")), now: nodes.now)
            nodes.runUntilIdle()
            let request = nodes[node].at(nodes.now).metadataQueries.confirmMetadata()
            nodes.advance(milliseconds: 20)
            #expect(nodes.metadataAnswers[request] == true, "node \(node)")
            #expect(nodes[node].topology.virtualHost("v\(node)") != nil)
        }
    }

    /// A partitioned node cannot rule out changes that it has missed.
    @Test func partitionedNodeCannotConfirmItsMetadata() {
        let nodes = ToyNodes.registered()
        nodes.cut(NodeID(3))
        let request = nodes[3].at(nodes.now).metadataQueries.confirmMetadata()
        // The limit is two seconds, and the failure timeout of one.
        nodes.advance(milliseconds: 2_500)
        #expect(nodes.metadataAnswers[request] == nil)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.metadataAnswers[request] == false)
        // A later request fails sooner.
        let next = nodes[3].at(nodes.now).metadataQueries.confirmMetadata()
        nodes.advance(milliseconds: 200)
        #expect(nodes.metadataAnswers[next] == false)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        let last = nodes[3].at(nodes.now).metadataQueries.confirmMetadata()
        nodes.advance(milliseconds: 100)
        #expect(nodes.metadataAnswers[last] == true)
    }

    /// The node's copy does not even have the cluster's feature level.
    @Test func nodeWithoutMetadataConfirmsOnlyAfterConnecting() {
        let nodes = ToyNodes()
        nodes.found(without: NodeID(3))
        nodes.advance(milliseconds: 50)
        nodes.register()
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        let request = nodes[3].at(nodes.now).metadataQueries.confirmMetadata()
        nodes.runUntilIdle()
        #expect(nodes.metadataAnswers[request] == nil)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(nodes.metadataAnswers[request] == true)
        #expect(nodes[3].topology.virtualHost("v") != nil)
    }

    @Test func awaitFollowersWaitsOnlyForReachableNodes() {
        let nodes = ToyNodes.registered()
        let request = nodes[2].at(nodes.now).metadataQueries.awaitFollowers()
        nodes.advance(milliseconds: 20)
        #expect(nodes.metadataAnswers[request] == true)
        nodes.cut(NodeID(3))
        let next = nodes[2].at(nodes.now).metadataQueries.awaitFollowers()
        nodes.advance(milliseconds: 20)
        #expect(nodes.metadataAnswers[next] == true)
    }

    @Test func cutLinkBetweenTwoPeersIsVisibleToThirdNode() {
        let nodes = ToyNodes.registered()
        nodes.advance(milliseconds: 10)
        #expect(nodes[2].balancer.isFullyConnected)
        nodes.cutLink(NodeID(1), NodeID(3))
        #expect(!nodes[1].balancer.isFullyConnected && !nodes[2].balancer.isFullyConnected)
    }

    @Test(arguments: [false, true]) func aSilentNodeMayLackAChangeEvenIfItSeemsToHaveEnded(hasEnded: Bool) {
        let nodes = ToyNodes.registered()
        func change(_ name: String) -> Bool {
            _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: name)), now: nodes.now)
            nodes.advance(milliseconds: 200)
            let index = nodes[1].topologyApplied
            _ = nodes[1].at(nodes.now).metadataQueries.awaitFollowers()
            nodes.advance(milliseconds: 200)
            return nodes[1].metadataQueries.isAppliedByRunningPeers(index)
        }
        _ = nodes[3].propose(.nodeIncarnation(NodeID(3), nodes[3].incarnation), now: nodes.now)
        #expect(change("first"))
        nodes.cut(NodeID(3))
        nodes[1].nodeSuspected(NodeID(3), hasEnded ? .linkReset : .silence(.zero), now: nodes.now)
        #expect(!change("second"))
    }
}
