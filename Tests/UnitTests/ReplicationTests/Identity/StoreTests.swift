import PeerLink
import Primitives
import Replication
import Testing
import Topology

/// How the metadata group handles retried requests and replaced data directories.
@Suite struct StoreTests {
    private static let empty = DirectoryID(high: 8, low: 2)

    /// All nodes registered, with a virtual host and a queue.
    private static func makeCluster() -> ToyNodes {
        let nodes = ToyNodes.registered()
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        nodes.declareQueue()
        nodes.advance(milliseconds: 50)
        return nodes
    }

    /// The reply to a deletion is lost, and the virtual host is created again before the deletion is retried.
    @Test func retriedRequestTakesEffectOnce() {
        let nodes = StoreTests.makeCluster()
        nodes.stalled = [NodeID(1), NodeID(2)]
        _ = nodes[3].propose(.deleteVirtualHost("v"), now: nodes.now)
        nodes.runUntilIdle()
        nodes.cut(NodeID(3))
        nodes.release(NodeID(1))
        nodes.release(NodeID(2))
        #expect(nodes[2].topology.virtualHost("v") == nil, "the deletion did not get through")
        _ = nodes[2].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        nodes.declareQueue("new")
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 300)
        for node in 1...3 as ClosedRange<UInt16> {
            #expect(nodes[node].topology.queue("new", vhost: "v") != nil, "node \(node)")
        }
    }

    /// The old directory stays a metadata voter until the queues have been rebuilt on the new directory.
    @Test func metadataGroupReplacesLostDirectoryLast() throws {
        let nodes = StoreTests.makeCluster()
        let queue = try #require(nodes[1].topology.queue("q", vhost: "v")?.group)
        let old = ToyNodes.directoryID(NodeID(2))
        nodes.loseDisk(of: NodeID(2), newStore: StoreTests.empty)
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 500)
        func directoryID(_ group: GroupID) -> DirectoryID? {
            nodes[1].inspector.configurations(of: group).last?.descriptor.member(NodeID(2))?.directoryID
        }
        #expect(directoryID(queue) == StoreTests.empty && directoryID(.topology) == old)
        #expect(nodes[2].topology.lastApplied == nodes[1].topology.lastApplied, "the node gets the metadata meanwhile")
        nodes.advance(milliseconds: 2_500)
        #expect(directoryID(.topology) == StoreTests.empty)
        #expect(nodes[1].topology.isRetired(old, of: NodeID(2)))
        #expect(nodes.events[NodeID(2)]?.contains { if case .rejoined = $0 { true } else { false } } == true)
    }

    @Test func rolledBackNodeIsReplaceableOnlyWithMetadataLeader() {
        let nodes = StoreTests.makeCluster()
        let old = PeerIdentity(
            node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(1))
        let next = PeerIdentity(node: NodeID(2), directoryID: old.directoryID, incarnation: Incarnation(2))
        nodes[1].rollbacks.heard(old, frame: 50)
        #expect(
            nodes[1].rollbacks.verdict(
                on: next, positionAtStartup: StartupLogPosition(incarnation: Incarnation(1), frame: 50))
                == .welcome)
        nodes[1].rollbacks.noteRollback(next)
        #expect(
            nodes[1].rollbacks.verdict(
                on: next, positionAtStartup: StartupLogPosition(incarnation: Incarnation(1), frame: 49))
                == .isReplaceable)
        // Without a metadata leader, the rolled-back node's data may still be needed.
        nodes.cut(NodeID(2))
        nodes.cut(NodeID(3))
        #expect(
            nodes[1].rollbacks.verdict(
                on: next, positionAtStartup: StartupLogPosition(incarnation: Incarnation(1), frame: 49))
                == .isRolledBackButNeeded)
    }

    @Test func processRolledBackWhileRunningIsReplaceable() {
        let nodes = StoreTests.makeCluster()
        let process = PeerIdentity(
            node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(1))
        let positionAtStartup = StartupLogPosition(incarnation: Incarnation(0), frame: 0)
        #expect(nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .welcome)
        for _ in 1...2 { nodes[1].rollbacks.noteRollback(process) }
        nodes.runUntilIdle()
        #expect(nodes.events[NodeID(1)]?.count { if case .wentBack = $0 { true } else { false } } == 1)
        #expect(nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .isReplaceable)
    }

    /// A stale incarnation's frames cannot be compared, so the process must restart with a higher incarnation.
    @Test func processOlderThanKnownIncarnationIsStale() {
        let nodes = StoreTests.makeCluster()
        let later = PeerIdentity(
            node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(9))
        let next = PeerIdentity(node: NodeID(2), directoryID: later.directoryID, incarnation: Incarnation(8))
        nodes[1].rollbacks.heard(later, frame: 50)
        let positionAtStartup = StartupLogPosition(incarnation: Incarnation(1), frame: 40)
        #expect(
            nodes[1].rollbacks.verdict(on: next, positionAtStartup: positionAtStartup)
                == .staleIncarnation(by: Incarnation(9)))
    }

    /// A start without a majority has no metadata, but must still keep the known frames for the next start.
    @Test func restoredKnownStoresAreKeptWithoutMetadata() {
        let nodes = ToyNodes()
        let known = [ToyNodes.directoryID(NodeID(2)): ProcessLogPosition(incarnation: Incarnation(3), frame: 70)]
        #expect(nodes[1].rollbacks.peerLogPositions.isEmpty)
        nodes[1].rollbacks.restore(known)
        #expect(nodes[1].rollbacks.peerLogPositions == known)
    }

    /// The previous process's connection still delivers acknowledgements of entries that its successor lacks.
    @Test func acknowledgementsOfRolledBackNodeDoNotCommit() {
        let nodes = StoreTests.makeCluster()
        nodes.cut(NodeID(3))
        let old = PeerIdentity(
            node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(1))
        let next = PeerIdentity(node: NodeID(2), directoryID: old.directoryID, incarnation: Incarnation(2))
        nodes[1].rollbacks.heard(old, frame: 50)
        let positionAtStartup = StartupLogPosition(incarnation: Incarnation(1), frame: 49)
        #expect(nodes[1].rollbacks.verdict(on: next, positionAtStartup: positionAtStartup) == .awaitsStartHistories)
        let applied = nodes[1].topologyApplied
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "w")), now: nodes.now)
        nodes.advance(milliseconds: 100)
        #expect(nodes[1].topologyApplied == applied)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(nodes[1].topology.virtualHost("w") != nil)
    }

    /// A connection can stay open long after its process has ended and been replaced.
    @Test func staleLinkDoesNotRestoreReplacedDirectory() {
        let nodes = StoreTests.makeCluster()
        nodes.loseDisk(of: NodeID(2), newStore: StoreTests.empty)
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 300)
        #expect(nodes[1].topology.directoryID(of: NodeID(2)) == StoreTests.empty)
        let formerIdentity = PeerIdentity(
            node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(1))
        nodes[1].peerLinkUp(formerIdentity, knowing: .newest, now: nodes.now)
        nodes.advance(milliseconds: 100)
        #expect(nodes[1].topology.directoryID(of: NodeID(2)) == StoreTests.empty)
    }
}
