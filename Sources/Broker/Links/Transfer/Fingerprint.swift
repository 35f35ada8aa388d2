import Primitives

/// The 64-bit values by which a Warren target recognizes a message that a link sends again. None of them is 0.
///
/// Queues store them, so they must not change between releases.
enum Fingerprint {
    /// For a message that a Warren source has identified. The checksum tells it from another message with the same
    /// position, which a cluster can have after a restore.
    static func of(identity: UInt64, _ message: LinkMessage) -> UInt64 {
        max(1, identity &+ UInt64(CRC32C.checksum(message.body)) << 32)
    }
}
