import Primitives
import QueueClient
import QuorumQueue
import StreamLog
import Topology

/// The requests of one event loop to the replicas of streams. A request is repeated at other replicas until it is
/// answered, so its sender sees a failover only as a delay.
final class StreamRequests {
    enum Failure: Error {
        case streamDeleted
        case timedOut
    }

    typealias Answer = (Result<StreamReply, Failure>) -> Void

    /// The bytes that the cursors of an event loop read ahead together, unless they are very many.
    private static let readBudget = 16 << 20
    private static let answerTimeout = Interval.seconds(1)
    /// The wait after all replicas have refused. It doubles from the first value to the second.
    private static let backoff = (first: Interval.milliseconds(2), last: Interval.milliseconds(250))
    /// How often cursors that are not reading learn where their stream ends.
    private static let statusInterval = Interval.seconds(2)

    private struct Pending {
        let group: GroupID
        var question: StreamQuestion
        let deadline: Instant
        let answer: Answer
        let onMissing: ((NodeID, _ until: UInt64) -> Void)?
        /// The node that was asked; nil while the request waits for its next round.
        var node: NodeID?
        var repeatAt = Instant.distantFuture
        /// The nodes that have been asked in this round.
        var tried: [NodeID] = []
        var backoff = StreamRequests.backoff.first
    }

    private unowned let broker: BrokerLoop
    private var pending: [UInt64: Pending] = [:]
    private var cursors: [UInt64: StreamCursor] = [:]
    /// No request is due before this.
    private var nextDue = Instant.distantFuture
    private var nextStatus = Instant.zero

    init(_ broker: BrokerLoop) { self.broker = broker }

    /// The most bytes that a cursor asks for at once.
    var readLimit: Int { max(8 << 10, min(StreamRequest.readLimit, StreamRequests.readBudget / max(1, cursors.count))) }

    // MARK: Asking

    /// Sends a request, and returns a number for `cancel`. The answer comes once, and never before this returns.
    ///
    /// - Parameter onMissing: called each time a replica lacks the requested records, before the request is repeated.
    ///   Only a read with this callback gets the chunks that are gaps. For others, the offsets jump.
    @discardableResult
    func ask(
        _ request: StreamRequest, of group: GroupID, timeout: Interval? = nil,
        onMissing: ((NodeID, _ until: UInt64) -> Void)? = nil, _ answer: @escaping Answer
    ) -> UInt64 {
        let question = StreamQuestion(
            request, from: broker.gateway, broker.node.incarnation, serial: broker.nextNumber())
        pending[question.id] = Pending(
            group: group, question: question, deadline: timeout.map { broker.now + $0 } ?? .distantFuture,
            answer: answer, onMissing: onMissing)
        send(question.id)
        return question.id
    }

    func cancel(_ id: UInt64) { pending[id] = nil }

    /// Asks the next replica of this round: the hinted leader, the local one, and then the others.
    private func send(_ id: UInt64, hint: NodeID? = nil) {
        guard var request = pending[id] else { return }
        let (node, here) = (broker.node, broker.gateway.node)
        let members = node.topology.queue(group: request.group)?.members ?? []
        // Rotated, so that the nodes without a replica spread over those with one.
        let start = members.isEmpty ? 0 : Int(here.rawValue) % members.count
        let candidates =
            [hint, members.contains(here) ? here : nil].compactMap { $0 } + members[start...] + members[..<start]
        request.node = candidates.first { node.isUp($0) && !request.tried.contains($0) }
        if let target = request.node {
            let isPoll = !request.question.request.needsLeader
            request.tried.append(target)
            request.repeatAt = broker.now + StreamRequests.answerTimeout + (isPoll ? StreamRequest.pollTime : .zero)
            nextDue = min(nextDue, request.repeatAt, request.deadline)
            pending[id] = request
            return node.send(.stream(request.question), group: request.group, to: target)
        }
        let delay = request.backoff
        (request.tried, request.repeatAt) = ([], .distantFuture)
        request.backoff = min(delay * 2, StreamRequests.backoff.last)
        nextDue = min(nextDue, request.deadline)
        pending[id] = request
        node.schedule(after: delay) { [weak self] in
            guard let self, let waiting = pending[id], waiting.node == nil else { return }
            if isDeleted(waiting.group) { finish(id, .failure(.streamDeleted)) } else { send(id) }
        }
    }

    private func isDeleted(_ group: GroupID) -> Bool { broker.node.topology.queue(group: group) == nil }

    private func finish(_ id: UInt64, _ result: Result<StreamReply, Failure>) {
        pending.removeValue(forKey: id)?.answer(result)
    }

    // MARK: Events

    func receive(_ answer: StreamAnswer, from node: NodeID) {
        guard let request = pending[answer.id] else { return }
        switch answer.reply {
        case .unavailable(let leader):
            if request.node == node { send(answer.id, hint: request.question.request.needsLeader ? leader : nil) }
        case .missing(let end):
            request.onMissing?(node, end)
            if request.node == node { send(answer.id) }
        case .chunks(let chunks, let status) where request.onMissing == nil && chunks.contains { $0.format == .gap }:
            let rest = chunks.filter { $0.format != .gap }
            guard rest.isEmpty, case .read(_, let limit) = request.question.request, let end = chunks.last?.endOffset
            else { return finish(answer.id, .success(.chunks(rest, status))) }
            pending[answer.id]?.question.request = .read(from: end, byteLimit: limit)
            pending[answer.id]?.tried = []
            send(answer.id, hint: node)
        default: finish(answer.id, .success(answer.reply))
        }
    }

    func linkReset(_ node: NodeID) {
        for id in pending.filter({ $0.value.node == node }).keys.sorted() { send(id) }
    }

    /// Ends the requests and cursors of streams that have been deleted.
    func metadataChanged() {
        for id in cursors.filter({ isDeleted($0.value.group) }).keys.sorted() { cursors[id]?.streamDeleted() }
        for id in pending.filter({ isDeleted($0.value.group) }).keys.sorted() { finish(id, .failure(.streamDeleted)) }
    }

    func tick(now: Instant) {
        if now >= nextStatus { refreshStalledCursors(now: now) }
        guard now >= nextDue else { return }
        nextDue = .distantFuture
        for id in pending.keys.sorted() {
            guard let request = pending[id] else { continue }
            if now >= request.deadline {
                finish(id, .failure(.timedOut))
            } else if now >= request.repeatAt {
                send(id)
            } else {
                nextDue = min(nextDue, request.deadline, request.repeatAt)
            }
        }
    }

    // MARK: Cursors

    /// Returns a number for `unregister`.
    func register(_ cursor: StreamCursor) -> UInt64 {
        let id = broker.nextNumber()
        cursors[id] = cursor
        return id
    }

    func unregister(_ id: UInt64) { cursors[id] = nil }

    /// Keeps the lag of slow consumers current, with one request for each stream.
    private func refreshStalledCursors(now: Instant) {
        nextStatus = now + StreamRequests.statusInterval
        let stalled = Dictionary(grouping: cursors.values.filter(\.isStalled), by: \.group)
        for (group, readers) in stalled.sorted(by: { $0.key < $1.key }) {
            ask(.read(from: 0, byteLimit: 0), of: group, timeout: StreamRequests.statusInterval) { result in
                guard case .success(.chunks(_, let status)) = result else { return }
                for cursor in readers { cursor.note(status) }
            }
        }
    }
}
