import MQTT
import MQTTStore
import Primitives
import Testing

@Suite struct DeliveryTests {
    private let store = TestStore()

    @Test func overlappingSubscriptionsGetOneCopyWithTheHighestQoS() {
        store.connect("a", 1, to: subscription("t/+", 1, id: 7), subscription("t/x", 2 | 8, id: 8))
        store.publish(message("t/x", "x", .exactlyOnce, retain: true))
        store.publish(message("t/y", "y", .exactlyOnce, retain: true))
        #expect(store.items("a").map(\.qos) == [.exactlyOnce, .atLeastOnce])
        #expect(store.items("a").map(\.retain) == [true, false])
        #expect(store.items("a").map(\.subscriptionID) == [QueuedMessage.severalIDs, 7])
    }

    @Test func sessionsSkipQoS0AndOwnNoLocalMessages() {
        store.connect("a", 1, to: subscription("t", 1 | 4))
        store.connect("b", 2, to: subscription("t", 0))
        #expect(store.publish(message("t", "own"), from: 1) == .notFound)
        #expect(store.publish(message("t", "transient", .atMostOnce)) == .notFound)
        #expect(store.publish(message("t", "x"), from: 2) == .done)
        #expect([store.queued("a"), store.queued("b")] == ["x", ""])
    }

    @Test func filterInterestChangesAreReportedToGateways() {
        func changes(_ command: MQTTStoreCommand) -> [Interest] {
            store.send(command)
            return store.effects.compactMap { if case .filterChanged(_, let interest) = $0 { interest } else { nil } }
        }
        store.connect("a", 1)
        #expect(changes(.subscribe(connection: 1, [subscription("t", 0)])) == [])
        #expect(changes(.subscribe(connection: 1, [subscription("t"), subscription("$share/g/t")])) == [.kept, .all])
        #expect(changes(.unsubscribe(connection: 1, [Bytes("$share/g/t"), Bytes("t")])) == [.kept, Interest()])
    }

    @Test func aMessageIsStoredOnceUntilItsLastDeliveryEnds() {
        let content = message("t", "x")
        store.connect("a", 1, to: subscription("t"))
        store.connect("b", 2, to: subscription("t"))
        store.publish(content)
        store.send(.acknowledge(connection: 1, number: 1))
        store.send(.acknowledge(connection: 1, number: 1))
        #expect(store.summary.messageBytes == content.bytes.count)
        store.apply([MQTTStoreBatch([.relocate(id: 1, content)])])
        let index = store.machine.appliedIndex
        #expect(store.machine.queues.messages.liveIndices == [index...index])
        #expect(store.queued("b") == "x")
        store.send(.acknowledge(connection: 2, number: 1))
        #expect(store.machine.queues.messages.liveIndices.isEmpty && store.summary.logBytes == 0)
    }

    @Test func qos2MessageIsAcceptedOnceUntilReleased() {
        store.connect("a", 1, to: subscription("t", 2))
        store.connect("p", 2)
        let content = message("t", "x", .exactlyOnce)
        #expect(store.publish(content, from: 2, id: 9) == .recorded(session: 2, serial: 1))
        store.connect("p", 3)
        #expect(store.publish(content, from: 2, id: 8) == .gone)
        #expect(store.publish(content, from: 3, id: 9) == .recorded(session: 2, serial: 1))
        #expect(store.queued("a") == "x")
        store.send(.release(connection: 3, packetID: 9))
        #expect(store.publish(content, from: 3, id: 9) == .recorded(session: 2, serial: 2))
        #expect(store.queued("a") == "x x")
    }

    @Test func aReusedPacketIdentifierWithAnotherTopicOrPayloadIsANewMessage() {
        store.connect("a", 1, to: subscription("#", 2))
        store.publish(message("t", "x", .exactlyOnce, expiry: 9), from: 1, id: 9)
        store.publish(message("t", "x", .exactlyOnce, expiry: 8), from: 1, id: 9)
        #expect(store.queued("a") == "x")
        store.publish(message("t", "y", .exactlyOnce), from: 1, id: 9)
        #expect(store.publish(message("u", "y", .exactlyOnce), from: 1, id: 9) == .recorded(session: 1, serial: 3))
        #expect(store.queued("a") == "x y y")
    }

