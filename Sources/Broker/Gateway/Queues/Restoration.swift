import AMQP
import Messages
package import Primitives
import QueueClient
package import QuorumQueue

/// A message from a backup. It is restored with its original exchange and routing key.
package struct RestoredMessage: Sendable {
    package let message: Bytes
    package var options: PublishOptions

    package var bodyLength: Int { message.count - Int(options.headLength) }
    /// The size that counts towards a queue's length limits: the body's length, or nil if the message is delayed.
    package var readyLength: Int? { options.delay == nil ? bodyLength : nil }

    /// Prepares a stored message for another queue. Its TTL starts again, and its delivery count is not kept.
    ///
    /// A message of an unknown format is stored unchanged, but without its priority and TTL, which cannot be read.
    ///
    /// - Parameters:
    ///   - message: as a queue stored it.
    ///   - due: in wall time, when it can be delivered; zero for at once.
    ///   - id: a queue that already has a message with this ID confirms the message and drops it; nil for none.
    /// - Throws: when the message is malformed.
    package init(_ message: Bytes, due: WallTime, now: WallTime, id: PublishingID?) throws {
        self.message = message
        let delay = due > now ? due.milliseconds - now.milliseconds : nil
        do {
            options = try message.withUnsafeBytes { buffer in
                let envelope = try MessageView(buffer)
                let scan = try PropertyScan(envelope.properties)
                return PublishOptions(
                    priority: scan.flags.contains(.priority) ? scan.priority : nil,
                    expiration: try scan.expirationMilliseconds(in: envelope.properties), delay: delay,
                    headLength: UInt32(clamping: buffer.count - envelope.body.count), publishingID: id)
            }
        } catch UnreadableMessage.unknownFormat {
            options = PublishOptions(delay: delay, publishingID: id)
        }
    }
}

extension [RestoredMessage] {
    /// Marks a backup's messages so that no length limit refuses them. Limits count only ready messages, so the backup
    /// of a full queue or message group exceeds them by its unacknowledged and parked messages.
    package func admitted() -> [RestoredMessage] {
        var messages = self
        for index in indices { messages[index].options.admit() }
        return messages
    }
}

package enum RestorationOutcome: Hashable, Sendable {
    /// The messages are durable on a majority, except those that the queue refused.
    case stored(refused: Int)
    /// The queue is gone or the session was lost, so it is unknown which messages were stored.
    case unknown
    /// Nothing was sent: a resource alarm with this reason blocks publishers.
    case alarm(String)
    /// Nothing was sent: a body exceeds the maximum message size.
    case tooLarge(limit: Int)
}

extension GatewayLoop {
    /// Appends messages from a backup to a queue.
    ///
    /// - Parameters:
    ///   - adoptsKeys: whether the queue records their deduplication keys. No message is dropped as a duplicate.
    ///   - mustFit: whether a full `drop-head` queue refuses ready messages instead of dropping older ones.
    package func restore(
        _ messages: [RestoredMessage], into group: GroupID, adoptsKeys: Bool = false, mustFit: Bool = false,
        _ answer: @escaping (RestorationOutcome) -> Void
    ) {
        if let alarm = queueAlarms.reason(for: group) { return answer(.alarm(alarm)) }
        let limit = configuration.maxMessageSize
        guard messages.allSatisfy({ $0.bodyLength <= limit }) else { return answer(.tooLarge(limit: limit)) }
        guard let handle = queues.existing(group) else { return answer(.unknown) }
        guard !messages.isEmpty else { return answer(.stored(refused: 0)) }
        BatchSession.run(at: handle, until: .allApplied) { session in
            let jobRule = adoptsKeys ? handle.workQueue?.jobRule : nil
            return messages.map { message in
                message.message.withUnsafeBytes { bytes in
                    var options = message.options
                    // A full queue that refuses the message must not dead-letter it.
                    options.isKept = true
                    options.group = handle.messageGroup(of: bytes)
                    options.mustFit = mustFit && options.delay == nil
                    guard let job = jobRule?.header(copying: bytes, .adopt) else {
                        return handle.client.publish(session, options, length: bytes.count) {
                            $0.copyMemory(from: bytes)
                        }
                    }
                    return handle.client.publish(session, options, job: job, length: bytes.count) {
                        $0.copyMemory(from: bytes)
                    }
                }
            }
        } answer: {
            answer($0.end == nil ? .stored(refused: $0.acceptances.count { !$0 }) : .unknown)
        }
    }
}
