import MQTT
import MQTTStore
import Primitives
import Testing

/// When a session that has been offline for long ends before its expiry.
@Suite struct AbandonedSessionTests {
    private static let day: UInt64 = 86_400

    private func leave(_ store: TestStore, _ client: String, _ filter: String, expiry: UInt32 = Connect.neverExpires) {
        let connection = UInt64(store.log.count + 1)
        store.connect(client, connection, expiry: expiry, to: subscription(filter))
        store.disconnect(connection)
    }

    private func ended(_ clients: String..., messages: UInt64, _ shortage: SpaceShortage) -> MQTTStoreEffect {
        .endedAbandoned(clientIDs: clients.map { Bytes($0) }, messages: messages, shortage)
    }

    @Test(arguments: [0, 7] as [UInt16]) func aFullSessionEndsInsteadOfRefusingAMessage(packetID: UInt16) {
        let store = TestStore { $0.queuedMessages = 2 }
        leave(store, "full", "t/#")
        leave(store, "other", "t/2")
        for _ in 0..<2 { store.publish(message("t/1", "old")) }
        store.wait(seconds: Self.day - 1)
        #expect(store.publish(message("t/1", "early")) == .quotaExceeded)
        store.wait(seconds: 1)
        #expect(store.queued("full") == "old old" && store.machine.nextTimeout == nil)
        store.connect("publisher", 100)
        #expect(store.publish(message("t/2", "new"), from: 100, id: packetID) != .quotaExceeded)
        #expect(store.effects.contains(ended("full", messages: 2, .sessionFull)))
        #expect(store.session("full") == nil && store.queued("other") == "new")
    }

    @Test func aFullSharedSubscriptionEndsOnceAllMembersAreAbandoned() {
        let store = TestStore { $0.queuedMessages = 1 }
        leave(store, "a", "$share/g/t")
        store.wait(seconds: 10)
        leave(store, "b", "$share/g/t")
        store.publish(message("t", "x"))
        store.wait(seconds: Self.day - 1)
        #expect(store.publish(message("t", "x")) == .quotaExceeded && store.session("a") != nil)
        store.wait(seconds: 1)
        #expect(store.publish(message("t", "x")) == .notFound)
        #expect(store.effects.contains(ended("a", "b", messages: 1, .sessionFull)))
    }

    @Test func aStoreWithoutRoomForAllCopiesEndsAbandonedSessionsFirst() {
        let store = TestStore { $0.totalQueuedMessages = 4 }
        leave(store, "abandoned", "old")
        for _ in 0..<3 { store.publish(message("old", "x")) }
        store.wait(seconds: Self.day)
        for client in ["a", "b"] { leave(store, client, "new") }
        #expect(store.queued("abandoned") == "x x x")
        #expect(store.publish(message("new", "y")) == .done && store.queued("a") == "y")
        #expect(store.effects.contains(ended("abandoned", messages: 3, .storeFull)))
    }

    @Test func aStoreThatIsFullOfSessionsSetsATimerForThem() {
        let store = TestStore(rules: .third(workPerStep: 100, capacity: 8_192))
        for number in 0..<200 { leave(store, "device-\(number)", "t") }
        #expect(store.connect("new", 10_000) == .quotaExceeded)
        #expect(store.machine.nextTimeout?.milliseconds ?? .max <= store.time.milliseconds + Self.day * 1_000)
        store.wait(seconds: Self.day)
        store.finishJobs()
        #expect(store.session("device-0") == nil && store.summary.freeBytes ?? 0 > 0)
        #expect(store.connect("new", 10_000) == .connected(connection: 10_000, isPresent: false))
    }

    @Test func aDiskAlarmEndsOnlyTheSessionsThatHaveBeenOfflineForADay() {
        let store = TestStore()
        for client in ["abandoned", "returned", "online"] { leave(store, client, "t") }
        store.publish(message("t", "x"))
        store.wait(seconds: Self.day)
        leave(store, "returned", "t")
        store.connect("online", 100)
        #expect(store.machine.mayHaveAbandonedSessions(at: store.time))
        store.apply([MQTTStoreBatch([.diskAlarm])])
        #expect(store.effects.contains(ended("abandoned", messages: 1, .diskAlarm)) && store.summary.sessions == 2)
        #expect(!store.machine.mayHaveAbandonedSessions(at: store.time))
    }

    @Test(arguments: [3 * 86_400, .max] as [UInt32]) func theOperatorsLimitReplacesTheRule(limit: UInt32) {
        let store = TestStore { ($0.queuedMessages, $0.totalQueuedMessages) = (1, 1) }
        leave(store, "device", "t")
        store.apply([MQTTStoreBatch([.upgrade(.third(expiryLimit: limit))])])
        store.publish(message("t", "x"))
        store.wait(seconds: 2 * Self.day)
        store.apply([MQTTStoreBatch([.diskAlarm])])
        #expect(store.publish(message("t", "y")) == .quotaExceeded && store.queued("device") == "x")
        store.wait(seconds: Self.day)
        #expect((store.session("device") == nil) == (limit != .max))
    }

    @Test(arguments: [nil, .max] as [UInt32?]) func theUpgradeLiftsTheFormerDefaultLimit(limit: UInt32?) {
        let store = TestStore(rules: .second())
        leave(store, "limited", "t", expiry: 86_400)
        leave(store, "short", "t", expiry: 3_600)
        store.connect("mourned", 100, expiry: 86_400, will: Will(message("will", "bye"), delay: .max))
        store.disconnect(100, will: true)
        store.apply([MQTTStoreBatch([.upgrade(.third(expiryLimit: limit))])])
        store.wait(seconds: Self.day)
        #expect((store.session("limited") != nil) == (limit == nil) && store.session("short") == nil)
        #expect(store.queued(nil) == "bye")
    }
}
