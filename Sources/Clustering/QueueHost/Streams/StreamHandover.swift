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
    private struct Verification {
        let revision: UInt64
        let term: Term
        /// The records that remain to be read.
        var offsets: Range<UInt64>
        /// Whether the shard is waiting for a notification that the leaving members may be removed.
        var isAwaited = true
    }

    private unowned let stream: StreamReplica
    private var verification: Verification?
    private var isReading = false
    private var retryAt = Instant.zero

    init(_ stream: StreamReplica) { self.stream = stream }

    private var isComplete: Bool { verification?.offsets.isEmpty == true && stream.repair.hasAllAvailableRecords }

    /// Whether the leaving members may be removed now; starts the verification if needed.
    func canRelease(revision: UInt64, term: Term) -> Bool {
        guard !stream.service.planted(.releaseUnverified) else { return true }
        if verification?.revision != revision || verification?.term != term {
            verification = Verification(revision: revision, term: term, offsets: 0..<stream.writer.writtenEnd)
            stream.repair.restartSearch()
            stream.scheduleDueWork()
        }
        let isComplete = isComplete
        verification?.isAwaited = !isComplete
        return isComplete
    }

    func runDueWork() {
        guard let current = verification, !isReading else { return }
        guard let replica = stream.queue?.replica, replica.isServing, replica.term == current.term else {
            verification = nil
            return
        }
        guard current.offsets.isEmpty else { return read(current) }
        guard current.isAwaited, isComplete else { return }
        verification?.isAwaited = false
        replica.resumeMembershipChange()
    }

    private func read(_ current: Verification) {
        guard stream.host.now >= retryAt else { return stream.wake(at: retryAt) }
        isReading = true
        let (start, end) = (current.offsets.lowerBound, current.offsets.upperBound)
        stream.submit(.verify(from: start, byteLimit: StreamHandover.stepSize)) { [unowned self] result in
            isReading = false
            guard result.failure == nil, result.inventory != nil else {
                retryAt = stream.host.now + StreamHandover.retryDelay
                return
            }
            guard verification?.revision == current.revision, verification?.term == current.term else { return }
            verification?.offsets = min(result.offset ?? end, end)..<end
        }
    }
}
