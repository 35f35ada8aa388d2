import AMQPClient
import MQTT
import NIOCore
import Primitives

/// An MQTT 5.0 client with just what loads and failover trials need. Published messages are numbered from 1.
///
/// The client keeps its half of a persistent session, so `open` may be called again after a connection has ended.
final class MQTTClient: ClientSocket, LoadConnection, @unchecked Sendable {
    private struct Outgoing {
        enum State { case published, released, finished }

        let message: MQTTMessage
        var state = State.published
    }

    /// In seconds: longer than any outage, but short enough that the sessions of an interrupted run expire.
    private static let sessionExpiry: UInt32 = 600

    private var topics: [Bytes] = []
    private var request: Connect
    private let qos: QoS
    private var isOpen = false
    private var receiveMaximum = 0
    /// The number of the session's subscriptions; 0 before it has any.
    private var subscriptionCount: Int
    private var awaitedSubscriptions = 0
    private var outgoing = Ring<Outgoing>()
    private var firstOutgoing: UInt64 = 1
    /// The QoS 2 deliveries that wait for their PUBREL packets.
    private var awaitingPubrel: Set<UInt16> = []

    /// - Parameter prefetch: the Receive Maximum; 0 for the protocol's limit.
    init(_ clientID: String, qos: QoS, isPersistent: Bool, prefetch: UInt16, resumes: Bool, on eventLoop: any EventLoop)
    {
        (self.qos, subscriptionCount) = (qos, resumes ? 1 : 0)
        request = Connect(.v5, clientID: clientID)
        request.cleanStart = !resumes
        request.sessionExpiry = isPersistent ? MQTTClient.sessionExpiry : 0
        request.receiveMaximum = prefetch == 0 ? .max : prefetch
        super.init(on: eventLoop)
    }

    // MARK: Connections

    func open(_ address: ClientSettings) async throws {
        request.user = "\(address.virtualHost):\(address.user)"
        request.password = Array(address.password.utf8)
        try await logIn(at: address) { self.output.writeConnect(self.request) }
    }

    func prepare(_ destinations: Destinations) { topics = destinations.queues.map { Bytes($0) } }

    /// Subscribes only once, which checks that the session keeps its subscriptions.
    func subscribe(_ subscriptions: Subscriptions) async throws {
        guard subscriptionCount == 0 || awaitedSubscriptions > 0 else { return }
        try await sendRequest("SUBSCRIBE") { [self] in
            // A packet has only one subscription identifier.
            for (identifier, topic) in zip(UInt16(1)..., subscriptions.queues) {
                let filter = Bytes(subscriptions.options.isShared ? "$share/bench/\(topic)" : topic)
                let subscription = MQTTSubscription(
                    filter, SubscriptionOptions(qos: qos), identifier: UInt32(identifier))
                output.writeSubscribe(.subscribe, identifier, [subscription], .v5)
            }
            (awaitedSubscriptions, subscriptionCount) = (subscriptions.queues.count, subscriptions.queues.count)
        }
    }

    /// Tells the broker to discard the session.
    func close() async -> Bool {
        let result = try? await eventLoop.submit { [self] in
            output.writePacket(.disconnect) {
                $0.write([0, 5])
                $0.write(.sessionExpiry, 0)
            }
            flush()
            // Closing a socket with unread input would reset it, and the broker might not read the packet.
            closeOutput()
            return exchange(&isOpen, with: false)
        }.get()
        return result == true
    }

    override func didEnd(_ reason: String) { isOpen = false }

    // MARK: Publishing

