import MQTT
import MQTTServer
import MQTTStore
import Primitives
import QuorumQueue

extension FuzzTarget {
    /// The state machine of an MQTT store. The first byte selects what follows: entries; the length (u16) of a
    /// snapshot, the snapshot and entries; a page of a backup; or the length (u8) of an entry's headers, the headers
    /// and the bodies.
    static let mqttStore = FuzzTarget(name: "mqttstore", maximumLength: 4_096, seeds: StoreInput.seeds) { input in
        var (reader, store) = (InputReader(input), StoreInput())
        switch reader.byte() & 3 {
        case 0: store.applyEntries(&reader)
        case 1:
            guard let machine = try? MQTTStoreMachine(snapshot: reader.bytes(reader.word())) else { return }
            promiseRoundTrip(
                machine, "an MQTT snapshot", encode: StoreInput.snapshot, decode: { try MQTTStoreMachine(snapshot: $0) }
            )
            // The counters of a made-up snapshot may be at their bounds, so this only has to survive.
            guard machine.appliedIndex.rawValue < 1 << 60 else { return }
            store.machine = machine
            store.applyEntries(&reader)
            _ = store.answers()
            return
        case 2:
            guard let records = try? RestoreCommand.all(in: reader.rest()) else { return }
            store.apply(MQTTStoreBatch(records.map { .restore($0) }).commands, from: 1)
            promise(store.machine.faults == 0, "the store cannot decode an accepted backup")
        default: store.apply(headers: reader.bytes(Int(reader.byte())), bodies: reader.rest())
        }
        store.check()
    }

    /// The payloads that nodes exchange for MQTT. The first byte selects a store's requests, its events or the mesh.
    static let mqttFrames = FuzzTarget(name: "mqttframes", maximumLength: 4_096, seeds: StoreInput.frameSeeds) {
        input in
        var reader = InputReader(input)
        let (kind, bytes) = (reader.byte() % 3, reader.rest())
        guard let once = try? rewrittenFrame(bytes, kind: kind) else { return }
        promise((try? rewrittenFrame(once, kind: kind)) == once, "an MQTT frame changes in a round trip")
    }
}

private func rewrittenFrame(_ bytes: Bytes, kind: UInt8) throws -> Bytes {
    try bytes.decode { reader throws(DecodingFailure) in
        var writer = ByteWriter()
        if kind == 2 {
            try MeshHeader(decoding: &reader).encode(into: &writer)
        } else {
            try MQTTStoreFrameHeader(decoding: &reader).encode(into: &writer)
        }
        while !reader.isAtEnd {
            switch kind {
            case 0: try MQTTStoreRequest(decoding: &reader, in: bytes).encode(into: &writer)
            case 1: try MQTTStoreEvent(decoding: &reader, in: bytes).encode(into: &writer)
            default: try MeshRecord(decoding: &reader, in: bytes).encode(into: &writer)
            }
        }
        return writer.take()
    }
}

private struct StoreInput {
    var machine = MQTTStoreMachine()
    private var log: [LogIndex: Entry] = [:]
    private var time = WallTime(milliseconds: 1_000_000)

    static func snapshot(_ machine: MQTTStoreMachine) -> Bytes { encoded { machine.encodeSnapshot(into: &$0) } }

    /// Each entry has one byte for its sender (0 is the leader) and the seconds that pass, one for its length, and
    /// commands.
    mutating func applyEntries(_ reader: inout InputReader) {
        while !reader.isAtEnd {
            let head = reader.byte()
            time.milliseconds += UInt64(head >> 2) * 1_000
            apply(reader.bytes(Int(reader.byte())), from: UInt16(head & 3))
        }
    }

