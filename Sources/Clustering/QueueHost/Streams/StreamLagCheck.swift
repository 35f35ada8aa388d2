import Primitives
import QueueClient
import Replication
import StreamLog

/// Detects whether a follower's readers are waiting because the stream is idle or because the follower is lagging.
///
/// The follower cannot tell from its own log: the leader stops sending to a follower with a stalled disk, and a broken
/// peer link delivers nothing. The follower therefore asks the leader for the stream's end offset.
final class StreamLagCheck {
    /// How long readers wait without a new record before the leader is asked, and how long it may take to answer.
    private static let interval = Interval.seconds(1)

    private unowned let stream: StreamReplica
    private var leaderEnd: UInt64 = 0
    /// The request that the leader has not answered yet.
    private var requestID: UInt64?
    /// The next check, and the replica's end when it was scheduled; nil while no reader waits.
    private var nextCheck: (time: Instant, end: UInt64)?

    init(_ stream: StreamReplica) { self.stream = stream }

    /// Whether the leader is known to have records that this replica does not have yet.
    var isBehind: Bool { stream.writer.availableEnd < leaderEnd }

    /// Schedules a check. Call it when a reader begins to wait.
    func start() {
        guard nextCheck == nil, !stream.service.planted(.readersKeptWaiting) else { return }
        let time = stream.host.now + StreamLagCheck.interval
        nextCheck = (time, stream.writer.availableEnd)
        stream.wake(at: time)
    }

    /// Runs the check if it is due, and returns whether waiting readers should try another replica.
    func isCutOff(hasReaders: Bool) -> Bool {
        guard let (time, end) = nextCheck else { return false }
        guard stream.host.now >= time else {
            stream.wake(at: time)
            return false
        }
        let isUnanswered = requestID.take() != nil
        nextCheck = nil
        guard hasReaders else { return false }
        start()
        guard stream.writer.availableEnd == end, stream.queue?.replica.leaderSince == nil else { return false }
        guard let leader = stream.host.leaderHint(for: stream.group).node, leader != stream.host.node else {
            return true
        }
        requestID = stream.service.sendRequest(leader, .read(from: 0, byteLimit: 0), group: stream.group)
        return isUnanswered
    }

    func receive(_ answer: StreamAnswer) {
        guard answer.id == requestID, case .chunks(_, let status) = answer.reply else { return }
        requestID = nil
        leaderEnd = status.nextOffset
        if isBehind { stream.server.refuseWaiting() }
    }
}
