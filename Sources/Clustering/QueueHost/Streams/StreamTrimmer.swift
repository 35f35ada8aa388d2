import NodeTypes
import Primitives
import QuorumQueue
import Replication
import StreamLog

/// Enforces a stream's retention. The leader finds the new first offset in its own files and proposes it, so that all
/// replicas remove the same records.
final class StreamTrimmer {
    /// The minimum time between two trims.
    private static let interval = Interval.milliseconds(250)
    /// The longest timer for a message's expiry, in milliseconds, after which the clock is read again.
    private static let longestWait: UInt64 = 60_000

    /// How long an archive is kept after its policy stops applying. A higher-priority policy often displaces it by
    /// mistake.
    private static let gracePeriod = Interval.seconds(3_600)

    private unowned let stream: StreamReplica
    private var searchCount = 0
    private var nextSearch = Instant.zero
    /// When this replica first saw that the queue no longer archives messages.
    private var archivingEndedAt: Instant?

    init(_ stream: StreamReplica) { self.stream = stream }

    func runDueWork() {
        guard stream.state({ $0.role }) != .formerHistory else { return trimFormerArchiveIfDue() }
        archivingEndedAt = nil
        guard searchCount == 0, let queue = stream.queue, queue.replica.isServing, let files = stream.inventory,
            let oldest = files.firstTime
        else { return }
        let retention = stream.settings.retention
        let now = stream.host.now
        guard !retention.isUnlimited else { return }
        // Wait for current metadata: a stale retention limit would delete records that must now be kept.
        guard stream.host.isMetadataCurrent else { return stream.wake(at: now + .seconds(1)) }
        // Measure the age by the clock that stamps the chunks.
        let time = queue.replica.time.subtracting(lead: queue.readMachine { $0.clockLead }).milliseconds
        let age = time - min(time, oldest.milliseconds)
        let isTooOld = retention.maxAge.map { age > $0 } ?? false
        // The newest chunk stays even if it is above the size limit.
        let hasOlderChunks = stream.status.lastChunkOffset > stream.firstOffset
        let exceededByteLimit = retention.maxBytes.flatMap { files.dataBytes > $0 && hasOlderChunks ? $0 : nil }
        guard isTooOld || exceededByteLimit != nil else {
            if let limit = retention.maxAge { wait(limit - age + 1) }
            return
        }
        guard now >= nextSearch else { return stream.wake(at: nextSearch) }
        nextSearch = now + StreamTrimmer.interval
        let cutoff = WallTime(milliseconds: time - min(time, retention.maxAge ?? 0))
        if isTooOld { findTrimOffset(.findTime(cutoff), in: queue.replica.term) }
        if let exceededByteLimit { findTrimOffset(.findSize(exceededByteLimit), in: queue.replica.term) }
    }

    private func trimFormerArchiveIfDue() {
        let status = stream.status
        let now = stream.host.now
        let since = archivingEndedAt ?? now
        archivingEndedAt = since
        guard status.recordCount > 0, let queue = stream.queue, queue.replica.isServing else { return }
        let due = max(since + StreamTrimmer.gracePeriod, nextSearch)
        guard now >= due else { return stream.wake(at: due) }
        nextSearch = now + StreamTrimmer.interval
        queue.propose { $0.stream(.trim(before: status.nextOffset), isLeaderOnly: true) }
    }

    private func findTrimOffset(_ work: StreamJob.Work, in term: Term) {
        searchCount += 1
        let end = stream.writer.writtenEnd
        stream.submit(work) { [unowned self] result in
            searchCount -= 1
            guard result.failure == nil, let ranges = result.inventory?.ranges, let queue = stream.queue,
                queue.replica.isServing, queue.replica.term == term
            else { return }
            // No result means that every chunk has expired. Records missing from the files are trimmed only together
            // with a later record, because their size and age are unknown.
            let foundOffset = result.offset ?? .max
            let offset = min(
                ranges.last { $0.lowerBound < foundOffset }.map { min($0.upperBound, foundOffset) } ?? 0, end)
            guard offset > stream.firstOffset else { return }
            let first = stream.service.planted(.trimTooMuch) ? end : offset
            queue.propose { $0.stream(.trim(before: first), isLeaderOnly: true) }
        }
    }

    private func wait(_ milliseconds: UInt64) {
        stream.wake(at: stream.host.now + .milliseconds(min(milliseconds, StreamTrimmer.longestWait)))
    }
}