    @Test func aReceivedQoS2DeliveryKeepsOnlyItsNumber() {
        store.connect("a", 1, to: subscription("t", 2))
        store.publish(message("t", "x", .exactlyOnce))
        store.send(.received(connection: 1, number: 1))
        store.connect("a", 2)
        #expect(store.queued("a") == "released" && store.summary.messageBytes == 0)
        store.send(.acknowledge(connection: 2, number: 1))
        #expect(store.summary.queued == 0)
    }

    @Test func onlyUnsentMessagesExpireInAnOfflineSession() {
        store.connect("a", 1, to: subscription("t"))
        for payload in ["sent", "unsent"] { store.publish(message("t", payload, expiry: 5)) }
        store.publish(message("t", "lasting"))
        store.publish(message("r", "retained", retain: true, expiry: 5))
        store.disconnect(1, sent: 1)
        store.wait(seconds: 20)
        #expect([store.queued("a"), store.retained()] == ["sent lasting", ""])
        #expect(store.summary.losses.expired == 2)
    }

    // MARK: Shared subscriptions

    @Test func membersTakeTurnsUpToTheirReceiveMaximum() {
        store.connect("a", 1, receiveMaximum: 1, to: subscription("$share/g/t"))
        store.connect("b", 2, receiveMaximum: 2, to: subscription("$share/g/t"))
        store.connect("c", 3, to: subscription("$share/other/t"))
        for number in 1...5 { store.publish(message("t", "\(number)")) }
        #expect(["a", "b", "c"].map(store.queued) == ["1", "2 3", "1 2 3 4 5"])
        store.send(.acknowledge(connection: 1, number: 1))
        #expect(store.queued("a") == "4")
        #expect(store.summary.shared.map(\.waiting) == [1, 0])
    }

    /// MQTT-4.8.2-4 forbids giving a QoS 2 message to another member once it may have been sent.
    @Test(arguments: [(QoS.atLeastOnce, ["", "x y"]), (.exactlyOnce, ["x", "y"])])
    func aDisconnectedMemberReturnsItsMessages(qos: QoS, expected: [String]) {
        store.connect("a", 1, to: subscription("$share/g/t", 2))
        for payload in ["x", "y"] { store.publish(message("t", payload, qos)) }
        store.connect("b", 2, to: subscription("$share/g/t", 2))
        store.disconnect(1, sent: 1)
        #expect(["a", "b"].map(store.queued) == expected)
    }

    @Test func aSharedSubscriptionKeepsMessagesUntilItsLastMemberEnds() {
        store.connect("a", 1, to: subscription("$share/g/t"))
        store.disconnect(1)
        #expect(store.publish(message("t", "transient", .atMostOnce)) == .notFound)
        store.publish(message("t", "x"))
        store.connect("a", 2)
        #expect(store.queued("a") == "x")
        store.disconnect(2, expiry: 0)
        #expect(store.summary.sharedSubscriptions == 0 && store.summary.messageBytes == 0)
        #expect(store.summary.losses.abandoned == 1)
    }

    // MARK: Retained messages

    @Test func eachTopicRetainsItsLastMessage() {
        for (topic, payload) in [("a/1", "old"), ("a/2", "y"), ("a/1", "x"), ("b", "z"), ("b", ""), ("$d", "hidden")] {
            store.publish(message(topic, payload, retain: true))
        }
        store.publish(message("a/1", "live"))
        #expect([store.retained(), store.retained("+/1"), store.retained("$d")] == ["y x", "x", "hidden"])
        #expect(store.send(.clearRetained(filter: Bytes("a/#"))) == .removed(count: 2))
        #expect(store.summary.retained == 1)
    }

