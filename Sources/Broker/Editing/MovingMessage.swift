package import Gateway
import Messages
package import Primitives
package import QuorumQueue

/// A message for a ``MessageMover``, converted for its destination.
package struct MovingMessage: Sendable {
    package let id: MessageID
    package private(set) var content: RestoredMessage
    /// A dead letter no longer holds a deduplication key.
    let isDeadLetter: Bool
    /// The number that the source has given the move; 0 for none.
    var number: UInt64 = 0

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
