import Primitives
import QuorumQueue
import Replication
import StreamLog

/// Applies a stream's retention. The leader looks up in its own files where the stream has to start, and proposes that
/// offset, so that all replicas remove the same records.
final class StreamTrimmer {
    /// The least time between two trims.
    private static let interval = Interval.milliseconds(250)
    /// The longest wait for a message to expire, after which the clock is read again.
    private static let longestWait: UInt64 = 60_000

    private unowned let stream: StreamReplica
    private var isSearching = false
    private var nextSearch = Instant.zero

    init(_ stream: StreamReplica) { self.stream = stream }

    func review() {
        guard !isSearching, let queue = stream.queue, queue.replica.isServing, let files = stream.inventory,
            let oldest = files.firstTime
        else { return }
        let (retention, now) = (stream.settings.retention, stream.host.now)
        guard !retention.isUnlimited else { return }
        // Outdated metadata could hold a limit that has been lifted.
        guard stream.host.isMetadataCurrent else { return stream.wake(at: now + .seconds(1)) }
        let time = queue.replica.time.milliseconds
        let age = time - min(time, oldest.milliseconds)
        let isTooOld = retention.maxAge.map { age > $0 } ?? false
        let excess = retention.maxBytes.flatMap { files.dataBytes > $0 ? $0 : nil }
        guard isTooOld || excess != nil else {
            if let limit = retention.maxAge { wait(limit - age + 1) }
            return
        }
        guard now >= nextSearch else { return stream.wake(at: nextSearch) }
        isSearching = true
        let (term, end) = (queue.replica.term, stream.writer.writtenEnd)
        let cutoff = WallTime(milliseconds: time - min(time, retention.maxAge ?? 0))
        stream.submit(isTooOld ? .findTime(cutoff) : .findSize(excess ?? .max)) { [unowned self] result in
            isSearching = false
            nextSearch = stream.host.now + StreamTrimmer.interval
            guard result.failure == nil else { return }
            // If no chunk is young enough, everything in the files has expired.
            var offset = min(result.offset ?? (isTooOld ? result.inventory?.ranges.last?.upperBound : nil) ?? 0, end)
            if stream.service.planted(.trimsTooMuch) && !isTooOld { offset = end }
            // A single chunk above the size limit stays, and there is no point in asking again soon.
            guard offset > stream.firstOffset else { return nextSearch = stream.host.now + .seconds(2) }
            trim(before: offset, in: term)
            if isTooOld, let excess { trimToSize(excess, end: end, in: term) }
        }
    }

    /// Applies the size limit as well, which a steadily expiring stream would otherwise never get to.
    private func trimToSize(_ limit: UInt64, end: UInt64, in term: Term) {
        stream.submit(.findSize(limit)) { [unowned self] result in
            if let offset = result.offset { trim(before: min(offset, end), in: term) }
        }
    }

    private func trim(before offset: UInt64, in term: Term) {
        guard let queue = stream.queue, queue.replica.isServing, queue.replica.term == term else { return }
        queue.propose { $0.stream(.trim(before: offset), isLeaders: true) }
    }

    private func wait(_ milliseconds: UInt64) {
        stream.wake(at: stream.host.now + .milliseconds(min(milliseconds, StreamTrimmer.longestWait)))
    }
}
