import MQTT
import MQTTStore
import Primitives
import Testing

func written(_ body: (inout ByteWriter) -> Void) -> Bytes {
    var writer = ByteWriter()
    body(&writer)
    return writer.take()
}

func message(
    _ topic: String, _ payload: String, _ qos: QoS = .atLeastOnce, retain: Bool = false, expiry: UInt32? = nil
) -> MQTTMessage {
    written { if let expiry { $0.write(.messageExpiry, expiry) } }.withUnsafeBytes { encoded in
        let properties = (try? Properties(encoded, allowing: [.messageExpiry])) ?? Properties()
        return Bytes(topic).withUnsafeBytes { topic in
            Bytes(payload).withUnsafeBytes {
                MQTTMessage(topic: topic, qos: qos, retain: retain, properties: properties, payload: $0)
            }
        }
    }
}

/// - Parameter options: the options byte of a SUBSCRIBE packet, whose lowest two bits are the QoS.
func subscription(_ filter: String, _ options: UInt8 = 1, id: UInt32 = 0) -> MQTTSubscription {
    MQTTSubscription(Bytes(filter), SubscriptionOptions(byte: options) ?? .init(qos: .atMostOnce), identifier: id)
}

extension MQTTStoreMachine {
    var snapshot: Bytes { written { encodeSnapshot(into: &$0) } }
}

/// A machine with its log and a clock. It numbers the commands as gateways do.
final class TestStore {
    var machine = MQTTStoreMachine()
    var log: [Entry] = []
    /// The effects of the last entry.
    var effects: [MQTTStoreEffect] = []
    var time = WallTime(milliseconds: 1_000_000)

    /// - Parameter rules: nil for version 1.
    init(rules: MQTTStoreRules? = .third(), _ change: ((inout MQTTStoreLimits) -> Void)? = nil) {
        if let rules { apply([MQTTStoreBatch([.upgrade(rules)])]) }
        guard let change else { return }
        var limits = MQTTStoreLimits()
        change(&limits)
        send(.configure(limits))
    }

    var summary: MQTTStoreSummary { MQTTStoreSummary(machine, listsShared: true) }

    func apply(_ batches: [MQTTStoreBatch]) {
        let headers = written { writer in batches.forEach { writer.write($0.header) } }
        apply(headers: headers, bodies: written { writer in batches.forEach { writer.write($0.commands) } })
    }

    func apply(headers: Bytes, bodies: Bytes) {
        let entry = headers.withUnsafeBytes { headers in
            bodies.withUnsafeBytes {
                Entry(
                    kind: .commands, group: GroupID(7), index: machine.appliedIndex.next, term: Term(1),
                    timestamp: time,
                    headers: headers, bodies: $0)
            }
        }
        log.append(entry)
        effects = []
        machine.apply(entry, into: &effects)
    }

    func wait(seconds: UInt64) {
        time.milliseconds += seconds * 1_000
        apply([])
    }

    /// Applies empty entries while the store asks for one, and returns the work of each.
    @discardableResult func finishJobs() -> [Int] {
        var work: [Int] = []
        while let due = machine.nextTimeout, due <= time, work.count < 10_000 {
            apply([])
            work.append(machine.work)
        }
        return work
    }

    func sender(_ node: UInt16, process: UInt32? = nil) -> MQTTStoreBatch.Sender {
        let knownIncarnation = machine.gateways.incarnations[NodeID(node)]?.rawValue
        return MQTTStoreBatch.Sender(
            GatewayID(node: NodeID(node), loop: 0), Incarnation(process ?? knownIncarnation ?? 1))
    }

    /// The next batch of a gateway that has seen all its outcomes.
    func batch(_ commands: [MQTTStoreCommand], from sender: MQTTStoreBatch.Sender) -> MQTTStoreBatch {
        let applied = machine.gateways[sender].applied
        return MQTTStoreBatch(
            from: sender, firstSequence: applied + 1, answeredThrough: applied, MQTTStoreBatch(commands).commands)
    }

