import MQTT
import MQTTStore
import Primitives
import Testing

@Suite struct SessionTests {
    private let store = TestStore()
    private func will(delay: UInt32 = 0) -> Will { Will(message("w", "bye"), delay: delay) }

    @Test func aSessionResumesOnAnotherNodeWithItsDeliveryNumbers() {
        #expect(store.connect("a", 1, to: subscription("t")) == .connected(connection: 1, isPresent: false))
        for payload in ["x", "y", "z"] { store.publish(message("t", payload)) }
        store.send(.acknowledge(connection: 1, number: 1))
        store.disconnect(1, sent: 2)
        #expect(store.connect("a", 2, node: 2) == .connected(connection: 2, isPresent: true))
        #expect(store.queued("a") == "y z")
        #expect(store.session("a")?.queue.first == 2)
        #expect(store.session("a")?.queue.sentThrough == 2)
        #expect([1, 65_535, 65_536].map(DeliveryQueue.packetID) == [1, 65_535, 1])
    }

    @Test func aCleanStartDiscardsTheSession() {
        store.connect("a", 1, to: subscription("t"))
        store.publish(message("t", "x"))
        #expect(store.connect("a", 2, clean: true) == .connected(connection: 2, isPresent: false))
        #expect(store.publish(message("t", "y")) == .notFound)
        #expect(store.queued("a") == "" && store.summary.losses.abandoned == 1)
    }

    @Test func newestConnectRequestOwnsSession() {
        store.connect("a", 1, to: subscription("t"))
        store.publish(message("t", "x"))
        store.connect("a", 5, node: 2)
        #expect(store.closeReasons == [.takenOver])
        #expect(store.connect("a", 4) == .superseded(stamp: 5))
        #expect(store.send(.discard(clientID: Bytes("a"), stamp: 4)) == .superseded(stamp: 5))
        // The commands of the earlier connection no longer reach the session.
        #expect(store.send(.unsubscribe(connection: 1, [Bytes("t")])) == .gone)
        store.send(.acknowledge(connection: 1, number: 1))
        store.disconnect(1, expiry: 0)
        #expect(store.queued("a") == "x" && store.summary.connected == 1)
        #expect(store.send(.discard(clientID: Bytes("a"), stamp: nil)) == .done)
        #expect(store.closeReasons == [.deleted])
        #expect(store.send(.discard(clientID: Bytes("a"), stamp: nil)) == .notFound)
    }

    @Test func aSessionExpiresOnlyWhileItIsOffline() {
        let intervals: [UInt32] = [0, 10, 10, Connect.neverExpires]
        for (number, expiry) in intervals.enumerated() {
            store.connect("c\(number)", UInt64(number + 1), expiry: expiry)
        }
        store.wait(seconds: 50)
        #expect(store.summary.sessions == 4)
        for connection: UInt64 in 1...4 { store.disconnect(connection, expiry: connection == 3 ? 20 : nil) }
        let counts = [9, 1, 10, 5_000_000_000].map { (seconds: UInt64) in
            store.wait(seconds: seconds)
            return store.summary.sessions
        }
        #expect(counts == [3, 2, 1, 1])
    }

    @Test func aWillIsPublishedUnlessTheClientDisconnectsNormally() {
        store.connect("watcher", 1, to: subscription("w"))
        store.connect("a", 2, will: will())
        store.disconnect(2)
        #expect(store.summary.messageBytes == 0)
        store.connect("a", 3, will: Will(message("w", "bye", retain: true)))
        store.disconnect(3, will: true)
        #expect([store.queued("watcher"), store.queued(nil), store.retained()] == ["bye", "bye", "bye"])
        store.send(.acknowledge(connection: MQTTStoreCommand.noConnection, number: 1))
        #expect(store.queued(nil) == "")
    }

    @Test(arguments: [(5, 100), (100, 5)] as [(UInt32, UInt32)])
    func aWillWaitsForItsDelayOrForTheEndOfItsSession(delay: UInt32, expiry: UInt32) {
        store.connect("a", 1, expiry: expiry, will: Will(message("w", "bye", expiry: 2), delay: delay))
        store.disconnect(1, will: true)
        #expect(store.machine.nextTimeout.map { $0.milliseconds <= store.time.milliseconds + 5_000 } == true)
        store.wait(seconds: 4)
        #expect(store.queued(nil) == "")
        store.wait(seconds: 1)
        #expect(store.queued(nil) == "bye")
        // The will's own expiry interval starts when it is published.
        #expect(store.items(nil).map { store.machine.queues.messages[$0.message]?.storedAt } == [store.time])
    }

