import AMQP
import Editing
import Gateway
import Primitives
import QuorumQueue
import Testing
import Topology

/// What a log or a remote broker of a release before 0.5.0 can still present.
@Suite struct LeftoverTests {
    private let cluster = TestCluster()

    @Test(arguments: [false, true]) func aLinkThatIdentifiesMessagesByContentIsRefused(byContent: Bool) {
        let client = TestClient.open(cluster, properties: ["capabilities": .table([LinkFrame.capability: true])])
        client.send(.confirmSelect(ConfirmSelect(noWait: true)))
        var writer = ByteWriter()
        LinkFrame.round(LinkRound(link: 7, epoch: 1, number: 1, window: 4, matchesContent: byContent))
            .encode(channel: 1, into: &writer)
        client.sendBytes(writer.take().toArray())
        let answers = client.read()
        #expect(answers.contains { $0.contains("upgrade the broker that runs this link") } == byContent, "\(answers)")
    }

    @Test func aReservationWithoutANumberIsReleasedAndThenMovedOnce() throws {
        let (client, gateway) = (TestClient.open(cluster), cluster[1].gateway)
        for name in ["from", "to"] { client.send(.queueDeclare(QueueDeclare(queue: name, durable: true))) }
        client.publish("job", key: "from")
        let source = try #require(cluster[1].topology.queue("from", vhost: "/"))
        let target = try #require(cluster[1].topology.queue("to", vhost: "/"))
        let id = try #require(cluster.queue("from")?.machine.contents.head)
        var stored: Bytes?
        gateway.peek(at: source, skipping: 0, count: 1) { stored = $0?.first?.message }
        cluster.run()
        MessageEditor(gateway, queue: source.group).edit(.reserve(destination: target.id), in: .ready, ids: [id]) {
            #expect($0 == [id])
        }
        cluster.run()
        let order = MoveOrder(destination: target.id, address: .destination, mustFit: true)
        let message = try #require(stored)
        let moving = try #require(MovingMessage(message, id: id, delay: nil, to: "to", order.address))
        for isReserved in [true, false] {
            var outcome: MoveOutcome?
            MessageMover(gateway, from: source, in: .ready, order).move([moving]) { outcome = $0 }
            cluster.tick(100)
            #expect(outcome?.obstacle == (isReserved ? .inDoubt : nil))
            #expect(
                ["from", "to"].map { cluster.queue($0)?.machine.messagesReady } == (isReserved ? [1, 0] : [0, 1]))
        }
    }
}
