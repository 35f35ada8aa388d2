import AMQP
import Primitives

/// The 64-bit values by which a Warren target recognizes a message that a link sends again. None of them is 0.
///
/// Queues store them, so they must not change between releases.
package enum Fingerprint {
    /// The headers that a RabbitMQ quorum queue adds or changes when it delivers a message again.
    private static let deliveryHeaders = ["x-delivery-count", "x-acquired-count"]

    /// For a message that a Warren source has identified. The checksum tells it from another message with the same
    /// position, which a cluster can have after a restore.
    static func of(identity: UInt64, _ message: LinkMessage) -> UInt64 {
        max(1, identity &+ UInt64(CRC32C.checksum(message.body)) << 32)
    }

    /// A hash of everything in a message that a redelivery leaves unchanged.
    package static func ofContent(_ message: LinkMessage) -> UInt64 {
        var sum: UInt64 = 0
        for part in [message.exchange, message.routingKey, message.body] {
            sum = part.withUnsafeBytes { hash($0, seed: sum) }
        }
        return max(1, message.properties.withUnsafeBytes { hash(properties: $0, seed: sum) })
    }

    private static func hash(properties raw: UnsafeRawBufferPointer, seed: UInt64) -> UInt64 {
        guard let scan = try? PropertyScan(raw) else { return hash(raw, seed: seed) }
        // A table is preceded by its length. A redelivery may add the table, or reorder its fields.
        let table = scan.flags.contains(.headers) ? scan.headers.lowerBound - 4..<scan.headers.upperBound : 0..<0
        var sum = seed &+ UInt64(scan.flags.subtracting(.headers).rawValue)
        for index in 2..<raw.count where !table.contains(index) { sum = mix(sum ^ UInt64(raw[index])) }
        try? scan.forEachHeader(in: raw) { name, value in
            guard !deliveryHeaders.contains(where: { name.elementsEqual($0.utf8) }) else { return }
            sum &+= hash(value.encoded, seed: hash(name, seed: 0))
        }
        return mix(sum)
    }

    private static func hash(_ bytes: UnsafeRawBufferPointer, seed: UInt64) -> UInt64 {
        var sum = mix(seed &+ UInt64(bytes.count))
        var offset = 0
        while offset + 8 <= bytes.count {
            sum = mix(sum ^ UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)))
            offset += 8
        }
        return bytes[offset...].reduce(sum) { mix($0 ^ UInt64($1)) }
    }

    /// One step of SplitMix64, which is a bijection.
    static func mix(_ value: UInt64) -> UInt64 {
        var random = SeededRandom(seed: value)
        return random.next()
    }
}