    mutating func apply(_ commands: Bytes, from node: UInt16) {
        let process = machine.gateways.incarnations[NodeID(node)] ?? Incarnation(1)
        let sender = MQTTStoreBatch.Sender(GatewayID(node: NodeID(node), loop: 0), process)
        let applied = machine.gateways[sender].applied
        var batch = MQTTStoreBatch(from: sender, firstSequence: applied + 1, answeredThrough: applied, commands)
        if node == 0 { batch.sender = nil }
        apply(headers: batch.header, bodies: commands)
    }

    mutating func apply(headers: Bytes, bodies: Bytes) {
        let index = machine.appliedIndex.next
        let entry = headers.withUnsafeBytes { headers in
            bodies.withUnsafeBytes {
                Entry(
                    kind: .commands, group: GroupID(1), index: index, term: Term(1), timestamp: time, headers: headers,
                    bodies: $0)
            }
        }
        var effects: [MQTTStoreEffect] = []
        log[index] = entry
        machine.apply(entry, into: &effects)
    }

    private static let queries: [MQTTStoreQuery] = [
        .summary, .sessions(SessionSelection()), .retained([Bytes("#")]), .messages([1, 2]), .export(ExportCursor()),
    ]

    func answers() -> [MQTTStoreAnswer] {
        var reader = MQTTStoreReader(machine, time: time) { message in log[message.index].flatMap(message.content) }
        return StoreInput.queries.compactMap { reader.answer($0) }
    }

    /// Checks a machine that has only applied entries.
    mutating func check() {
        guard let restored = try? MQTTStoreMachine(snapshot: StoreInput.snapshot(machine)) else {
            return promise(false, "an MQTT store cannot read its own snapshot")
        }
        var copy = self
        copy.machine = restored
        let answers = answers()
        promise(answers.count == StoreInput.queries.count, "a stored MQTT message is not in its entry")
        promise(copy.answers() == answers, "an MQTT store answers differently after a snapshot")
        // Both now deliver a message, lose their clients and let their sessions expire.
        let publish = MQTTStoreBatch([.publish(connection: 0, packetID: 0, MQTTInput.message("t/a"))]).commands
        let losses = MQTTStoreBatch((1...3).map { .nodeLost(NodeID($0)) }).commands
        for (commands, node) in [(publish, 1), (losses, 0), (Bytes(), 0)] as [(Bytes, UInt16)] {
            apply(commands, from: node)
            copy.apply(commands, from: node)
            promise(
                StoreInput.snapshot(copy.machine) == StoreInput.snapshot(machine),
                "an MQTT store behaves differently after a snapshot")
            time.milliseconds += 100_000
            copy.time = time
        }
    }
}

// MARK: Seeds

extension StoreInput {
    private static var upgrade: MQTTStoreCommand { .upgrade(.third(workPerStep: 4)) }

    private static var commands: [MQTTStoreCommand] {
        [
            .configure(MQTTStoreLimits()),
            .connect(connection: 1, SessionRequest(MQTTInput.connect("a"), user: "u", stamp: 1)),
            .subscribe(connection: 1, MQTTInput.subscriptions),
            .publish(connection: 1, packetID: 1, MQTTInput.message("t/a", .exactlyOnce, retain: true)),
            .publish(connection: 0, packetID: 0, MQTTInput.message("t/b")),
            .connect(connection: 2, SessionRequest(MQTTInput.connect("b"), user: "u", stamp: 2)),
            .subscribe(connection: 2, MQTTInput.subscriptions), .received(connection: 1, number: 1),
            .acknowledge(connection: 1, number: 2), .release(connection: 1, packetID: 1),
            .disconnect(connection: 1, expiry: 9, publishesWill: true, sentThrough: 2),
            .unsubscribe(connection: 2, [Bytes("#")]), .clearRetainedPart(filter: Bytes("t/b"), below: 9),
            .clearRetained(filter: Bytes("t/+")),
            .restore(.session(clientID: Bytes("c"), user: Bytes("u"), expiry: 9, MQTTInput.subscriptions)),
            .discard(clientID: Bytes("b"), stamp: nil),
        ]
    }

