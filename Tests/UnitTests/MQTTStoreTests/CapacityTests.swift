import MQTT
import MQTTStore
import Primitives
import Testing

/// What a full MQTT store still accepts, and how much a subscription may add to it.
@Suite struct CapacityTests {
    enum Filling: CaseIterable {
        case retained, queued, connectedQueues, sessions, subscriptions, packetIDs
    }

    /// Adds one item of the given kind and returns the outcome.
    private func add(_ filling: Filling, _ number: UInt64, to store: TestStore) -> MQTTStoreOutcome {
        switch filling {
        case .retained: return store.publish(message("r/\(number)", "x", retain: true))
        case .queued: return store.publish(message("offline", "x"))
        case .connectedQueues: return store.publish(message("online", "x"))
        case .sessions: return store.connect("device-\(number)", 100 + number)
        case .subscriptions: return store.send(.subscribe(connection: 1, [subscription("s/\(number)")]))
        case .packetIDs: return store.send(.publish(connection: 1, packetID: UInt16(number), nil))
        }
    }

    @Test(arguments: Filling.allCases) func aFullStoreAcceptsClientsWithWills(filling: Filling) {
        let store = TestStore(rules: .second(capacity: 8_192))
        let will = Will(message("w", "bye"), delay: 0)
        store.connect("online", 1, to: subscription("online"))
        store.connect("offline", 2, to: subscription("offline"))
        store.disconnect(2)
        #expect((1...2_000).contains { add(filling, $0, to: store) == .quotaExceeded })
        #expect(store.summary.freeBytes ?? .max < 64)
        for number: UInt64 in 3...6 {
            let outcome = store.connect("clean-\(number)", number, clean: true, expiry: 0, will: will)
            #expect(outcome == .connected(connection: number, isPresent: false))
        }
        #expect(store.connect("offline", 7, will: will) == .connected(connection: 7, isPresent: true))
        // The space reserved for such clients is limited too.
        #expect((5_000...5_100).contains { store.connect("c\($0)", $0, expiry: 0, will: will) == .quotaExceeded })
    }

    @Test func willsThatAreNotForwardedAreBounded() {
        let store = TestStore(rules: .second(capacity: 8_192))
        let will = Will(message("w", "bye"), delay: 0)
        for number: UInt64 in 1...1_000 {
            store.connect("device", number, clean: true, expiry: 0, will: will)
            store.disconnect(number, will: true)
        }
        #expect(store.machine.approximateSnapshotSize < 8_192 * 4 / 3)
        for number in 1...UInt64(store.items(nil).count) {
            store.send(.acknowledge(connection: MQTTStoreCommand.noConnection, number: number))
        }
        #expect(store.connect("device", 1_001, clean: true, expiry: 0, will: will) != .quotaExceeded)
    }

    @Test(arguments: [Filling.retained, .queued]) func messagesAreRefusedBeforeNewSessions(filling: Filling) {
        let store = TestStore(rules: .second(capacity: 16_384))
        store.connect("offline", 2, to: subscription("offline"))
        store.disconnect(2)
        #expect((1...2_000).contains { add(filling, $0, to: store) == .quotaExceeded })
        #expect(store.connect("new", 3, to: subscription("t")) == .connected(connection: 3, isPresent: false))
        #expect(store.session("new")?.subscriptions.count == 1)
    }

    @Test(arguments: [(MQTTStoreRules.second(), ""), (nil, "x")] as [(MQTTStoreRules?, String)])
    func oversizedRetainedMessageWithoutRetryRemovesOldOne(rules: MQTTStoreRules?, retained: String) {
        let store = TestStore(rules: rules) { $0.retainedBytes = message("t", "x").bytes.count }
        store.publish(message("t", "x", retain: true))
        #expect(store.publish(message("t", "larger", retain: true)) == .quotaExceeded && store.retained() == "x")
        store.publish(message("t", "larger", .atMostOnce, retain: true))
        #expect(store.retained() == retained && store.effects.contains(.notRetained(topic: Bytes("t"))))
        store.publish(message("t", "x", retain: true))
        store.connect("a", 1, will: Will(message("t", "offline", retain: true), delay: 0))
        store.disconnect(1, will: true)
        #expect(store.retained() == retained && store.effects.contains(.notRetained(topic: Bytes("t"))))
    }

    @Test func resubscribingDuplicatesOnlyInFlightRetainedMessages() throws {
        let (count, window) = (2_500, Int(DeliveryQueue.window))
        let store = TestStore { ($0.queuedMessages, $0.totalQueuedMessages) = (2, count + window) }
        let commands = (0..<count).map {
            MQTTStoreCommand.publish(connection: 0, packetID: 0, message("t/\($0)", "\($0)", retain: true))
        }
        store.apply([store.batch(commands, from: store.sender(1))])
        for connection: UInt64 in 1...4 {
            store.connect("a", connection)
            #expect(store.send(.subscribe(connection: connection, [subscription("t/#")])) != .quotaExceeded)
        }
        let items = store.items("a")
        #expect(items.count == count + window && Set(items.dropFirst(window).map(\.message)).count == count)
        store.machine = try MQTTStoreMachine(snapshot: store.machine.snapshot)
        // Replayed retained messages do not count towards the limits for publishes.
        #expect((0..<3).map { _ in store.publish(message("t/live", "x")) } == [.done, .done, .quotaExceeded])
        let acknowledgements = (1...UInt64(items.count)).map { MQTTStoreCommand.acknowledge(connection: 4, number: $0) }
        store.apply([store.batch(acknowledgements, from: store.sender(1))])
        #expect(store.queued("a") == "x x" && store.publish(message("t/live", "x")) == .quotaExceeded)
    }
}
