import LogStore
import Primitives
import QuorumQueue
import Replication

/// On a queue's leader, finds moves of messages that have timed out, and passes them to a local gateway to finish.
final class OverdueMoveChecker {
    /// The range of the check interval, which doubles while no move completes.
    private static let intervals = Interval.milliseconds(500)...Interval.seconds(8)
    /// The size limit of a batch. It exceeds that of an operator's request, so that a destination that rejects one
    /// message also rejects all later ones of that request.
    private static let byteLimit = 8 << 20

    private(set) var nextCheck: Instant
    private var interval = OverdueMoveChecker.intervals.lowerBound
    private var lastDestination: UInt64 = 0
    private var lastCount = 0
    private var isReading = false

    init(now: Instant) { nextCheck = now + interval }

    func check(_ queue: HostedQueue) {
        guard queue.host.now >= nextCheck else { return }
        let move = OverdueMove(in: queue.machine.backlog, at: queue.replica.time, after: lastDestination)
        let count = move == nil ? 0 : queue.machine.backlog.reservedCount
        let isStuck = count > 0 && count == lastCount
        interval =
            isStuck
            ? min(interval + interval, OverdueMoveChecker.intervals.upperBound)
            : OverdueMoveChecker.intervals.lowerBound
        nextCheck = queue.host.now + interval
        lastCount = count
        guard let move, !isReading else { return }
        lastDestination = move.order.destination
        isReading = true
        let (service, group) = (queue.service, queue.replica.group)
        queue.replica.readBodies(of: move.messages.map(\.id), byteLimit: OverdueMoveChecker.byteLimit) {
            [self, unowned service] in
            isReading = false
            if let queue = service.queues[group] { handOver(move, $0, of: queue) }
        }
    }

    private func handOver(_ move: OverdueMove, _ bodies: ScatteredBodies, of queue: HostedQueue) {
        invariant(!move.messages.isEmpty, "an overdue move has messages")
        var batch = move
        batch.messages = []
        batch.floor = queue.readMachine { $0.behaviour.usesDeadLetterFloors ? DeadLetterFloor(of: &$0) : nil }
        for var message in move.messages {
            guard let body = bodies[message.id] else { break }
            let annotations = queue.machine.backlog.annotations[Position(rawValue: message.id.rawValue)]
            message.envelope = MessageScan.annotated(body.bytes, with: annotations)
            batch.messages.append(message)
        }
        if batch.messages.isEmpty {
            // The first body is unreadable. Read its whole entry, which detects the damage and starts a repair.
            queue.replica.prefetch(from: move.messages[0].id.index)
        } else {
            queue.service.output.overdueMoves.append((queue.replica.group, batch))
        }
    }
}
