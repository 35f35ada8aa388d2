/// The eight octets that open a connection (AMQP 0-9-1, section 4.2.2).
public enum ProtocolHeader {
    /// `AMQP`, 0, 0-9-1. A server also sends these in reply to a wrong header, and then closes the connection.
    public static let octets: [UInt8] = [0x41, 0x4D, 0x51, 0x50, 0, 0, 9, 1]

    /// The result of checking the first bytes of a connection.
    public enum Match: Hashable, Sendable {
        /// Fewer than eight bytes have arrived, and they match so far.
        case incomplete
        /// AMQP 0-9-1: frames follow.
        case accepted
        /// Another protocol or version.
        case refused
    }

    /// Checks the first bytes. A mismatch is refused without waiting for all eight. As in RabbitMQ, the older headers
    /// of 0-9-1 (`1 1 0 9`, `1 1 9 1`) are accepted too.
    public static func match(_ buffer: UnsafeRawBufferPointer) -> Match {
        let count = min(buffer.count, octets.count)
        let receivedBytes = buffer[0..<count]
        let isAcceptedPrefix = acceptedHeaders.contains { $0.prefix(count).elementsEqual(receivedBytes) }
        guard isAcceptedPrefix else { return .refused }
        return count == octets.count ? .accepted : .incomplete
    }

    private static let acceptedHeaders: [[UInt8]] = [
        octets, [0x41, 0x4D, 0x51, 0x50, 1, 1, 0, 9], [0x41, 0x4D, 0x51, 0x50, 1, 1, 9, 1],
    ]
}
