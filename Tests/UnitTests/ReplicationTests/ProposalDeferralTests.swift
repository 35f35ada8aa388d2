import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Acknowledgements that wait at the leader for the next publish.
@Suite struct ProposalDeferralTests {
    private let nodes: ToyNodes
    private let queue: QueueRecord
    private let toy: ToyClient

    init() throws {
        nodes = ToyNodes.withVirtualHost()
        queue = try nodes.queue()
        toy = ToyClient(queue, nodes)
        _ = toy.client.attach(toy.session, consumer: 1, options: ConsumerOptions(prefetch: 30))
        toy.run()
    }

    private var unacknowledged: Int? { nodes[1].queues.monitor.status(of: queue.group)?.messagesUnacknowledged }

    private func publish(_ count: Int) {
        for _ in 0..<count { _ = toy.client.publish(toy.session, length: 1) { $0[0] = 1 } }
        toy.run()
    }

    private func settle(_ numbers: ClosedRange<UInt64>) {
        toy.client.settle(toy.session, consumer: 1, numbers)
        toy.run()
    }

    @Test func acknowledgementsShareEntryWithNextPublishes() throws {
        publish(20)
        let before = try #require(nodes[1].replicaState(of: queue.group)?.applied)
        settle(1...20)
        publish(25)
        #expect(nodes[1].replicaState(of: queue.group)?.applied == before.next)
        #expect(unacknowledged == 25)
    }

    @Test func furtherAcknowledgementsDoNotProlongTheWait() {
        publish(20)
        settle(1...10)
        nodes.advance(milliseconds: 3)
        settle(11...20)
        #expect(unacknowledged == 20)
        nodes.advance(milliseconds: 3)
        #expect(unacknowledged == 0)
    }

    @Test func expeditedAcknowledgementsAreNotDeferred() {
        publish(3)
        settle(1...3)
        #expect(unacknowledged == 3)
        toy.client.expedite(toy.session)
        toy.run()
        #expect(unacknowledged == 0)
    }

    @Test func aMessageThatBecomesReadyEndsTheWait() {
        publish(20)
        nodes.stalled = Set(ToyNodes.nodes)
        publish(20)
        settle(1...20)
        for node in ToyNodes.nodes { nodes.release(node) }
        #expect(unacknowledged == 20 && nodes.messages(in: queue, on: 1) == 0)
    }

    @Test func aRequestForCountsEndsTheWait() {
        publish(20)
        settle(1...20)
        toy.client.status(requestID: 7)
        toy.run()
        #expect(toy.answered == [7] && unacknowledged == 0)
    }

    @Test func anotherCommandEndsTheWait() {
        publish(20)
        settle(1...20)
        toy.detach()
        #expect(unacknowledged == 0)
    }
}
