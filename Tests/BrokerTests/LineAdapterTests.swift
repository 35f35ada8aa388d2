import AMQP
import Gateway
import Primitives
import QuorumQueue
import Testing
import Topology

/// A whole adapter: `USER name password`, `PUB queue text` and `GET queue`, a line each. It has no check of its own.
private final class LineAdapter: ProtocolAdapter, AdapterChannel {
    static let name = "lines"

    private let gateway: GatewayConnection
    private let transport: any ConnectionTransport
    private var channel: GatewayChannel?
    /// The first one is under way.
    private var lines: [String] = []

    init(_ gateway: GatewayConnection, transport: any ConnectionTransport) {
        self.gateway = gateway
        self.transport = transport
    }

    func receive(_ buffer: UnsafeRawBufferPointer) -> Int {
        guard let end = buffer.lastIndex(of: UInt8(ascii: "\n")) else { return 0 }
        let isIdle = lines.isEmpty
        lines += String(decoding: buffer[..<end], as: UTF8.self).split(separator: "\n").map(String.init)
        if isIdle { performFirst() }
        return end + 1
    }

    private func performFirst() {
        guard let words = lines.first?.split(separator: " ", maxSplits: 2).map(String.init) else { return }
        switch (words.first, words.count, channel) {
        case ("USER", 3, nil): logIn(words[1], words[2])
        case ("PUB", 3, let channel?):
            channel.publisher.publish(Bytes(words[2]), to: "", key: words[1], properties: BasicProperties().encoded()) {
                if let refusal = $0 { self.answer("ERR \(refusal.text)") }
            }
        case ("GET", 2, let channel?):
            Operations(on: channel) { self.channel != nil }.take(from: words[1]) { result in
                channel.settleHeld(.settle)
                switch result {
                case .success(let taken): self.answer(taken.map { "MSG " + String(decoding: $0.body) } ?? "EMPTY")
                case .failure(let refusal): self.answer("ERR \(refusal.text)")
                }
            }
        default: answer("ERR what?")
        }
    }

    private func logIn(_ user: String, _ password: String) {
        do {
            try gateway.logIn(user, password: Array(password.utf8))
            try gateway.open("/")
            channel = try gateway.openChannel()
        } catch {
            return fail(error)
        }
        channel?.adapter = self
        channel?.publisher.mode = .confirming
        answer("OK")
    }

    private func answer(_ line: String) {
        Bytes(line).withUnsafeBytes { transport.write($0) }
        lines = Array(lines.dropFirst())
        performFirst()
    }

    func confirmsAreDue() { gateway.markDirty() }

    func flush() {
        var isAck: Bool?
        channel?.publisher.takeConfirms { isAck = $0.isAck }
        if let isAck { answer(isAck ? "STORED" : "REFUSED") }
    }

    func wanted(after rest: UnsafeRawBufferPointer) -> Int { 1 }
    func setReading(_ isOn: Bool) { transport.setReading(isOn) }
    func becameWritable() {}
    func fail(_ refusal: Refusal) { shutDown(refusal.text) }

    func shutDown(_ reason: String) {
        lines = []
        answer("BYE \(reason)")
        disconnected()
        transport.close()
    }

    func disconnected() {
        channel?.end()
        channel = nil
        gateway.disconnected()
    }
}

/// What the gateway gives an adapter for nothing.
@Suite struct LineAdapterTests {
    private final class Client: ConnectionTransport {
        private let cluster: FakeCluster
        private var adapter: LineAdapter?
        private var heard: [String] = []
        let isWritable = true
        private(set) var isReading = true

        init(_ cluster: FakeCluster, node: Int = 1) {
            self.cluster = cluster
            let ends = ConnectionEndpoints(peerHost: "::1", peerPort: 1, host: "::1", port: 2, isLoopback: true)
            adapter = cluster[node].broker.accept(LineAdapter.self, transport: self, endpoints: ends)
        }

        func say(_ lines: String...) -> [String] {
            _ = Bytes(lines.map { $0 + "\n" }.joined()).withUnsafeBytes { adapter?.receive($0) }
            cluster.run()
            defer { heard = [] }
            return heard
        }

        func write(_ bytes: UnsafeRawBufferPointer) { heard.append(String(decoding: bytes, as: UTF8.self)) }
        func setReading(_ isOn: Bool) { isReading = isOn }
        func close() { adapter = nil }
    }

    private func start(_ configuration: BrokerConfiguration = BrokerConfiguration()) -> FakeCluster {
        let cluster = FakeCluster(nodes: 3, configuration: configuration)
        TestClient.open(cluster).send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        cluster.change(.putUser(UserRecord(name: "ann", passwordHash: PasswordHash(password: "a", salt: 7), tags: [])))
        cluster.change(.setPermissions(user: "ann", vhost: "/", configure: "^$", write: "^$", read: "^q$"))
        return cluster
    }

    @Test func messagesPassBetweenAdapters() {
        let cluster = start()
        let (client, other) = (Client(cluster, node: 2), TestClient.open(cluster, node: 3))
        #expect(
            client.say("USER guest guest", "PUB q one", "PUB q two", "GET q") == ["OK", "STORED", "STORED", "MSG one"])
        other.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        other.publish("three", key: "q")
        #expect(other.hear() == ["get-ok 1 of 0 [two]"])
        #expect(client.say("GET q", "GET q", "GET p") == ["MSG three", "EMPTY", "ERR no queue 'p' in vhost '/'"])
        let spoken = [2, 3].map { cluster[$0].broker.connectionSnapshots().map(\.protocolName) }
        #expect(spoken == [["lines"], ["AMQP 0-9-1"]])
    }

    @Test func confirmsWaitForTheQueue() throws {
        let cluster = start()
        let (client, group) = (Client(cluster), try #require(cluster.group("q")))
        cluster.depose(group)
        #expect(client.say("USER guest guest", "PUB q one") == ["OK"])
        cluster.elect(NodeID(3), group)
        #expect(client.say() == ["STORED"])
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }

    @Test func permissionsHold() {
        let cluster = start()
        #expect(Client(cluster).say("USER ann b") == ["BYE wrong user or password"])
        let ann = Client(cluster)
        #expect(
            ann.say("USER ann a", "GET q", "GET p", "PUB q one") == [
                "OK", "EMPTY", "ERR read access to queue 'p' in vhost '/' refused for user 'ann'",
                "ERR write access to exchange 'amq.default' in vhost '/' refused for user 'ann'",
            ])
        cluster.change(.deleteUser("ann"))
        #expect(ann.say() == ["BYE user 'ann' is deleted"])
    }

    @Test func limitsAndAlarmsHold() {
        var configuration = BrokerConfiguration()
        configuration.maxMessageSize = 3
        configuration.resourceLimits = ResourceLimits(memory: 1_000)
        let cluster = start(configuration)
        cluster.change(.setLimit(.connections, of: .user("ann"), 0))
        #expect(
            Client(cluster).say("USER ann a") == [
                "BYE connection refused for user 'ann': user connection limit (0) is reached"
            ])
        let client = Client(cluster)
        #expect(
            client.say("USER guest guest", "PUB q four") == [
                "OK", "ERR message size 4 is larger than configured max size 3",
            ])
        cluster[2].broker.observe(ResourceReading(memoryUsed: 2_000, diskFree: nil))
        cluster.run()
        #expect(client.say("PUB q one") == ["STORED"] && !client.isReading)
    }
}