    @Test(arguments: [("t", 0x01, "x x"), ("t", 0x11, "x"), ("t", 0x21, ""), ("$share/g/t", 0x01, "")])
    func retainHandlingDecidesWhatSubscribingTwiceReplays(filter: String, options: Int, expected: String) {
        store.publish(message("t", "x", .exactlyOnce, retain: true))
        store.connect("a", 1, to: subscription(filter, UInt8(options)))
        store.send(.subscribe(connection: 1, [subscription(filter, UInt8(options))]))
        #expect(store.queued("a") == expected)
        #expect(store.items("a").allSatisfy { $0.retain && $0.qos == .atLeastOnce })
    }

    // MARK: Limits

    @Test(arguments: [
        (false, QoS.atLeastOnce, MQTTStoreOutcome.quotaExceeded, "y"), (false, .exactlyOnce, .quotaExceeded, ""),
        (true, .atLeastOnce, .done, "y"), (true, .exactlyOnce, .recorded(session: 2, serial: 1), "y"),
    ])
    func aFullSessionRefusesOrDropsAMessage(drops: Bool, qos: QoS, outcome: MQTTStoreOutcome, delivered: String) {
        let store = TestStore { ($0.queuedMessages, $0.dropsOverflow) = (1, drops) }
        store.connect("full", 1, to: subscription("t"))
        store.publish(message("t", "x"))
        store.connect("b", 2, to: subscription("t"))
        #expect(
            store.publish(message("t", "y", qos, retain: true), from: 2, id: qos == .exactlyOnce ? 1 : 0) == outcome)
        // A refused QoS 2 message may be sent again, so it must have no effect.
        #expect([store.queued("full"), store.queued("b"), store.retained()] == ["x", delivered, delivered])
        #expect(store.summary.losses.overflowed == 1)
    }

    @Test func aFullStoreStillServesConnectedClients() {
        let store = TestStore { $0.totalQueuedMessages = 1 }
        store.publish(message("r", "retained", retain: true))
        store.connect("offline", 1, to: subscription("t"))
        store.disconnect(1)
        store.publish(message("t", "x"))
        store.connect("b", 2, to: subscription("t"))
        #expect(store.publish(message("t", "y")) == .quotaExceeded)
        #expect(["offline", "b"].map(store.queued) == ["x", "y"])
        #expect(store.send(.subscribe(connection: 2, [subscription("s"), subscription("r")])) == .quotaExceeded)
        #expect(store.summary.subscriptions == 2)
    }

    @Test func searchesOfRetainedTopicsHaveAWorkLimit() {
        // The filter `+` visits each of these topics and matches none.
        let commands = (0..<2_048).map {
            MQTTStoreCommand.publish(connection: 0, packetID: 0, message("$\($0)", "x", retain: true))
        }
        store.apply([store.batch(commands, from: store.sender(1))])
        store.connect("a", 1)
        let filters = [MQTTSubscription](repeating: subscription("+"), count: 600)
        #expect(store.send(.subscribe(connection: 1, filters)) == .quotaExceeded)
        #expect(store.answer(.retained(filters.map(\.filter))) == .tooManyRetained)
        #expect(store.summary.subscriptions == 0)
        let few = MQTTStoreCommand.subscribe(connection: 1, Array(filters.prefix(10)))
        let estimate = store.machine.work(of: few, from: store.sender(1).gateway)
        store.send(few)
        #expect(store.summary.subscriptions == 1)
        #expect(estimate == 10 * (2_049 + 16))
        #expect(store.machine.work == estimate)
    }

    @Test func retainedMessagesAreLimitedInNumberAndSize() {
        let store = TestStore { ($0.retainedMessages, $0.retainedBytes) = (1, message("a", "xx").bytes.count) }
        let refused = [("a", "x"), ("b", "x"), ("a", "xxx"), ("a", "yy"), ("a", ""), ("b", "z")].map {
            store.publish(message($0, $1, retain: true)) == .quotaExceeded
        }
        #expect(refused == [false, true, true, false, false, false])
        #expect(store.retained() == "z")
    }
}
