import AMQP
import AMQP10
import AMQP10Server
import Gateway
import Primitives

// Rows whose size is the number of deliveries in an AMQP 1.0 transaction.
extension GrowthRow {
    static var transactions: [GrowthRow] {
        [
            GrowthRow("settle-in-transaction", 16_000, reduced: 4_000) { bench, size in
                let client = try publisher(bench)
                for _ in 0..<size { client.publish(key: "q", body: body()) }
                try client.awaitConfirms()
                let receiver = try TransactionalReceiver(bench, taking: size)
                return {
                    for isSettled in [false, true] { try receiver.disposeOfEach(isSettled: isSettled) }
                    try receiver.commit()
                }
            }
        ]
    }
}

/// An AMQP 1.0 client that holds messages of the queue `q`, and has one open transaction.
private final class TransactionalReceiver: ConnectionTransport {
    /// So many dispositions are about one read from a socket.
    private static let framesPerTurn = 4_000

    private unowned let bench: GrowthBench
    private var connection: AMQP10Connection?
    private var outgoing = ByteWriter()
    private var deliveries: UInt32 = 0
    private var requests: UInt32 = 0
    private var answers: [DeliveryState?] = []
    private var transaction = Bytes()

    init(_ bench: GrowthBench, taking count: Int) throws {
        self.bench = bench
        let endpoints = ConnectionEndpoints(
            peerHost: "127.0.0.1", peerPort: 40_000, host: "127.0.0.1", port: 5_672, origin: .loopback)
        connection = bench.node.gateway.accept(AMQP10Connection.self, transport: self, endpoints: endpoints)
        outgoing.write(AMQP10ProtocolHeader.amqp.bytes)
        send(.open(.init(containerID: "growth")))
        send(.begin(.init(nextOutgoingID: 0, incomingWindow: 1 << 30, outgoingWindow: 1 << 30)))
        var coordinator = Performative.Attach.sender(name: "coordinator", to: nil)
        (coordinator.handle, coordinator.target) = (0, .coordinator(capabilities: []))
        var receiver = Performative.Attach.receiver(name: "receiver", from: "/queues/q")
        receiver.handle = 1
        for link in [coordinator, receiver] { send(.attach(link)) }
        var flow = Performative.Flow(
            nextIncomingID: 0, incomingWindow: 1 << 30, nextOutgoingID: 0, outgoingWindow: 1 << 30)
        flow.link = Performative.Flow.Link(handle: 1)
        flow.link?.credit = UInt32(count)
        send(.flow(flow))
        guard case .declared(let id)? = try request(0x31, []) else { throw CostFailure("no transaction was declared") }
        transaction = id
        try bench.run("\(count) deliveries") { deliveries == count }
    }

    /// Sends one frame for each delivery: its outcome in the transaction, or its settlement.
    func disposeOfEach(isSettled: Bool) throws {
        let state: DeliveryState? = isSettled ? nil : .transactional(transaction: transaction, outcome: .accepted)
        for id in 0..<deliveries {
            send(.disposition(.init(role: .receiver, first: id, last: id, isSettled: isSettled, state: state)))
            if Int(id + 1).isMultiple(of: Self.framesPerTurn) { try flush() }
        }
    }

    /// Commits the transaction, and disconnects.
    func commit() throws {
        guard try request(0x32, [.binary(transaction)]) == .accepted else { throw CostFailure("the commit failed") }
        bench.execute { [self] in connection.take()?.disconnected() }
    }

    /// Sends `declare` (0x31) or `discharge` (0x32), and returns the outcome.
    private func request(_ descriptor: UInt64, _ fields: [AMQP10Value]) throws -> DeliveryState? {
        var message = ByteWriter()
        var transfer = Transfer(handle: 0)
        message.writeAMQP10Descriptor(.value)
        message.writeAMQP10(.described(descriptor: .ulong(descriptor), .list(fields)))
        transfer.deliveryID = requests
        requests += 1
        message.withUnsafeBytes { _ = outgoing.write(transfer, payload: $0, channel: 0, maximumSize: 512) }
        try flush()
        try bench.run("the coordinator's answer") { !answers.isEmpty }
        return answers.removeFirst()
    }

    private func send(_ performative: Performative) {
        outgoing.write(AMQP10Frame.performative(performative, channel: 0))
    }

    private func flush() throws {
        bench.execute { [self] in _ = outgoing.take().withUnsafeBytes { connection?.receive($0) } }
        try bench.run("a read") { outgoing.isEmpty }
    }

    // MARK: ConnectionTransport

    var isWritable: Bool { true }
    var waitingBytes: Int { 0 }

    func write(_ bytes: UnsafeRawBufferPointer) {
        var offset = bytes.starts(with: AMQP10ProtocolHeader.amqp.bytes) ? AMQP10ProtocolHeader.size : 0
        while offset < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
            guard let size = try? AMQP10Frame.size(in: rest), size <= rest.count else {
                bench.lastError = "the broker wrote half a frame"
                return
            }
            offset += size
            switch try? AMQP10Frame(UnsafeRawBufferPointer(rebasing: rest[..<size])) {
            case .transfer?: deliveries += 1
            case .performative(.disposition(let answer), _)? where answer.role == .receiver:
                answers.append(answer.state)
            default: break
            }
        }
    }

    func setReading(_ isOn: Bool) {}

    func close() {}
}
