import Primitives

/// The destination and options of an operator's move. The source queue stores them, so its leader can finish the move.
public struct MoveOrder: Hashable, Sendable {
    /// The exchange and routing key that the message has in its destination. The raw value is part of the log format.
    public enum Address: UInt8, Hashable, Sendable {
        /// The default exchange and the destination's name.
        case destination = 0
        case unchanged = 1
        /// The exchange and routing key that the broker recorded when the destination dead-lettered the message.
        case origin = 2
        /// Like `origin`, but also accepts such a record if a publisher may have written it.
        case claimedOrigin = 3
    }

    /// The ID of the destination's Raft group.
    public let destination: UInt64
    public let address: Address
    /// See `PublishOptions.mustFit`.
    public let mustFit: Bool

    public init(destination: UInt64, address: Address = .destination, mustFit: Bool = false) {
        self.destination = destination
        self.address = address
        self.mustFit = mustFit
    }

    var flags: UInt8 { address.rawValue << 1 | (mustFit ? 1 : 0) }

    init(destination: UInt64, flags: UInt8) throws(DecodingFailure) {
        guard let address = Address(rawValue: flags >> 1) else { throw .invalid("move's address") }
        self.init(destination: destination, address: address, mustFit: flags & 1 != 0)
    }
}