    @Test(arguments: [(0, false, "bye"), (5, false, ""), (5, true, "bye")] as [(UInt32, Bool, String)])
    func onlyResumingTheSessionWithinTheDelayCancelsAWill(delay: UInt32, clean: Bool, published: String) {
        store.connect("a", 1, will: will(delay: delay))
        store.connect("a", 2, clean: clean)
        store.wait(seconds: 10)
        #expect(store.queued(nil) == published)
    }

    @Test(arguments: [MQTTStoreCommand.nodeLost(NodeID(2)), .nodeRestarted(NodeID(2), Incarnation(2))])
    func theClientsOfALostProcessAreDisconnectedWithTheirWills(command: MQTTStoreCommand) {
        store.connect("a", 1, will: will())
        store.connect("b", 2, node: 2, will: will())
        store.apply([MQTTStoreBatch([command])])
        #expect(store.closeReasons == [.nodeLost])
        #expect(store.queued(nil) == "bye" && store.summary.sessions == 2)
        #expect(store.machine.gateways.nodesWithClients == [NodeID(1)])
    }

    @Test func aGatewaysCommandsTakeEffectOnceAndInOrder() {
        store.connect("a", 1, node: 2, to: subscription("t"))
        let commands = MQTTStoreBatch([.publish(connection: 0, packetID: 0, message("t", "x"))]).commands
        func send(_ sequence: UInt64, process: UInt32 = 1) -> Int {
            let sender = store.sender(1, process: process)
            store.apply([MQTTStoreBatch(from: sender, firstSequence: sequence, answeredThrough: 0, commands)])
            return store.items("a").count
        }
        #expect([send(1), send(1), send(3), send(2)] == [1, 1, 1, 2])
        // A new process starts at 1, and the earlier one is ignored from then on.
        #expect([send(1, process: 2), send(3), send(2)] == [3, 3, 3])
    }

    @Test func onlyTheNewCommandsOfAnOverlappingBatchAreApplied() {
        store.connect("a", 1, node: 2, to: subscription("t"))
        let commands = ["x", "y", "z"].map { MQTTStoreCommand.publish(connection: 0, packetID: 0, message("t", $0)) }
        let batches = [2, 1, 3, 3].map { store.batch(Array(commands.prefix($0)), from: store.sender(1)) }
        for batch in batches { store.apply([batch]) }
        #expect(store.queued("a") == "x y z")
        #expect(store.machine.gateways[store.sender(1)].applied == 3)
    }

    @Test func outcomesAreKeptUntilTheGatewayHasSeenThem() {
        let (sender, commands) = (store.sender(1), MQTTStoreBatch([.release(connection: 9, packetID: 1)]).commands)
        for sequence: UInt64 in 1...3 {
            store.apply([MQTTStoreBatch(from: sender, firstSequence: sequence, answeredThrough: sequence / 3, commands)]
            )
        }
        #expect(store.machine.gateways[sender].outcomes.map(\.sequence) == [2, 3])
    }

    @Test func malformedAndMisplacedCommandsAreCountedAndIgnored() {
        store.connect("a", 1, to: subscription("t"))
        let publish = MQTTStoreCommand.publish(connection: 0, packetID: 0, message("t", "x"))
        var batch = store.batch([publish], from: store.sender(1))
        batch.commands = Bytes(batch.commands.toArray() + [99] + batch.commands.toArray())
        store.apply([batch])
        store.apply([MQTTStoreBatch([publish])])
        store.send(.nodeLost(NodeID(1)))
        store.apply(headers: batch.header, bodies: Bytes())
        #expect(store.machine.faults == 4)
        #expect(store.queued("a") == "x" && store.summary.connected == 1)
    }

    @Test func aWillIsPendingForItsOwnClientUntilItIsForwarded() throws {
        let store = TestStore()
        func isPending(_ client: String) -> Bool {
            store.answer(.hasPendingWill(clientID: Bytes(client))) == .hasPendingWill(true)
        }
        store.connect("lamp", 1, expiry: 0, will: Will(message("lamp", "Offline")))
        #expect(!isPending("lamp"))
        store.disconnect(1, will: true)
        #expect(isPending("lamp") && !isPending("fan"))
        store.machine = try MQTTStoreMachine(snapshot: store.machine.snapshot)
        #expect(isPending("lamp") && !isPending("fan"))
        #expect(store.answer(.hasSession(clientID: Bytes("lamp"))) == .hasSession(true))
        store.send(.acknowledge(connection: MQTTStoreCommand.noConnection, number: 1))
        #expect(!isPending("lamp"))
        #expect(store.answer(.hasSession(clientID: Bytes("lamp"))) == .hasSession(false))
    }
}
