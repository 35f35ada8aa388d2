public import Primitives

/// The record of a message's earlier deliveries.
public struct DeliveryRecord: Hashable, Sendable {
    /// The number of failed deliveries.
    public var deliveryCount: UInt32
    /// The number of times that the message was requeued, with or without a failure.
    public var acquiredCount: UInt32
    public var redelivered: Bool
    /// The dead-letter reason; nil unless the message is a dead letter.
    public var death: DeathReason?
    /// How many consumers disappeared while they held the message unsettled. Counted from state machine version 6.
    public var losses: UInt8 = 0

    /// The number of deliveries that failed or whose consumer disappeared. It can exceed `deliveryCount`: when a
    /// consumer disappears, only some of its messages count as failed, although it may have processed any of them.
    public var unsuccessfulCount: UInt32 { max(deliveryCount, UInt32(losses)) }

    @inlinable public init(
        deliveryCount: UInt32 = 0, acquiredCount: UInt32 = 0, redelivered: Bool = false, death: DeathReason? = nil
    ) {
        self.deliveryCount = deliveryCount
        self.acquiredCount = acquiredCount
        self.redelivered = redelivered
        self.death = death
    }
}

extension DeliveryRecord {
    /// Writes flags (u8: 1 redelivered, 2 counts, 128 losses; bits 2 to 6 hold the dead-letter reason), then the
    /// flagged fields: the losses as a u8, and both counts as varints.
    public func encode(into writer: inout ByteWriter) {
        let hasCounts = deliveryCount != 0 || acquiredCount != 0
        let flags: UInt8 = (redelivered ? 1 : 0) | (hasCounts ? 2 : 0)
        writer.write(flags | (death?.rawValue ?? 0) << 2 | (losses > 0 ? 128 : 0))
        if losses > 0 { writer.write(losses) }
        guard hasCounts else { return }
        writer.writeVarint(UInt64(deliveryCount))
        writer.writeVarint(UInt64(acquiredCount))
    }

    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        var flags = try reader.read(UInt8.self)
        self.init(redelivered: flags & 1 != 0)
        if flags >= 128 {
            losses = try reader.read()
            flags -= 128
            guard losses > 0 else { throw .invalid("losses") }
        }
        if flags >> 2 != 0 {
            guard let reason = DeathReason(rawValue: flags >> 2) else { throw .invalid("reason of death") }
            death = reason
        }
        guard flags & 2 != 0 else { return }
        deliveryCount = try reader.readVarint32("delivery count")
        acquiredCount = try reader.readVarint32("acquired count")
    }
}