    @discardableResult func send(_ command: MQTTStoreCommand, node: UInt16 = 1) -> MQTTStoreOutcome {
        apply([batch([command], from: sender(node))])
        return machine.gateways[sender(node)].outcomes.first?.outcome ?? .done
    }

    // MARK: Commands

    /// `stamp` orders the connect requests of one client: the highest wins. It defaults to `connection`.
    @discardableResult func connect(
        _ client: String, _ connection: UInt64, node: UInt16 = 1, stamp: UInt64? = nil, clean: Bool = false,
        expiry: UInt32 = 100, receiveMaximum: UInt16 = 100, will: Will? = nil, to filters: MQTTSubscription...
    ) -> MQTTStoreOutcome {
        var packet = Connect(.v5, clientID: client)
        (packet.cleanStart, packet.sessionExpiry, packet.receiveMaximum) = (clean, expiry, receiveMaximum)
        packet.will = will
        let request = SessionRequest(packet, user: "ann", stamp: stamp ?? connection)
        let outcome = send(.connect(connection: connection, request), node: node)
        if !filters.isEmpty { send(.subscribe(connection: connection, filters), node: node) }
        return outcome
    }

    func disconnect(_ connection: UInt64, expiry: UInt32? = nil, will: Bool = false, sent: UInt64 = 0) {
        send(.disconnect(connection: connection, expiry: expiry, publishesWill: will, sentThrough: sent))
    }

    @discardableResult func publish(_ message: MQTTMessage, from connection: UInt64 = 0, id: UInt16 = 0)
        -> MQTTStoreOutcome
    {
        send(.publish(connection: connection, packetID: id, checksum: message.checksum, message))
    }

    // MARK: Reading

    func content(_ message: StoredMessage) -> MQTTMessage? { message.content(in: log[Int(message.index.rawValue) - 1]) }

    func payload(_ id: UInt64) -> String {
        machine.queues.messages[id].flatMap(content).map { String(decoding: $0.payload) } ?? "missing"
    }

    func session(_ client: String) -> StoredSession? {
        machine.queues.sessions.clients[Bytes(client)].flatMap { machine.queues.sessions[$0] }
    }

    /// The unfinished deliveries of a client, or the wills that wait to be forwarded if `client` is nil.
    func items(_ client: String?) -> [QueuedMessage] {
        let owner = client.map(session) ?? machine.queues.sessions[StoredSession.wills]
        guard let queue = owner?.queue else { return [] }
        return (queue.first..<queue.next).compactMap { queue[$0] }
    }

    /// The payloads of `items`, separated by spaces.
    func queued(_ client: String?) -> String {
        items(client).map { $0.state == .waiting ? payload($0.message) : "released" }.joined(separator: " ")
    }

    func retained(_ filter: String = "#") -> String {
        machine.retained.messages(matching: Bytes(filter)).map(payload).joined(separator: " ")
    }

    /// The reasons for which the last entry closed connections.
    var closeReasons: [CloseReason] {
        effects.compactMap { if case .closed(_, _, let reason) = $0 { reason } else { nil } }
    }

    func answer(_ query: MQTTStoreQuery) -> MQTTStoreAnswer? {
        var reader = MQTTStoreReader(machine, time: time, content: content)
        return reader.answer(query)
    }

    /// Reads the pages of a backup, and calls `between` after each.
    func export(between: () -> Void = {}) throws -> [[RestoreCommand]] {
        var (pages, cursor): ([[RestoreCommand]], ExportCursor?) = ([], ExportCursor())
        while let current = cursor, case .export(let page, let next)? = answer(.export(current)) {
            pages.append(try RestoreCommand.all(in: page))
            cursor = next.flatMap { ExportCursor(token: $0.token) }
            between()
        }
        #expect(pages.last?.last == .finish)
        return pages
    }

    func restore(_ records: some Sequence<RestoreCommand>) {
        apply([batch(records.map { .restore($0) }, from: sender(1))])
    }
}
