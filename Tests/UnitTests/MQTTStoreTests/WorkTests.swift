import MQTT
import MQTTStore
import Primitives
import Testing

/// Long jobs are counted as work, and are divided among entries.
@Suite struct WorkTests {
    private static let step = 100
    private let store = TestStore(rules: .second(workPerStep: step))

    private func publish(_ count: Int, retain: Bool = false, expiry: UInt32? = nil, topic: (Int) -> String) {
        let commands = (0..<count).map {
            MQTTStoreCommand.publish(
                connection: 0, packetID: 0, message(topic($0), "x", retain: retain, expiry: expiry))
        }
        store.apply([store.batch(commands, from: store.sender(1))])
    }

    private func expectSteps(atLeast count: Int, limit: Int = 2 * step) {
        let work = store.finishJobs()
        #expect(work.count >= count && work.allSatisfy { $0 <= limit }, "\(work)")
    }

    @Test(arguments: ["t", "$share/g/t"]) func anEndedSessionReleasesItsMessagesInSteps(filter: String) {
        store.connect("a", 1, to: subscription(filter))
        store.disconnect(1)
        publish(600) { _ in "t" }
        store.send(.discard(clientID: Bytes("a"), stamp: nil))
        #expect(store.summary.queued == 0 && store.summary.losses.abandoned == 600 && store.summary.messageBytes > 0)
        expectSteps(atLeast: 10)
        #expect(store.summary.messageBytes == 0)
    }

    @Test func endedSessionRemovesManySubscriptionsInSteps() throws {
        let store = TestStore(rules: .second(workPerStep: 20_000))
        store.connect("a", 1, to: subscription("$share/g/s"))
        store.send(.subscribe(connection: 1, (0..<4_200).map { subscription("t\($0)") }))
        store.connect("b", 2, to: subscription("t999"))
        store.send(.discard(clientID: Bytes("a"), stamp: nil))
        #expect(store.machine.work < 30_000 && store.summary.subscriptions > 2_000 && store.summary.shared.isEmpty)

        var (copy, effects) = (try MQTTStoreMachine(snapshot: store.machine.snapshot), [MQTTStoreEffect]())
        #expect(copy.freeBytes == store.machine.freeBytes)
        // The ended session still has this filter in the index, but must not be treated as a full session.
        #expect(store.publish(message("t999", "x")) == .done)
        copy.apply(store.log[store.log.count - 1], into: &effects)
        #expect(effects == store.effects && copy.snapshot == store.machine.snapshot)

        store.finishJobs()
        #expect(store.summary.subscriptions == 1 && store.machine.queues.index.interests.count == 1)
        #expect(store.queued("b") == "x")
    }

    @Test func theExpirySweepTakesSteps() {
        for number: UInt64 in 1...60 {
            store.connect("c\(number)", number, to: subscription(number == 1 ? "$share/g/t" : number == 2 ? "t" : "u"))
            store.disconnect(number)
        }
        publish(200, expiry: 5) { _ in "t" }
        publish(1, expiry: 5) { _ in "u" }
        publish(100, retain: true, expiry: 5) { "r/\($0)" }
        publish(1, retain: true, expiry: 50) { _ in "later" }
        store.time.milliseconds += 20_000
        expectSteps(atLeast: 40)
        #expect(store.summary.queued == 0 && store.summary.retained == 1 && store.summary.losses.expired == 558)
        store.time.milliseconds += 40_000
        store.finishJobs()
        #expect(store.summary.retained == 0)
    }

    @Test func retainedMessagesAreClearedInSteps() {
        publish(200, retain: true) { "\($0 % 2 == 0 ? "even" : "odd")/\($0)" }
        var (bound, total, steps): (UInt64?, Int, Int) = (nil, 0, 0)
        repeat {
            let outcome = store.send(.clearRetainedPart(filter: Bytes("even/#"), below: bound))
            #expect(store.machine.work <= 2 * WorkTests.step)
            (bound, steps) = (nil, steps + 1)
            if case .removedPart(let count, let rest) = outcome { (total, bound) = (total + count, rest) }
            if case .removed(let count) = outcome { total += count }
        } while bound != nil
        #expect(total == 100 && steps > 20 && store.retained("even/#") == "" && store.summary.retained == 100)
        #expect(store.send(.clearRetainedPart(filter: Bytes("odd/1"), below: nil)) == .removed(count: 1))
    }

    private func joinShared(members: UInt64, each: Int) {
        for number in 1...members { store.connect("m\(number)", number, node: 2, to: subscription("$share/g/t")) }
        publish(Int(members) * each) { _ in "t" }
    }

    @Test func theMembersOfALostNodeReturnTheirMessagesInSteps() {
        joinShared(members: 30, each: 5)
        store.apply([MQTTStoreBatch([.nodeLost(NodeID(2))])])
        #expect(store.summary.connected == 0 && store.summary.shared.map(\.waiting) == [10])
        // A member that reconnects before its turn returns its messages at once.
        store.connect("m30", 31, receiveMaximum: 1)
        #expect(store.items("m30").count == 1)
        expectSteps(atLeast: 10)
        #expect(store.summary.shared.map(\.waiting) == [149] && store.summary.queued == 150)
    }

    @Test func workEstimatesCoverDisconnectsAndFanOut() {
        func check(_ command: MQTTStoreCommand, atLeast least: Int) {
            let estimate = store.machine.work(of: command, from: store.sender(2).gateway)
            store.send(command, node: 2)
            #expect(least <= store.machine.work && store.machine.work <= estimate)
        }
        joinShared(members: 4, each: 50)
        check(.disconnect(connection: 1, expiry: nil, publishesWill: false, sentThrough: 50), atLeast: 1_000)
        check(.discard(clientID: Bytes("m2"), stamp: nil), atLeast: 1_000)
        for number: UInt64 in 11...40 { store.connect("c\(number)", number, to: subscription("all")) }
        check(.publish(connection: 0, packetID: 0, message("all", "x")), atLeast: 60)
    }
}
