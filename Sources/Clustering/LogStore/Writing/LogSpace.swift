/// Whether the disk has room for the log.
package enum LogSpace: Hashable, Sendable {
    /// Neither segment preparation nor writing lacks space.
    case sufficient
    /// There is no space for another segment. The log continues in the segments that are already prepared.
    case short
    /// A write is waiting for space. Nothing becomes durable until it succeeds.
    case exhausted
}
