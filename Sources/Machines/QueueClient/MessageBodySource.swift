public import Primitives
public import QuorumQueue

/// Supplies the leader with the bodies of the messages that it delivers.
public protocol MessageBodySource {
    /// Returns the delivery's bodies if they are all in memory.
    mutating func bodies(of delivery: Delivery) -> MessageBodies?
    /// Starts to read the missing bodies of a client's first waiting delivery, and possibly those of later ones. The
    /// caller must call `LeaderPort.flush` when the read completes.
    func prefetch(_ waiting: Ring<Delivery>, for gateway: GatewayID)
    /// Whether the bodies no longer exist, so that the delivery can be dropped. This happens when the delivery's
    /// session was closed and its messages have since been settled.
    func isGone(_ delivery: Delivery) -> Bool
}

extension MessageBodySource {
    /// The default does nothing, for sources that keep all bodies in memory.
    public func prefetch(_ waiting: Ring<Delivery>, for gateway: GatewayID) {}
}

extension MessageBodies {
    /// The bodies of consecutive messages of one log entry, as one slice of the entry's bodies.
    /// - Returns: nil when the range is empty or not all in the entry.
    public init?(_ ordinals: Range<Int>, of table: MessageTable, in bodies: Bytes) {
        guard let first = table[ordinals.lowerBound], let last = table[ordinals.upperBound - 1], !ordinals.isEmpty,
            last.range.upperBound <= bodies.count
        else { return nil }
        let slice = bodies[first.offset..<last.range.upperBound]
        if ordinals.count == 1 {
            self.init(slice)
        } else {
            self.init(slice, lengths: ordinals.lazy.map { table[$0]?.length ?? 0 })
        }
    }
}