    private static func entries(_ commands: some Sequence<MQTTStoreCommand>, head: UInt8 = 5) -> [UInt8] {
        commands.flatMap { command -> [UInt8] in
            let bytes = MQTTStoreBatch([command]).commands.toArray()
            return [head, UInt8(bytes.count)] + bytes
        }
    }

    private static func store(after count: Int, isUpgraded: Bool = true) -> StoreInput {
        var store = StoreInput()
        if isUpgraded { store.apply(MQTTStoreBatch([upgrade]).commands, from: 0) }
        for command in commands.prefix(count) { store.apply(MQTTStoreBatch([command]).commands, from: 1) }
        return store
    }

    static func seeds() -> [[UInt8]] {
        let own: [MQTTStoreCommand] = [
            .relocate(id: 2, MQTTInput.message("t/a")), .nodeLost(NodeID(1)), .nodeRestarted(NodeID(1), Incarnation(2)),
        ]
        var seeds: [[UInt8]] = [[0] + entries(commands), [0] + entries([upgrade], head: 4) + entries(commands)]
        for count in [5, 8, 11] {
            let store = store(after: count, isUpgraded: count != 8)
            let state = snapshot(store.machine).toArray()
            let length = [UInt8(state.count & 255), UInt8(state.count >> 8)]
            seeds.append([[0], entries(commands.prefix(count)), entries(own, head: 4)].flatMap(\.self))
            seeds.append([[1], length, state, entries(commands.dropFirst(count))].flatMap(\.self))
            if case .export(let page, _)? = store.answers().last { seeds.append([2] + page.toArray()) }
        }
        let sender = MQTTStoreBatch.Sender(GatewayID(node: NodeID(1), loop: 0), Incarnation(1))
        let batch = MQTTStoreBatch(
            from: sender, firstSequence: 1, answeredThrough: 0, MQTTStoreBatch(commands).commands)
        return seeds + [
            [[3, UInt8(batch.header.count)], batch.header.toArray(), batch.commands.toArray()].flatMap(\.self)
        ]
    }

    static func frameSeeds() -> [[UInt8]] {
        let (message, name) = (MQTTInput.message("t/a"), Bytes("a"))
        let requests: [MQTTStoreRequest] =
            [.attach(answeredThrough: 1, filterVersion: 1), .commands(firstSequence: 1, answeredThrough: 0, name)]
            + queries.map { .query(id: 1, $0) }
        let events: [MQTTStoreEvent] =
            [
                .attached(lastStamp: 1, connections: [1]), .filter(name, .all), .message(message),
                .keep(id: 1, message), .kept(id: 1), .forget(id: 1),
                .resumed(connection: 1, MQTTInput.subscriptions),
                .outcome(sequence: 1, .recorded(session: 1, serial: 1)),
            ] + store(after: 8).answers().map { .answer(id: 1, $0) }
        let records: [MeshRecord] = [
            .stateBegins(hasMissed: true), .interest(vhost: name, filter: name, .kept),
            .claim(vhost: name, clientID: name, stamp: 1), .storeFilters(vhost: name, store: GroupID(1), version: 1),
            .message(vhost: name, nil, message), .forwarded(MessageOrigin(publisher: 1, number: 1)),
        ]
        // Every field of both headers is a small number. The mesh's third field is the number of event loops.
        let (storeHeader, meshHeader): ([UInt8], [UInt8]) = ([1, 0, 1, 1, 1], [1, 0, 2, 0, 1, 1, 1, 1, 1, 1])
        func frame(_ kind: UInt8, _ encode: (inout ByteWriter) -> Void) -> [UInt8] {
            [kind] + (kind == 2 ? meshHeader : storeHeader) + encoded(encode).toArray()
        }
        return requests.map { frame(0, $0.encode) } + events.map { frame(1, $0.encode) }
            + records.map { frame(2, $0.encode) }
    }
}
