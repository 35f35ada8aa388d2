import AMQP
package import Primitives
import QueueClient
package import QuorumQueue
import Topology

/// A message from a backup, which goes into a queue as it was in one: with the exchange and the routing key that it was
/// published with.
package struct RestoredMessage: Sendable {
    let message: Bytes
    let options: PublishOptions

    fileprivate init(message: Bytes, options: PublishOptions) {
        self.message = message
        self.options = options
    }

    /// In bytes.
    fileprivate var bodyLength: Int { message.count - Int(options.headLength) }

    /// Its life begins anew. That it was delivered before is forgotten, and so is its publisher's number.
    ///
    /// - Parameters:
    ///   - message: as a queue stored it.
    ///   - due: in wall time, when it can be delivered; zero for at once.
    ///   - id: a queue that has one of this id already confirms the message and drops it; nil for none.
    /// - Throws: for what no queue stored.
    package init(_ message: Bytes, due: WallTime, now: WallTime, id: PublishingID?) throws {
        self.message = message
        options = try message.withUnsafeBytes { buffer in
            let envelope = try Envelope(buffer)
            let scan = try PropertyScan(envelope.properties)
            return PublishOptions(
                priority: scan.flags.contains(.priority) ? scan.priority : nil,
                expiration: try scan.expirationMilliseconds(in: envelope.properties),
                delay: due > now ? due.milliseconds - now.milliseconds : nil,
                headLength: UInt32(clamping: buffer.count - envelope.body.count), publishingID: id)
        }
    }
}

extension RestoredMessage {
    /// For nodes of older releases, which know no further keys.
    ///
    /// - Parameter knowsDeaths: they know other origins than a publisher.
    fileprivate func older(knowsDeaths: Bool) -> RestoredMessage {
        guard message.count > 0, message[0] != Envelope.published else { return self }
        return message.withUnsafeBytes { buffer in
            guard let envelope = try? Envelope(buffer) else { return self }
            var writer = ByteWriter(capacity: message.count)
            writer.write(Envelope.published + UInt8(knowsDeaths ? envelope.deaths : 0))
            for name in [envelope.exchange, envelope.routingKey] {
                writer.write(UInt8(name.count))
                writer.write(name)
            }
            writer.write(UInt32(envelope.properties.count))
            writer.write(envelope.properties)
            var options = options
            options.headLength = UInt32(clamping: writer.count)
            writer.write(envelope.body)
            return RestoredMessage(message: writer.take(), options: options)
        }
    }

    /// As it goes to queues that can leave a message that they have no room for to its sender.
    fileprivate var asKept: RestoredMessage {
        var options = options
        options.isKept = true
        return RestoredMessage(message: message, options: options)
    }
}

/// A message that an operator brings to another queue, as that queue is to store it.
package struct MovedMessage: Sendable {
    package let envelope: Bytes

    /// - Parameters:
    ///   - properties: flags and list, as they were delivered.
    ///   - queue: its name has to fit into a short string.
    package init(_ properties: Bytes, _ body: Bytes, to queue: String) {
        var head = EnvelopeHead()
        let nowhere = UnsafeRawBufferPointer(start: nil, count: 0)
        Bytes(queue).withUnsafeBytes { head.begin(exchange: nowhere, routingKey: $0) }
        properties.withUnsafeBytes { head.finish(properties: $0) }
        envelope = body.withUnsafeBytes { head.message(body: $0) }
    }
}

/// What became of messages of a backup.
package enum RestorationOutcome: Hashable, Sendable {
    /// A majority has them on disk, but for those that the queue refused.
    case stored(refused: Int)
    /// The queue is gone, or did not say what it has.
    case unknown
    /// Nothing was tried: publishers have to wait, for this reason.
    case alarm(String)
    /// Nothing was tried: a body has more bytes than a message may have.
    case tooLarge(limit: Int)
}

/// Messages of a backup on their way into a queue, in a session of their own.
private final class Restoration: QueueUser {
    private let handle: QueueHandle
    private let session: SessionID
    /// The number of the last one's command.
    private var last: UInt64 = 0
    private var refused = 0
    private let answer: (RestorationOutcome) -> Void

    init(_ handle: QueueHandle, _ session: SessionID, _ answer: @escaping (RestorationOutcome) -> Void) {
        self.handle = handle
        self.session = session
        self.answer = answer
    }

    func publish(_ messages: [RestoredMessage]) {
        for message in messages {
            last = message.message.withUnsafeBytes { bytes in
                handle.client.publish(session, message.options, length: bytes.count) { $0.copyMemory(from: bytes) }
            }
        }
        if last == 0 { finish(.unknown) }
    }

    private func finish(_ outcome: RestorationOutcome) {
        handle.close(session)
        answer(outcome)
    }

    func applied(through: UInt64) { if through >= last { finish(.stored(refused: refused)) } }
    func outcome(_ outcome: Outcome, of sequence: UInt64) { if case .rejected = outcome { refused += 1 } }
    func ended(_ end: SessionEnd) { answer(.unknown) }
}

extension BrokerLoop {
    /// Puts messages into a queue, behind those that are there.
    package func restore(
        _ messages: [RestoredMessage], into group: GroupID, _ answer: @escaping (RestorationOutcome) -> Void
    ) {
        if let alarm = alarms.reason { return answer(.alarm(alarm)) }
        let knowsDeaths = node.topology.isEnabled(.returningStores)
        let messages = messages.map {
            node.topology.isEnabled(.deadLettersBeforeDeletion) ? $0.asKept : $0.older(knowsDeaths: knowsDeaths)
        }
        let limit = configuration.maxMessageSize
        guard messages.allSatisfy({ $0.bodyLength <= limit }) else { return answer(.tooLarge(limit: limit)) }
        guard let handle = existing(group) else { return answer(.unknown) }
        guard !messages.isEmpty else { return answer(.stored(refused: 0)) }
        handle.open { Restoration(handle, $0, answer) }.publish(messages)
    }
}
