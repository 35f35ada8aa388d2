import Primitives
import Replication
import StreamLog

/// Prevents a membership change from deleting the last intact copy of a record. Leaving members are removed only after
/// the leader has verified all of its own files, and has fetched every missing record that any replica has.
final class StreamHandover {
    /// The bytes verified in one job, which bounds how long other jobs on the node's stream files must wait.
    private static let stepSize = 2 << 20
    private static let retryDelay = Interval.seconds(1)

    /// The verification of the leader's files for one membership revision.
    private struct Pass {
        let revision: UInt64
        let term: Term
        /// The records that remain to be read.
        var offsets: Range<UInt64>
        /// Whether the shard is waiting for a notification that the leaving members may be removed.
        var isAwaited = true
    }

    private unowned let stream: StreamReplica
    private var pass: Pass?
    private var isReading = false
    private var retryAt = Instant.zero

    init(_ stream: StreamReplica) { self.stream = stream }

    private var isComplete: Bool { pass?.offsets.isEmpty == true && stream.repair.isExhausted }

    /// Whether the leaving members may be removed now; starts the verification if needed.
    func canRelease(revision: UInt64, term: Term) -> Bool {
        guard !stream.service.planted(.releasesUnverified) else { return true }
        if pass?.revision != revision || pass?.term != term {
            pass = Pass(revision: revision, term: term, offsets: 0..<stream.writer.writtenEnd)
            stream.repair.restartSearch()
            stream.setNeedsReview()
        }
        let isComplete = isComplete
        pass?.isAwaited = !isComplete
        return isComplete
    }

    func review() {
        guard let current = pass, !isReading else { return }
        guard let replica = stream.queue?.replica, replica.isServing, replica.term == current.term else {
            pass = nil
            return
        }
        guard current.offsets.isEmpty else { return read(current) }
        guard current.isAwaited, isComplete else { return }
        pass?.isAwaited = false
        replica.reviewMembers()
    }

    private func read(_ current: Pass) {
        guard stream.host.now >= retryAt else { return stream.wake(at: retryAt) }
        isReading = true
        let (start, end) = (current.offsets.lowerBound, current.offsets.upperBound)
        stream.submit(.verify(from: start, byteLimit: StreamHandover.stepSize)) { [unowned self] result in
            isReading = false
            guard result.failure == nil, result.inventory != nil else {
                retryAt = stream.host.now + StreamHandover.retryDelay
                return
            }
            guard pass?.revision == current.revision, pass?.term == current.term else { return }
            pass?.offsets = min(result.offset ?? end, end)..<end
        }
    }
}
