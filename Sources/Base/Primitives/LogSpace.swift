/// Whether the disk has enough free space for the log.
package enum LogSpace: Hashable, Sendable {
    /// There is enough space both for writes and for new segment files.
    case sufficient
    /// There is no space for another segment. The log continues in the segments that are already prepared.
    case short
    /// A write is waiting for space. Nothing becomes durable until it succeeds.
    case exhausted
}
