import Gateway
import Primitives
import QuorumQueue
import STOMP
import STOMPServer

/// A `SimulatedClient` on a STOMP connection of its own. Receipts are its confirms.
///
/// The client draws its protocol version, and an acknowledgement mode for each subscription. It pipelines its frames,
/// which reach the broker in chunks of any size.
final class SimulatedSTOMPClient: SimulatedConnectionClient {
    private enum State {
        case open
        /// DISCONNECT was sent. `done` is called when its receipt arrives.
        case disconnecting(done: () -> Void)
        case ended
    }

    private typealias Header = (name: StaticString, value: String?)

    /// Subscription IDs contain a colon, which versions 1.1 and 1.2 escape.
    private static let idPrefix = "id:"

    let socket: SimulatedSocket
    var onEvent: (ClientEvent) -> Void = { _ in }
    private let gateway: GatewayConnection
    private let parser = STOMPParser()
    private var random: SeededRandom
    private var state = State.open

    private var lastReceipt = 0
    /// The messages that are not confirmed, in order. A receipt also confirms the earlier ones that asked for none.
    private var publishes: [(receipt: String?, message: UInt64)] = []
    /// The other frames that are not answered. CONNECT is answered without a receipt.
    private var requests: [(receipt: String?, command: STOMPCommand)] = [(nil, .connect)]
    private var modes: [String: SubscriptionOptions.Acknowledgement] = [:]
    private var lastDelivery: UInt64 = 0
    private var unsettled: [(tag: UInt64, consumer: String, id: String)] = []

    private var simulation: Simulation { socket.process.simulation }
    private var version: STOMPVersion { parser.version }

    /// Connects to the virtual host `/` as `guest`. Fails if the broker accepts no client.
    init?(_ socket: SimulatedSocket, seed: UInt64) {
        guard let adapter = socket.connect(to: STOMPConnection.self, port: 61_613) else { return nil }
        self.socket = socket
        random = SeededRandom(seed: seed)
        gateway = adapter.gatewayConnection
        socket.onRead = { [weak self] in self?.decode($0) }
        let offeredVersions = STOMPVersion.allCases.prefix(1 + Int(random.next(below: 3)))
        parser.version = offeredVersions.last ?? .v1_0
        let acceptVersionHeader = version == .v1_0 ? nil : offeredVersions.map(\.rawValue).joined(separator: ",")
        let heartbeat = version != .v1_0 && random.oneIn(2) ? "0,1000" : nil
        send(
            .connect,
            [
                ("accept-version", acceptVersionHeader), ("host", "/"), ("login", "guest"), ("passcode", "guest"),
                ("heart-beat", heartbeat),
            ])
    }

    var isOpen: Bool {
        if case .open = state { socket.isConnected } else { false }
    }

    var isGone: Bool {
        if case .ended = state { gateway.adapter == nil } else { false }
    }

    var unconfirmed: [UInt64] {
        publishes[..<((publishes.lastIndex { $0.receipt != nil } ?? -1) + 1)].map(\.message)
    }

    var pendingRequest: String? { requests.first.map { "\($0.command.name)" } }

    // MARK: Operations

    func publish(_ message: OutgoingMessage) {
        let receipt = !simulation.isDraining && random.oneIn(8) ? nil : newReceipt()
        publishes.append((receipt, message.stamp.message))
        simulation.refusals.sent(message, through: socket.process)
        let prefix = message.exchange.isEmpty ? "/amq/queue/" : "/exchange/\(message.exchange)/"
        let headers: [Header] = [
            ("destination", prefix + message.routingKey), ("receipt", receipt),
            ("priority", message.options.priority.map { "\($0)" }),
            ("expiration", message.options.expiration.map { "\($0)" }),
            ("x-delay", message.options.delay.map { "\($0)" }),
            ("x-publisher-name", message.isNumbered ? message.publisherName : nil),
            ("x-publishing-id", message.isNumbered ? "\(message.stamp.number)" : nil),
        ]
        send(.send, headers + message.headers.map { ($0.name, $0.value) }, body: message.body)
    }

    func subscribe(_ consumer: SimulatedConsumer, to queue: String) {
        precondition(!consumer.isExclusive, "STOMP has no exclusive consumers")
        let (mode, name): (SubscriptionOptions.Acknowledgement, String) =
            consumer.isAutoAck
            ? (.automatic, "auto") : random.oneIn(2) ? (.cumulative, "client") : (.individual, "client-individual")
        modes[consumer.tag] = mode
        request(
            .subscribe,
            [
                ("destination", "/amq/queue/" + queue), ("id", Self.idPrefix + consumer.tag), ("ack", name),
                ("prefetch-count", "\(consumer.prefetch)"), ("x-priority", consumer.hasPriority ? "1" : nil),
            ])
    }

    func unsubscribe(_ consumer: SimulatedConsumer) { request(.unsubscribe, [("id", Self.idPrefix + consumer.tag)]) }

