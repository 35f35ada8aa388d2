import Primitives

/// Limits the recipients of a message that its sender keeps until all of them have taken it, such as a dead letter.
///
/// A *recipient* is a session's number, or a hash of a shared subscription's filter.
package struct MQTTOffer: Hashable, Sendable {
    /// Stands for all recipients.
    package static let everyone: UInt64 = 0
    /// If more recipients than this have no room, the message is refused by `everyone`.
    package static let recipientLimit = 1_024

    /// The sender, and its number for the message. The sender is 0 if it has no numbers.
    let sender: UInt64
    let number: UInt64
    let recipient: UInt64
    /// The recipients for which earlier messages are waiting. They count as full, so that none is overtaken.
    let lagging: [UInt64]

    package init(from sender: UInt64, number: UInt64, to recipient: UInt64, lagging: [UInt64]) {
        self.sender = sender
        self.number = number
        self.recipient = recipient
        self.lagging = Array(lagging.prefix(MQTTOffer.recipientLimit))
    }

    static func recipient(sharing filter: Bytes) -> UInt64 { 1 << 61 | UInt64(CRC32C.checksum(filter)) }
}
