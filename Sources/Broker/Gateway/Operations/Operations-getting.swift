package import Messages
package import Primitives
package import QuorumQueue
package import Topology

/// A message that a get has taken from its queue and that is not settled yet.
package struct FetchedMessage {
    package let queue: QueueRecord
    let session: QueueSession
    /// The delivery number for consumer 0, which represents the session's gets.
    let number: UInt64
    package let redelivered: Bool
    /// The number of ready messages left in the queue.
    package let remaining: UInt64
    package let properties: Bytes
    /// The envelope in the format of AMQP 0-9-1.
    fileprivate let message: Bytes

    package func withEnvelope(_ body: (MessageView) -> Void) {
        message.withUnsafeBytes { if let envelope = try? MessageView($0) { body(envelope) } }
    }
}

/// A message that `Operations.take` has fetched, and that its channel holds until it is settled.
package struct TakenMessage: Sendable {
    package let exchange: Bytes
    package let routingKey: Bytes
    package let properties: Bytes
    package let body: Bytes
    package let redelivered: Bool
    /// The number of ready messages left in the queue.
    package let remaining: UInt64

    fileprivate init(_ fetched: FetchedMessage, _ envelope: MessageView) {
        (exchange, routingKey) = (Bytes(copying: envelope.exchange), Bytes(copying: envelope.routingKey))
        (properties, body) = (fetched.properties, Bytes(copying: envelope.body))
        (redelivered, remaining) = (fetched.redelivered, fetched.remaining)
    }
}

// Getting single messages, which requires a channel.
extension Operations {
    /// The maximum number of messages that a get skips because the client cannot receive them.
    private static let skipLimit = 100

    /// Takes a queue's next message, if any. The adapter must pass it to ``SubscriptionTable/track(_:isAutoAck:)``.
    ///
    /// - Parameter length: see `Command.takeMore`.
    package func get(
        from name: String, autoAck: Bool, afterAtMost length: UInt32? = nil, _ answer: @escaping Answer<FetchedMessage?>
    ) {
        guard !access.normalizedName(queue: name).hasPrefix(ReplyAddress.queue) else {
            let queue = TopologyResource.queue(name, vhost: vhost)
            return answer(.failure(.unsupported("basic.get not supported by volatile \(queue)")))
        }
        withQueue(name, .read, answer) { record, ifGone throws(Refusal) in
            try Operations.checkNotStream(record, for: "basic.get")
            guard let channel else { throw .invalid("getting messages requires a channel") }
            guard
                channel.connection.isManagementRequest || record.declaredType != .quorum
                    || !gateway.hasSingleActiveConsumer(record)
            else {
                throw .locked(
                    "cannot obtain access to locked \(TopologyResource.queue(record.name, vhost: vhost)). basic.get "
                        + "operations are not supported by quorum queues with single active consumer")
            }
            get(
                record, channel.session(for: record.group), autoAck: autoAck, afterAtMost: length, skippedNumbers: [],
                answer, ifGone: ifGone
            )
        }
    }

    /// Like `get`, but the channel holds the messages until ``GatewayChannel/settleHeld(_:)`` or until it ends.
    ///
    /// - Parameters:
    ///   - count: the most messages to take. They share one commit. The answer is empty only if the queue is.
    ///   - bytes: the most that the bodies before the last one may add up to.
    package func take(from name: String, count: Int = 1, bytes: Int = 0, _ answer: @escaping Answer<[TakenMessage]>) {
        let count = topology.isEnabled(.batchedTakes) ? count : 1
        var (taken, unanswered, failure) = ([TakenMessage](), count, Refusal?.none)
        for position in 0..<count {
            let length = position == 0 ? nil : UInt32(clamping: bytes / count)
            get(from: name, autoAck: false, afterAtMost: length) { result in
                switch result {
                case .success(nil): break
                case .success(let fetched?):
                    fetched.withEnvelope { envelope in
                        channel?.holdUntilSettled(fetched, envelope)
                        taken.append(TakenMessage(fetched, envelope))
                    }
                case .failure(let refusal): failure = refusal
                }
                unanswered -= 1
                if unanswered == 0 { answer(failure.map { .failure($0) } ?? .success(taken)) }
            }
        }
    }

    private func get(
        _ record: QueueRecord, _ session: QueueSession, autoAck: Bool, afterAtMost length: UInt32?,
        skippedNumbers: [UInt64],
        _ answer: @escaping Answer<FetchedMessage?>, ifGone: @escaping () -> Void
    ) {
        func end(_ fetched: FetchedMessage?, skippedNumbers: [UInt64]) {
            for number in skippedNumbers { session.requeue(0, number...number, .unused) }
            answer(.success(fetched))
        }
        session.get(autoAck: autoAck, afterAtMost: length) { result in
            switch result {
            case .queueGone: ifGone()
            case .empty:
                if length == nil { session.channel.unattributedTraffic[record].emptyGets += 1 }
                end(nil, skippedNumbers: skippedNumbers)
            case .message(let number, let deliveryRecord, let storedEnvelope, let remaining):
                guard isAwaited() else {
                    return (skippedNumbers + [number]).forEach { session.requeue(0, $0...$0, .unused) }
                }
                let converted = storedEnvelope.withUnsafeBytes { bytes in
                    (try? MessageView(bytes)).flatMap { $0.format == .amqp091 ? nil : $0.amqp091Envelope() }
                }
                let message = converted ?? storedEnvelope
                guard let properties = deliverableProperties(message, deliveryRecord, from: record, session) else {
                    let skippedNumbers = skippedNumbers + [number]
                    guard skippedNumbers.count < Operations.skipLimit else {
                        return end(nil, skippedNumbers: skippedNumbers)
                    }
                    return get(
                        record, session, autoAck: autoAck, afterAtMost: length, skippedNumbers: skippedNumbers, answer,
                        ifGone: ifGone)
                }
                session.channel.unattributedTraffic[record].countGet(
                    autoAck: autoAck, redelivered: deliveryRecord.redelivered)
                let fetched = FetchedMessage(
                    queue: record, session: session, number: number, redelivered: deliveryRecord.redelivered,
                    remaining: remaining, properties: properties, message: message)
                end(fetched, skippedNumbers: skippedNumbers)
            }
        }
    }

    /// Returns the properties to send, or nil if the client cannot receive the message.
    private func deliverableProperties(
        _ message: Bytes, _ deliveryRecord: DeliveryRecord, from queue: QueueRecord, _ session: QueueSession
    ) -> Bytes? {
        message.withUnsafeBytes { buffer in
            do throws(UnreadableMessage) {
                let envelope = try MessageView(buffer)
                let reportedHistory = queue.hasClassicRules ? deliveryRecord.uncounted : deliveryRecord
                let properties = envelope.properties(
                    reportedHistory, maxSize: session.channel.connection.propertiesLimit)
                if properties == nil { session.logUndeliverable(.tooLarge(envelope.properties.count), in: queue.name) }
                return properties
            } catch {
                session.logUndeliverable(.unreadable(error), in: queue.name)
                return nil
            }
        }
    }
}

extension DeliveryRecord {
    /// The record without its delivery counts, as a classic queue reports it.
    package var uncounted: DeliveryRecord { DeliveryRecord(redelivered: redelivered, death: death) }
}
