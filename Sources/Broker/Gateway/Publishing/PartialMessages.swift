/// Bounds the memory of a connection's incomplete messages, for a protocol that does not announce their sizes and may
/// interleave their frames.
package struct PartialMessages {
    /// The connection may hold this many messages of the largest size, or `minLimit` bytes.
    private static let limitInMessages = 2
    private static let minLimit = 32 << 20

    private var bytes = 0

    package init() {}

    /// Counts another part of a message. From `LargeBodies.minSize` bytes on, the channel reserves memory for large
    /// messages, which may pause reading until memory is available.
    ///
    /// - Throws: if the incomplete messages would exceed the limit. The part is then not counted.
    package mutating func add(_ count: Int, on channel: GatewayChannel) throws(Refusal) {
        let publisher = channel.publisher
        let maxMessageSize = channel.gateway.configuration.maxMessageSize
        let limit = max(PartialMessages.minLimit, PartialMessages.limitInMessages * maxMessageSize)
        guard bytes + count <= limit else {
            throw .notAllowed("the incomplete messages of this connection exceed \(limit) bytes")
        }
        bytes += count
        guard bytes >= LargeBodies.minSize else { return }
        let reservedByOtherChannels = channel.connection.reservedBytes - publisher.reservation.reserved
        if bytes > reservedByOtherChannels {
            publisher.reservation.reserve(received: bytes - reservedByOtherChannels, of: limit)
        }
    }

    /// Stops counting a message that is complete or was abandoned.
    package mutating func remove(_ size: Int, on channel: GatewayChannel) {
        bytes -= size
        channel.publisher.reservation.release()
    }
}
