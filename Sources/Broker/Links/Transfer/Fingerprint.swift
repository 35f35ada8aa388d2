import Primitives

/// The 64-bit values by which a Warren target recognizes a message that a link sends again. None of them is 0.
///
/// Queues store them, so they must not change between releases.
/// A source with message groups can redeliver a message late, if an application requeued it or its group is out of
/// rate. After two more restarts of the link, the target may have forgotten its fingerprint, and stores it again.
enum Fingerprint {
    /// The fingerprint of a message with an identity from a Warren source. The checksum distinguishes it from another
    /// message at the same position, which can exist after a restore.
    static func of(identity: UInt64, _ message: LinkMessage) -> UInt64 {
        max(1, identity &+ UInt64(CRC32C.checksum(message.body)) << 32)
    }
}
