package import AMQPClient
package import MQTT
package import NIOCore
import NIOPosix
package import Primitives

/// An MQTT 5.0 client with just what loads and failover trials need. Published messages are numbered from 1.
///
/// The client keeps its half of a persistent session, so `open` may be called again after a connection has ended.
package final class MQTTClient: ClientSocket, PublisherConnection, @unchecked Sendable {
    private struct Outgoing {
        enum State { case published, released, finished }

        let message: MQTTMessage
        var state = State.published
    }

    /// In seconds: longer than any outage, but short enough that the sessions of an interrupted run expire.
    private static let sessionExpiry: UInt32 = 600

    /// Called exactly once for each QoS 2 message, and for every delivery with a lower QoS.
    package var onMessage: ((Publish) -> Void)?
    package private(set) var violation: String?
    var topics: [Bytes] = []

    private var request: Connect
    private let qos: QoS
    private var isOpen = false
    private var receiveMaximum = 0
    /// Called when the awaited CONNACK or SUBACK packet arrives.
    private var onAwaitedReply: (() -> Void)?
    private var awaitedSubscriptions = 0
    private var outgoing = Ring<Outgoing>()
    private var firstOutgoing: UInt64 = 1
    /// The QoS 2 deliveries that wait for their PUBREL packets.
    private var awaitingPubrel: Set<UInt16> = []

    /// - Parameter prefetch: the Receive Maximum; 0 for the protocol's limit.
    package init(clientID: String, qos: QoS, isPersistent: Bool, prefetch: UInt16, on eventLoop: any EventLoop) {
        self.qos = qos
        request = Connect(.v5, clientID: clientID)
        request.sessionExpiry = isPersistent ? MQTTClient.sessionExpiry : 0
        request.receiveMaximum = prefetch == 0 ? .max : prefetch
        super.init(on: eventLoop)
    }

    // MARK: Connections

    /// Makes the first connection continue a session that another client has begun.
    package func continueSession() { request.cleanStart = false }

    package func open(_ settings: ClientSettings, then opened: @escaping () -> Void) {
        onAwaitedReply = opened
        request.user = "\(settings.virtualHost):\(settings.user)"
        request.password = Array(settings.password.utf8)
        // The connect timeout of the settings covers the login too, so it needs a timer of its own.
        let number = attempts + 1
        eventLoop.scheduleTask(in: .milliseconds(settings.connectTimeoutMilliseconds)) { [self] in
            if attempt == number && !isOpen { end("\(settings.host):\(settings.port) did not answer in time") }
        }
        openSocket(to: settings, timeout: .seconds(10), readSize: 64 << 10) { error in
            let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
            return "cannot connect with MQTT to \(settings.host):\(settings.port): \(cause)"
        } then: { [self] in
            output.writeConnect(request)
            flush()
        }
    }

    package func subscribe(_ filters: [String], then subscribed: @escaping () -> Void) {
        onAwaitedReply = subscribed
        let subscriptions = filters.enumerated().map {
            MQTTSubscription(Bytes($1), SubscriptionOptions(qos: qos), identifier: UInt32($0 + 1))
        }
        // A packet has only one subscription identifier.
        for subscription in subscriptions {
            output.writeSubscribe(.subscribe, UInt16(subscription.identifier), [subscription], .v5)
        }
        awaitedSubscriptions = subscriptions.count
        flush()
    }

    /// Runs `open` or `subscribe`, and waits for its answer.
    ///
    /// - Throws: `setupFailed`.
    package func perform(_ start: @escaping @Sendable (MQTTClient, @escaping () -> Void) -> Void) async throws {
        try await awaitReply(timeout: .seconds(30)) { start(self, self.completeRequest) }
    }

    /// Disconnects without calling `onClose`, and tells the broker to discard the session.
    package func disconnect() {
        removeCallbacks()
        onMessage = nil
        guard isOpen else { return end("") }
        output.writePacket(.disconnect) {
            $0.write([0, 5])
            $0.write(.sessionExpiry, 0)
        }
        flush()
        // Closing a socket with unread input would reset it, and the broker might not read the packet.
        closeOutput()
        isOpen = false
    }

    func close() async { try? await eventLoop.submit { self.disconnect() }.get() }

    override func didEnd(_ reason: String) {
        isOpen = false
        onAwaitedReply = nil
    }

    // MARK: Publishing

    /// Whether the socket is writable and the broker's Receive Maximum allows another message.
    package override var isWritable: Bool { isOpen && outgoing.count < receiveMaximum && super.isWritable }

    package func publish(_ body: UnsafeRawBufferPointer, to topic: Bytes) {
        let message = topic.withUnsafeBytes { MQTTMessage(topic: $0, qos: qos, payload: body) }
        write(message, number: firstOutgoing + UInt64(outgoing.count), isDuplicate: false)
        if qos != .atMostOnce { outgoing.append(Outgoing(message: message)) }
        flushSoon()
    }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) { publish(body, to: topics[route]) }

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
            if awaitedSubscriptions == 0 { onAwaitedReply.take()?() }
        case .publish:
            let message = try Publish(packet, .v5, isFromServer: true)
            if message.qos != .exactlyOnce || awaitingPubrel.insert(message.packetID).inserted { onMessage?(message) }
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
        onAwaitedReply.take()?()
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
