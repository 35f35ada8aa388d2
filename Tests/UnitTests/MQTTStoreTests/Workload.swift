import MQTT
import MQTTStore
import Primitives

/// Applies random entries to a store. It reads the store's state, so that most commands have an effect.
final class Workload {
    static let clients = ["a", "b", "c", "d"]

    let store = TestStore(rules: nil)
    private var random: SeededRandom
    private var serial: UInt64 = 0

    private let upgradeAt: Int
    private let hasVersion3: Bool

    /// - Parameters:
    ///   - upgradeAt: the number of entries under version 1. The steps of version 2 are then so short that most jobs
    ///     take several entries.
    ///   - hasVersion3: whether version 3 follows after as many entries again.
    init(seed: UInt64, upgradeAt: Int = 40, hasVersion3: Bool = false) {
        (random, self.upgradeAt, self.hasVersion3) = (SeededRandom(seed: seed), upgradeAt, hasVersion3)
    }

    private func pick<Value>(_ values: [Value]) -> Value { values[Int(random.next(below: UInt64(values.count)))] }

    private func randomMessage() -> MQTTMessage {
        serial += 1
        return message(
            pick(["t/1", "t/2", "u"]), random.oneIn(10) ? "" : "m\(serial)", pick(QoS.allCases + [.atLeastOnce]),
            retain: random.oneIn(4), expiry: pick([nil, nil, 3, 30]))
    }

    private func randomSubscription() -> MQTTSubscription {
        let filter = pick(["#", "t/+", "t/1", "u", "$share/g/t/#", "$share/g/t/#", "$share/h/#"])
        return subscription(filter, pick([0, 1, 2, 0x09, 0x12, 0x21]), id: pick([0, 1, 200]))
    }

    func step() {
        store.time.milliseconds += random.next(below: 1_000)
        guard store.log.count != upgradeAt else {
            return store.apply([MQTTStoreBatch([.upgrade(.second(workPerStep: pick([1, 5, 40])))])])
        }
        if hasVersion3, store.log.count >= 2 * upgradeAt, store.machine.rules.version < 3 || random.oneIn(8) {
            return stepOfVersion3()
        }
        guard !random.oneIn(15) else { return store.apply([MQTTStoreBatch([leaderCommand()])]) }
        let client = pick(Workload.clients)
        let ownerNode = random.oneIn(12) ? nil : store.session(client)?.connection?.gateway.node.rawValue
        let commands = (0...random.next(below: 3)).map { _ in command(for: client) }
        let sender = store.sender(ownerNode ?? pick([1, 2]))
        let (start, batch) = (store.batch([commands[0]], from: sender), store.batch(commands, from: sender))
        store.apply(random.oneIn(10) ? [start, batch] : [batch])
    }

    private func stepOfVersion3() {
        guard store.machine.rules.version == 3, !random.oneIn(4) else {
            let limit: UInt32? = store.machine.rules.version == 3 ? pick([nil, nil, nil, 10, .max]) : nil
            return store.apply([MQTTStoreBatch([.upgrade(.third(workPerStep: pick([1, 40]), expiryLimit: limit))])])
        }
        store.time.milliseconds += pick([50_000_000, 90_000_000])
        store.apply([MQTTStoreBatch(random.oneIn(3) ? [.diskAlarm] : [])])
    }

    private func leaderCommand() -> MQTTStoreCommand {
        let node: UInt16 = pick([1, 2])
        let storedMessages = Array(store.machine.queues.messages.messages(after: 0))
        if random.oneIn(2), let first = storedMessages.first, let content = store.content(first) {
            return .relocate(id: first.id, content)
        }
        let next = Incarnation(store.sender(node).incarnation.rawValue + 1)
        return random.oneIn(2) ? .nodeLost(NodeID(node)) : .nodeRestarted(NodeID(node), next)
    }

    private func command(for client: String) -> MQTTStoreCommand {
        guard let session = store.session(client), let connection = session.connection?.number, !random.oneIn(20) else {
            return random.oneIn(3) ? connect(client) : commandWithoutSession(client)
        }
        let delivery = session.queue.first + pick([0, 0, 0, 1, 2])
        switch random.next(below: 16) {
        case 0:
            return .disconnect(
                connection: connection, expiry: pick([nil, nil, 0, 20]), publishesWill: random.oneIn(2),
                sentThrough: delivery)
        case 1...3: return .subscribe(connection: connection, [randomSubscription(), randomSubscription()])
        case 4: return .unsubscribe(connection: connection, [randomSubscription().filter])
        case 5...7:
            return .publish(
                connection: connection, packetID: pick([0, 1, 2]), checksum: UInt32(serial % 2), randomMessage())
        case 8: return .publish(connection: connection, packetID: 3, nil)
        case 9: return .release(connection: connection, packetID: pick([1, 2, 3]))
        case 10: return .received(connection: connection, number: delivery)
        default: return .acknowledge(connection: connection, number: delivery)
        }
    }

    private func connect(_ client: String) -> MQTTStoreCommand {
        var packet = Connect(.v5, clientID: client)
        (packet.cleanStart, packet.sessionExpiry) = (random.oneIn(5), pick([0, 5, 60, Connect.neverExpires]))
        if hasVersion3 && random.oneIn(2) { packet.sessionExpiry = pick([86_400, Connect.neverExpires]) }
        packet.receiveMaximum = pick([1, 2, .max])
        if random.oneIn(2) { packet.will = Will(randomMessage(), delay: pick([0, 2, 10])) }
        serial += 1
        return .connect(connection: serial, SessionRequest(packet, user: "ann", stamp: random.oneIn(10) ? 1 : serial))
    }

    private func commandWithoutSession(_ client: String) -> MQTTStoreCommand {
        switch random.next(below: 14) {
        case 0:
            var limits = MQTTStoreLimits()
            (limits.queuedMessages, limits.totalQueuedMessages) = (pick([4, 50]), pick([20, 500]))
            (limits.retainedMessages, limits.dropsOverflow) = (pick([2, 9]), random.oneIn(2))
            return .configure(limits)
        case 1: return .discard(clientID: Bytes(client), stamp: pick([nil, 1, serial + 1]))
        case 2:
            guard store.machine.rules.isVersion2 else { return .clearRetained(filter: Bytes("t/+")) }
            return .clearRetainedPart(filter: Bytes("t/+"), below: pick([nil, serial + 1]))
        case 3: return .acknowledge(connection: 0, number: store.machine.queues.sessions[0]?.queue.first ?? 0)
        case 4...7: return .restore(backupRecord(client))
        default: return .publish(connection: 0, packetID: 0, randomMessage())
        }
    }

    private func backupRecord(_ client: String) -> RestoreCommand {
        let first = store.machine.queues.messages.messages(after: 0).first { _ in true }
        switch (random.next(below: 7), first) {
        case (0, _): return .finish
        case (1, _): return .retained(storedAt: store.time, randomMessage())
        case (2...3, _):
            return .session(clientID: Bytes(client), user: Bytes("bob"), expiry: 30, [randomSubscription()])
        case (4...5, let first?):
            let owner: RestoreCommand.QueueOwner =
                random.oneIn(3) ? .sharedSubscription(filter: Bytes("$share/g/t/#")) : .session(clientID: Bytes(client))
            return .deliveries(owner, position: 0, [QueuedMessage(first)])
        default: return .message(key: first?.id ?? 1, storedAt: store.time, randomMessage())
        }
    }
}
