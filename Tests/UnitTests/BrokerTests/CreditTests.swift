import AMQP
import Gateway
import Primitives
import QuorumQueue
import Testing

/// Subscriptions whose client grants credit instead of setting a prefetch count.
@Suite struct CreditTests {
    private final class Receiver: Subscriber {
        var bodies: [String] = []

        func deliver(_ run: inout DeliveryRun) {
            while let message = run.next() { bodies.append(String(decoding: message.body, as: UTF8.self)) }
        }

        func subscriptionEnded(_ subscription: Subscription, _ reason: SubscriptionEnd) { bodies.append("\(reason)") }
    }

    private let cluster = TestCluster(nodes: 3)
    private let receiver = Receiver()
    private let channel: GatewayChannel

    init() throws {
        let publisher = TestClient.open(cluster)
        publisher.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        for number in 1...10 { publisher.publish("\(number)", key: "q") }
        let ends = ConnectionEndpoints(peerHost: "::1", peerPort: 1, host: "::1", port: 2, origin: .loopback)
        let connection = try #require(cluster[2].gateway.accept(.http, endpoints: ends))
        try connection.open("/", as: Principal(name: "guest", tags: []))
        channel = try connection.openChannel()
    }

    private func subscribe(credit: UInt64) throws -> Subscription {
        var options = SubscriptionOptions(tag: "c", acknowledgement: .individual)
        options.usesCredit = true
        Operations(on: channel) { true }.subscribe(to: "q", options, for: receiver) { _ in }
        cluster.run()
        let subscription = try #require(channel.subscriptions["c"])
        subscription.credit?.grant(credit)
        cluster.run()
        return subscription
    }

    @Test func creditIsExactAcrossSettlementsAndFailovers() throws {
        let (subscription, group) = (try subscribe(credit: 0), try #require(cluster.group("q")))
        #expect(receiver.bodies.isEmpty)
        subscription.credit?.grant(3)
        cluster.run()
        channel.subscriptions.settle(tags: 1...3, .settle)
        cluster.run()
        #expect(receiver.bodies == ["1", "2", "3"] && subscription.credit?.remaining == 0)
        cluster.deposeLeader(group)
        subscription.credit?.grant(4)
        cluster.elect(NodeID(3), group)
        cluster.run()
        #expect(receiver.bodies == (1...7).map { "\($0)" })
    }

    @Test func reducingCreditStopsInFlightDeliveries() throws {
        let subscription = try subscribe(credit: 2)
        subscription.credit?.grant(7)
        subscription.credit?.grant(2)
        cluster.run()
        #expect(receiver.bodies == ["1", "2", "3", "4"])
    }

    @Test func cancellingRequeuesMessagesThatWaitedForCredit() throws {
        channel.subscriptions.cancel(try subscribe(credit: 0)) {}
        cluster.run()
        #expect(receiver.bodies.isEmpty && cluster.queue("q")?.machine.messagesReady == 10)
    }
}
