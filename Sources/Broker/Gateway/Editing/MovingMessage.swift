import Messages
package import Primitives
package import QuorumQueue
package import Topology

/// A message for a ``MessageMover``, converted for its destination.
package struct MovingMessage: Sendable {
    package let id: MessageID
    package private(set) var content: RestoredMessage
    /// A dead letter no longer holds a deduplication key.
    let isDeadLetter: Bool
    /// The number that the source has given the move; 0 for none.
    var number: UInt64 = 0
    /// Identifies the move if it has no number.
    package var receipt: MoveReceipt?

    /// Nil if the message cannot be read, or lacks the address. `delay` is in milliseconds.
    package init?(_ stored: Bytes, id: MessageID, delay: UInt64?, to queue: String, _ address: MoveOrder.Address) {
        guard let moved = MovedMessage(stored, to: queue, address),
            let content = try? RestoredMessage(moved.envelope, due: .zero, now: .zero, id: nil)
        else { return nil }
        self.id = id
        self.content = content
        self.content.options.delay = delay
        isDeadLetter = address == .claimedOrigin || stored.withUnsafeBytes { (try? MessageView($0))?.deaths != 0 }
    }

    package var bodyLength: Int { content.bodyLength }
}

/// Identifies a moved message to its destination while some nodes run release 0.3.0, which has no numbers for moves.
package struct MoveReceipt: Sendable {
    let key: JobKey
    /// Used instead of `key` for a stream, because streams store no deduplication keys.
    let publishingID: PublishingID

    /// The time and the checksum come from the source's log. They distinguish messages with the same ID, which can
    /// occur if the source was recovered from a replica that lacked the end of the log.
    package init(id: MessageID, publishedAt: WallTime, checksum: UInt32, from source: QueueRecord) {
        func hash(_ words: [UInt64]) -> JobKey {
            var writer = ByteWriter()
            writer.write(source.createdAt.milliseconds)
            writer.write(source.id)
            for word in words { writer.write(word) }
            return writer.withUnsafeBytes { JobKey(hashing: $0, seed: source.id) }
        }
        key = hash([id.rawValue, publishedAt.milliseconds, UInt64(checksum)])
        // A stream tracks few publishers and expects ascending numbers, so only the ID's upper bits name the publisher.
        let (upper, lower) = id.rawValue.quotientAndRemainder(dividingBy: 1 << 30)
        let second = (publishedAt.milliseconds / 1_000) % (1 << 30)
        publishingID = PublishingID(publisher: hash([upper]).low, number: (second << 30) | lower)
    }
}
