import Primitives

/// The 64-bit values by which a Warren target recognizes a message that a link sends again. None of them is 0.
///
/// Queues store them, so they must not change between releases.
enum Fingerprint {
    /// The fingerprint of a message with an identity from a Warren source. The checksum distinguishes it from another
    /// message at the same position, which can exist after a restore.
    static func of(identity: UInt64, _ message: LinkMessage) -> UInt64 {
        max(1, identity &+ UInt64(CRC32C.checksum(message.body)) << 32)
    }
}