    /// Whether the socket is writable and the broker's Receive Maximum allows another message.
    override var isWritable: Bool { isOpen && outgoing.count < receiveMaximum && super.isWritable }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        let message = topics[route].withUnsafeBytes { MQTTMessage(topic: $0, qos: qos, payload: body) }
        write(message, number: firstOutgoing + UInt64(outgoing.count), isDuplicate: false)
        if qos != .atMostOnce { outgoing.append(Outgoing(message: message)) }
        flushSoon()
    }

    private static func packetID(_ number: UInt64) -> UInt16 { UInt16((number - 1) % 65_535 + 1) }

    private func write(_ message: MQTTMessage, number: UInt64, isDuplicate: Bool) {
        var header = PublishHeader(qos: qos)
        header.packetID = MQTTClient.packetID(number)
        header.isDuplicate = isDuplicate
        output.writePublish(message, header, .v5)
    }

    // MARK: Packets

    override func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var rest = bytes[...]
        do throws(MQTTError) {
            while channel != nil, let size = try Packet.size(in: .init(rebasing: rest)), size <= rest.count {
                try handle(try Packet(UnsafeRawBufferPointer(rebasing: rest.prefix(size))))
                rest = rest.dropFirst(size)
            }
        } catch {
            violation = violation ?? error.text
            end(error.text)
        }
        return rest.startIndex
    }

    private func handle(_ packet: Packet) throws(MQTTError) {
        switch packet.type {
        case .connack: try handleConnack(try Connack(packet, .v5))
        case .suback:
            if let code = try Suback(packet, .v5).codes.first(where: \.isError) {
                return end("the server refused a subscription with \(code.text)")
            }
            awaitedSubscriptions -= 1
            if awaitedSubscriptions == 0 { completeRequest() }
        case .publish:
            let message = try Publish(packet, .v5, isFromServer: true)
            if message.qos != .exactlyOnce || awaitingPubrel.insert(message.packetID).inserted {
                let position = Int(message.properties[.subscriptionID]?.integer ?? 1) - 1
                onMessage?(
                    Arrival(
                        body: message.payload, subscription: max(0, min(position, subscriptionCount - 1)),
                        redelivered: message.isDuplicate && message.qos != .exactlyOnce))
            }
            guard message.qos != .atMostOnce else { return }
            output.writeAcknowledgement(
                message.qos == .atLeastOnce ? .puback : .pubrec, message.packetID, .success, .v5)
        case .pubrel:
            let packetID = try Acknowledgement(packet, .v5).packetID
            awaitingPubrel.remove(packetID)
            output.writeAcknowledgement(.pubcomp, packetID, .success, .v5)
        case .puback, .pubrec, .pubcomp: try handleAcknowledgement(try Acknowledgement(packet, .v5))
        case .disconnect:
            let packet = try Disconnect(packet, .v5)
            end("the server disconnected with \(packet.reason.text)" + (packet.reasonString.map { ": \($0)" } ?? ""))
        default: throw .violation("the server sent an unexpected \(packet.type.name) packet")
        }
    }

    private func handleConnack(_ answer: Connack) throws(MQTTError) {
        guard answer.code == 0 else { return end("the server refused the login with \(ReasonCode(answer.code).text)") }
        guard request.cleanStart || answer.isSessionPresent else { throw .violation("the server has lost a session") }
        guard answer.properties[.maximumQoS]?.integer ?? 2 >= qos.rawValue else {
            return end("the server does not support QoS \(qos.rawValue)")
        }
        isOpen = true
        request.cleanStart = request.sessionExpiry == 0
        receiveMaximum = Int(answer.properties[.receiveMaximum]?.integer ?? 65_535)
        for (number, item) in zip(firstOutgoing..., outgoing) {
            switch item.state {
            case .published: write(item.message, number: number, isDuplicate: true)
            case .released: output.writeAcknowledgement(.pubrel, MQTTClient.packetID(number), .success, .v5)
            case .finished: break
            }
        }
        completeRequest()
    }

    private func handleAcknowledgement(_ answer: Acknowledgement) throws(MQTTError) {
        let index = (Int(answer.packetID) + 65_535 - Int(MQTTClient.packetID(firstOutgoing))) % 65_535
        guard index < outgoing.count, outgoing[index].state == (answer.type == .pubcomp ? .released : .published) else {
            throw .violation("the server sent an unexpected \(answer.type.name) packet")
        }
        let number = firstOutgoing + UInt64(index)
        let isReleased = answer.type == .pubrec && !answer.reason.isError
        outgoing[index].state = isReleased ? .released : .finished
        if isReleased { output.writeAcknowledgement(.pubrel, answer.packetID, .success, .v5) }
        while outgoing.first?.state == .finished {
            outgoing.popFirst()
            firstOutgoing += 1
        }
        if answer.type == .pubcomp { onWritable?() } else { onConfirms?(number...number, !answer.reason.isError) }
    }
}

extension ReasonCode {
    fileprivate var text: String { "reason code 0x" + String(rawValue, radix: 16, uppercase: true) }
}