    /// The subscription's mode decides whether its earlier deliveries are included, whatever `isCumulative` asks for.
    func settle(_ tag: UInt64, as settlement: ClientSettlement, isCumulative: Bool) -> [UInt64] {
        guard let delivery = unsettled.first(where: { $0.tag == tag }) else { return [] }
        let includesEarlier = modes[delivery.consumer] == .cumulative
        let settled = unsettled.filter {
            $0.tag == tag || includesEarlier && $0.consumer == delivery.consumer && $0.tag < tag
        }.map(\.tag)
        unsettled.removeAll { settled.contains($0.tag) }
        let headers: [Header] = [
            (version == .v1_2 ? "id" : "message-id", delivery.id),
            ("subscription", version == .v1_1 ? Self.idPrefix + delivery.consumer : nil),
            ("requeue", settlement == .discard ? "false" : nil),
        ]
        let command: STOMPCommand = settlement == .acknowledge ? .ack : .nack
        if random.oneIn(4) { request(command, headers) } else { send(command, headers) }
        return settled
    }

    /// One client in three closes its socket without DISCONNECT, possibly in the middle of a frame.
    func close(_ done: @escaping () -> Void) {
        guard random.oneIn(3) else {
            state = .disconnecting(done: done)
            return request(.disconnect, [])
        }
        closeSocket()
        done()
    }

    /// Reads what the broker has written, because it may have settled those deliveries, and closes the socket.
    private func closeSocket() {
        socket.read()
        state = .ended
        socket.disconnect()
    }

    func crash() {
        closeSocket()
        gateway.adapter?.shutDown("the process has died")
        gateway.disconnected()
    }

    // MARK: Sending

    private func newReceipt() -> String {
        lastReceipt += 1
        return "r\(lastReceipt)"
    }

    private func request(_ command: STOMPCommand, _ headers: [Header]) {
        let receipt = newReceipt()
        requests.append((receipt, command))
        send(command, headers + [("receipt", receipt)])
    }

    private func send(_ command: STOMPCommand, _ headers: [Header], body: Bytes = Bytes()) {
        var writer = ByteWriter()
        writer.writeSTOMP(command)
        for case (let name, let value?) in headers { writer.writeSTOMPHeader(name, value, version) }
        body.withUnsafeBytes { writer.writeSTOMPBody($0) }
        // A line feed between frames is a heart-beat.
        if random.oneIn(4) { writer.write(UInt8(10)) }
        socket.sendInChunks(writer.take().toArray()) { [weak self] in self?.random.next(below: $0) ?? 0 }
    }

    // MARK: Receiving

    private func fail(_ invariant: String, _ detail: String) {
        simulation.fail(invariant, "\(socket.process.node) \(detail) (STOMP \(version.rawValue))")
    }

    private func decode(_ buffer: UnsafeRawBufferPointer) {
        var offset = 0
        do throws(STOMPSyntaxError) {
            while let frame = try parser.next(buffer, at: &offset) { receive(frame) }
        } catch {
            return fail("frames", "wrote an invalid frame: \(error.text)")
        }
        if offset != buffer.count { fail("frames", "wrote half a frame") }
    }

    private func receive(_ frame: STOMPFrame) {
        if case .ended = state { return fail("frames", "wrote \(frame.command.name) after its last frame") }
        switch frame.command {
        case .connected where frame.string("version") == version.rawValue: requests.removeAll { $0.receipt == nil }
        case .receipt: handleReceipt(frame.string("receipt-id") ?? "")
        case .message: handleMessage(frame)
        case .error: handleError(frame)
        default: fail("frames", "wrote an unexpected \(frame.command.name)")
        }
    }

    private func handleReceipt(_ id: String) {
        if let index = requests.firstIndex(where: { $0.receipt == id }) {
            guard requests.remove(at: index).command == .disconnect, case .disconnecting(let done) = state else {
                return
            }
            if !unconfirmed.isEmpty { fail("confirms", "answered DISCONNECT before an earlier SEND") }
            state = .ended
            confirm(publishes.count)
            return done()
        }
        guard let index = publishes.firstIndex(where: { $0.receipt != nil }), publishes[index].receipt == id else {
            return fail("confirms", "wrote the receipt '\(id)', which is not the next one")
        }
        confirm(index + 1)
    }

    private func confirm(_ count: Int) {
        let messages = publishes[..<count].map(\.message)
        publishes.removeFirst(count)
        simulation.coverage.add(.stompConfirm, UInt64(count))
        onEvent(.answered(messages: messages, isStored: true))
    }

    private func handleMessage(_ frame: STOMPFrame) {
        let consumer = String((frame.string("subscription") ?? "").dropFirst(Self.idPrefix.count))
        lastDelivery += 1
        if modes[consumer] != .automatic {
            guard let id = frame.string(version == .v1_2 ? "ack" : "message-id") else {
                return fail("frames", "wrote a MESSAGE that cannot be acknowledged")
            }
            unsettled.append((lastDelivery, consumer, id))
        }
        simulation.coverage.add(.stompDelivery)
        let message = IncomingMessage(
            tag: lastDelivery, isRedelivered: frame.string("redelivered") == "true", body: Bytes(copying: frame.body))
        onEvent(.delivered(message, consumer: consumer))
    }

    private func handleError(_ frame: STOMPFrame) {
        if frame.string("message") == "Message refused" {
            simulation.refusals.refused(publishes.map(\.message), by: socket.process, isLeaving: !isOpen)
        }
        state = .ended
        let reason: ClientEvent.CloseReason =
            switch frame.string("message") {
            case "internal_error": .unavailable
            case "access_refused": .accessRefused
            case "Message refused": .messageRefused
            default: .other
            }
        simulation.coverage.add(.stompError)
        onEvent(.closed(reason, text: String(decoding: frame.body.dropLast(), as: UTF8.self)))
    }
}
