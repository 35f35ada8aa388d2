import LogStore
import PeerLink
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// The lifetime of transient (node-local), auto-delete and expiring queues.
@Suite struct EndingTests {
    private func makeCluster() -> ToyNodes {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        for node in ToyNodes.nodes {
            _ = nodes[node.rawValue].propose(.nodeIncarnation(node, Incarnation(1)), now: nodes.now)
        }
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        return nodes
    }

    private func transient(_ node: UInt16, incarnation: UInt32 = 1) -> QueuePlacement {
        .transient(owner: NodeID(node), incarnation: Incarnation(incarnation), connection: nil)
    }

    private func exists(_ queue: QueueRecord, _ nodes: ToyNodes) -> Bool {
        nodes[1].topology.queue(group: queue.group) != nil
    }

    @Test func newLeaderDoesNotRecountPurgedMessages() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue())
        let client = ToyClient(queue, nodes)
        client.publish("a")
        client.purge()
        nodes.advance(milliseconds: 100)
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 500)
        #expect([2, 3].contains { nodes[$0].replicaState(of: queue.group)?.isServing ?? false })
        #expect(nodes.shards.map(\.queues.monitor.departures.quorum.purged) == [1, 0, 0])
    }

    @Test func replayDoesNotRecountPurgedMessages() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue())
        let client = ToyClient(queue, nodes)
        client.publish("a")
        client.purge()
        nodes.advance(milliseconds: 100)
        nodes.restart()
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.shards.contains { $0.replicaState(of: queue.group)?.isServing ?? false })
        #expect(nodes.shards.map(\.queues.monitor.departures.quorum.purged) == [0, 0, 0])
    }

    @Test func messagesExpireOnTimeAfterClocksAreSetBack() throws {
        let nodes = makeCluster()
        nodes.wallClockOffset = 7_200_000
        let queue = try #require(nodes.declareQueue(arguments: ["x-message-ttl": .int(1_000)]))
        let client = ToyClient(queue, nodes)
        client.publish("a")
        nodes.advance(milliseconds: 500)
        #expect(nodes[1].queues.machine(of: queue.group)?.messagesReady == 1)
        nodes.wallClockOffset = 0
        nodes.advance(milliseconds: 400)
        #expect(nodes[1].queues.machine(of: queue.group)?.messagesReady == 1)
        nodes.advance(milliseconds: 200)
        #expect(nodes[1].queues.machine(of: queue.group)?.messagesReady == 0)
    }

    /// Both metadata changes are applied before the queue has applied the first one.
    @Test func quicklyDeletedPolicyDoesNotStayInEffect() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue())
        let client = ToyClient(queue, nodes)
        let policy = PolicyRecord(
            kind: .user, vhost: "v", name: "short", pattern: "", definition: ["max-length": .int(1)])
        nodes.stalled = [NodeID(2), NodeID(3)]
        for command in [TopologyCommand.putPolicy(policy), .deletePolicy(.user, vhost: "v", name: "short")] {
            _ = nodes[1].propose(command, now: nodes.now)
            nodes.runUntilIdle()
        }
        nodes.release(NodeID(2))
        nodes.release(NodeID(3))
        for body in ["a", "b", "c"] { client.publish(body) }
        #expect(nodes[1].queues.machine(of: queue.group)?.messagesReady == 3)
    }

    // MARK: One member

    @Test func aTransientQueueIsServedByItsOwnerAndNeedsNoDisk() throws {
        let nodes = makeCluster()
        nodes.stalled = [NodeID(2)]
        let queue = try #require(nodes.declareQueue(placement: transient(2)))
        #expect([1, 2, 3].map { nodes[$0].groups.contains(queue.group) } == [false, true, false])
        #expect(nodes[2].replicaState(of: queue.group)?.isServing == true)
        let client = ToyClient(queue, nodes)
        client.publish("a")
        client.publish("b")
        #expect(nodes[2].queues.machine(of: queue.group)?.messagesReady == 2)
        #expect(client.client.unansweredCommands == 0)
        nodes.advance(milliseconds: 150)
        nodes.release(NodeID(2))
        #expect(nodes[2].inspector.missingEntries(of: queue.group).isEmpty)
        #expect(nodes[2].inspector.locations(of: queue.group).count > 2)
    }

    @Test func deletingTransientQueueWritesRemovalRecord() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(placement: transient(1)))
        _ = nodes[1].propose(.deleteQueue(vhost: "v", name: "q", expected: nil), now: nodes.now)
        nodes.runUntilIdle()
        nodes.advance(milliseconds: 200)
        #expect(!nodes[1].groups.contains(queue.group))
        guard case .groupRemoved? = nodes.records[NodeID(1)]?.last(where: { $0.group == queue.group }) else {
            Issue.record("its records would come back")
            return
        }
    }

    /// Recovery removes the earlier process's transient queue before any client can reach it.
    @Test func restartRemovesTransientQueuesOfPreviousProcess() throws {
        let group = GroupID(40)
        let descriptor = GroupDescriptor(
            members: [GroupDescriptor.Member(node: NodeID(1), directoryID: ToyNodes.directoryID(NodeID(1)))],
            preferredLeader: NodeID(1), isVolatile: true)
        let entry = EntryLocation(
            group: group, index: LogIndex(1), term: Term(1), segment: 3, offset: 0, length: 50, checksum: 0)
        let found = RecoveredGroup(
            group: group, term: Term(1), vote: NodeID(1), created: descriptor.encoded(), configuration: nil,
            snapshot: nil, entries: [entry])
        let nodes = ToyNodes(groups: [NodeID(1): [found]])
        #expect(nodes[1].lifecycle.recovery.groups.isEmpty)
        nodes.found()
        nodes.advance(milliseconds: 50)
        #expect(nodes[1].groups == [.topology])
        guard case .groupRemoved? = nodes.records[NodeID(1)]?.first(where: { $0.group == group }) else {
            Issue.record("not removed")
            return
        }
    }

    /// Otherwise publishers to those queues would wait forever.
    @Test func transientQueuesOfUnreachableNodeAreDeleted() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(placement: transient(3)))
        let other = try #require(nodes.declareQueue("other"))
        nodes.cut(NodeID(3))
        nodes.advance(seconds: 59)
        #expect(exists(queue, nodes))
        nodes.advance(seconds: 5)
        #expect(!exists(queue, nodes) && exists(other, nodes))
        // The node was only partitioned and keeps running.
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(!nodes[3].groups.contains(queue.group))
        let next = try #require(nodes.declareQueue(placement: transient(3)))
        #expect(nodes[3].replicaState(of: next.group)?.isServing == true)
    }

    @Test(arguments: [true, false])
    func redeclaringDeletesTransientQueueEarlyIfOwnerIsUnreachable(isHeard: Bool) throws {
        let nodes = makeCluster()
        let ownedQueue = try #require(nodes.declareQueue(placement: transient(3)))
        let other = try #require(nodes.declareQueue("other", placement: transient(3)))
        if isHeard { nodes.cutLink(NodeID(1), NodeID(3)) } else { nodes.cut(NodeID(3)) }
        nodes.advance(seconds: 4)
        nodes.declareQueue(placement: transient(1))
        nodes.advance(milliseconds: 500)
        #expect(exists(ownedQueue, nodes))
        nodes.advance(seconds: 4)
        #expect(exists(ownedQueue, nodes) == isHeard && exists(other, nodes))
    }

    @Test func earlyDeletionIsCancelledWhenOwnerReturns() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(placement: transient(3)))
        nodes.cut(NodeID(3))
        nodes.declareQueue(placement: transient(1))
        nodes.advance(milliseconds: 400)
        nodes.heal(NodeID(3))
        nodes.cut(NodeID(3))
        nodes.advance(seconds: 10)
        #expect(exists(queue, nodes))
    }

    // MARK: Auto-delete and expiry

    @Test func autoDeleteQueueIsDeletedAfterLastConsumer() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(autoDelete: true, placement: transient(1)))
        let client = ToyClient(queue, nodes)
        client.publish("a")
        nodes.advance(milliseconds: 100)
        #expect(exists(queue, nodes))
        client.attach(1)
        client.attach(2)
        client.detach(1)
        #expect(exists(queue, nodes))
        client.detach(2)
        #expect(!exists(queue, nodes) && client.isGone)
    }

    /// A client that declares the queue now must get a new queue, not the one that is being deleted.
    @Test func autoDeleteQueuePendingDeletionIgnoresStatusRequests() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(autoDelete: true, placement: transient(1)))
        let client = ToyClient(queue, nodes)
        client.attach()
        client.client.status(requestID: 1)
        client.run()
        nodes.stalled = [NodeID(2), NodeID(3)]
        client.detach()
        client.client.status(requestID: 2)
        client.run()
        #expect(exists(queue, nodes) && client.answered == [1])
        nodes.release(NodeID(2))
        #expect(client.isGone && client.answered == [1])
    }

    /// The consumer's channel closes before the attach is confirmed.
    @Test func shortLivedConsumerTriggersAutoDelete() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(autoDelete: true, placement: transient(1)))
        let client = ToyClient(queue, nodes)
        client.run()
        _ = client.client.attach(client.session, consumer: 1, options: ConsumerOptions(prefetch: 1))
        _ = client.client.closeSession(client.session)
        client.run()
        #expect(!exists(queue, nodes))
    }

    @Test(arguments: [true, false])
    func anUnusedQueueExpires(isReplicated: Bool) throws {
        let nodes = makeCluster()
        let queue = try #require(
            nodes.declareQueue(
                arguments: ["x-expires": .int(1_000)],
                placement: isReplicated ? ToyNodes.quorumOnAllNodes : transient(1)))
        let client = ToyClient(queue, nodes)
        nodes.advance(milliseconds: 900)
        // A declaration asks for the counts.
        client.client.status(requestID: 1)
        client.run()
        nodes.advance(milliseconds: 900)
        _ = client.client.get(client.session, autoAck: true)
        client.run()
        nodes.advance(milliseconds: 900)
        client.attach()
        nodes.advance(milliseconds: 3_000)
        client.detach()
        nodes.advance(milliseconds: 900)
        #expect(exists(queue, nodes))
        // Publishing does not count as use.
        client.publish("a")
        nodes.advance(milliseconds: 200)
        #expect(!exists(queue, nodes) && client.isGone)
    }

    /// The queue's deletion is proposed, and the proposal is lost in a leader change.
    @Test func queueExpiresAfterItsDeletionProposalIsLost() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(arguments: ["x-expires": .int(1_000)]))
        nodes.stalled = [NodeID(2), NodeID(3)]
        nodes.advance(milliseconds: 1_100)
        #expect(exists(queue, nodes))
        nodes.cut(NodeID(1))
        for node in [NodeID(2), NodeID(3)] { nodes.release(node) }
        nodes.advance(milliseconds: 300)
        nodes.heal(NodeID(1))
        nodes.advance(milliseconds: 2_000)
        #expect(!exists(queue, nodes))
    }

    @Test func newLeaderExpiresUnusedQueue() throws {
        let nodes = makeCluster()
        let queue = try #require(nodes.declareQueue(arguments: ["x-expires": .int(1_000)]))
        nodes.advance(milliseconds: 500)
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 900)
        #expect(nodes[2].topology.queue(group: queue.group) != nil)
        nodes.advance(milliseconds: 500)
        #expect(nodes[2].topology.queue(group: queue.group) == nil)
    }
}
