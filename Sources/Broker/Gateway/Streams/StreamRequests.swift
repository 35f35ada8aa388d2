import Primitives
import QueueClient
import StreamLog
import StreamProtocol
import Topology

/// The requests of one event loop to the replicas of streams. A request is repeated at other replicas until it is
/// answered, so its sender sees a failover only as a delay.
package final class StreamRequests {
    enum Failure: Error {
        case streamDeleted
        case timedOut
    }

    typealias Answer = (Result<StreamReply, Failure>) -> Void

    private static let answerTimeout = Interval.seconds(1)
    /// A replica answers or refuses a read of existing records within two seconds.
    private static let readTimeout = Interval.seconds(3)
    /// The wait after all replicas have refused. It doubles from the first value to the second.
    private static let minBackoff = Interval.milliseconds(2)
    private static let maxBackoff = Interval.milliseconds(250)

    private struct PendingRequest {
        let group: GroupID
        var query: StreamReplicaRequest
        let deadline: Instant
        let onPause: (() -> Void)?
        let answer: Answer
        let onMissing: ((NodeID, _ until: UInt64) -> Void)?
        /// The node that was asked; nil while the request waits for its next round.
        var node: NodeID?
        var retryAt = Instant.distantFuture
        var triedNodes: [NodeID] = []
        var backoff = StreamRequests.minBackoff
    }

    private unowned let gateway: GatewayContext
    private var pending: [UInt64: PendingRequest] = [:]
    /// No request is due before this.
    private var nextDue = Instant.distantFuture
    private(set) lazy var readers = StreamReaders(gateway, self)
    package private(set) lazy var outages = StreamOutages(gateway, self)
    private(set) lazy var consumerSearch = StreamConsumerSearch(gateway)
    /// The sub-batch that was unpacked last. Consumers keep none, so that their number does not matter for memory.
    var lastSubBatch: (stream: GroupID, offset: UInt64, content: UnpackedSubBatch)?

    init(_ gateway: GatewayContext) { self.gateway = gateway }

    // MARK: Asking

    /// Sends a request, and returns a number for `cancel`. The answer comes once, and never before this returns.
    ///
    /// - Parameter onPause: for a read of records that are known to exist. It is called when every replica has been
    ///   tried. The request is then repeated only by `resume`, but still accepts a late answer.
    /// - Parameter onMissing: called each time a replica lacks the requested records, before the request is repeated.
    ///   Only a read with this callback gets the chunks that are gaps. For others, the offsets jump.
    @discardableResult
    func ask(
        _ request: StreamRequest, of group: GroupID, timeout: Interval? = nil,
        onMissing: ((NodeID, _ until: UInt64) -> Void)? = nil, onPause: (() -> Void)? = nil, _ answer: @escaping Answer
    ) -> UInt64 {
        let query = StreamReplicaRequest(
            request, from: gateway.id, gateway.node.incarnation, serial: gateway.nextNumber())
        pending[query.id] = PendingRequest(
            group: group, query: query, deadline: timeout.map { gateway.now + $0 } ?? .distantFuture,
            onPause: onPause, answer: answer, onMissing: onMissing)
        send(query.id)
        return query.id
    }

    func cancel(_ id: UInt64) { pending[id] = nil }

    func resume(_ id: UInt64) { send(id) }

    /// Asks the next replica of this round: the hinted leader, the local one, and then the others.
    private func send(_ id: UInt64, hint: NodeID? = nil) {
        guard var request = pending[id] else { return }
        let node = gateway.node
        let localNode = gateway.id.node
        let members = node.topology.queue(group: request.group)?.members ?? []
        // Rotate the order, so that nodes without a replica spread their requests over the replicas.
        let start = members.isEmpty ? 0 : Int(localNode.rawValue) % members.count
        let candidates =
            [hint, members.contains(localNode) ? localNode : nil].compactMap { $0 } + members[start...]
            + members[..<start]
        request.node = candidates.first { node.isUp($0) && !request.triedNodes.contains($0) }
        if let target = request.node {
            let pollTime = request.query.request.needsLeader ? .zero : StreamRequest.pollTime
            let timeout = request.onPause == nil ? StreamRequests.answerTimeout + pollTime : StreamRequests.readTimeout
            request.triedNodes.append(target)
            request.retryAt = gateway.now + timeout
            nextDue = min(nextDue, request.retryAt, request.deadline)
            pending[id] = request
            return node.send(.stream(request.query), group: request.group, to: target)
        }
        let delay = request.backoff
        request.triedNodes = []
        request.retryAt = .distantFuture
        request.backoff = min(delay * 2, StreamRequests.maxBackoff)
        nextDue = min(nextDue, request.deadline)
        pending[id] = request
        node.schedule(after: delay) { [weak self] in
            guard let self, let waiting = pending[id], waiting.node == nil else { return }
            guard !isDeleted(waiting.group) else { return finish(id, .failure(.streamDeleted)) }
            if let onPause = waiting.onPause { onPause() } else { send(id) }
        }
    }

    private func isDeleted(_ group: GroupID) -> Bool { gateway.node.topology.queue(group: group) == nil }

    private func finish(_ id: UInt64, _ result: Result<StreamReply, Failure>) {
        pending.removeValue(forKey: id)?.answer(result)
    }

    // MARK: Events

    func receive(_ answer: StreamAnswer, from node: NodeID) {
        guard let request = pending[answer.id] else { return }
        switch answer.reply {
        case .unavailable(let leader):
            if request.node == node { send(answer.id, hint: request.query.request.needsLeader ? leader : nil) }
        case .missing(let end):
            request.onMissing?(node, end)
            if request.node == node { send(answer.id) }
        case .chunks(let chunks, let status) where request.onMissing == nil && chunks.contains { $0.format == .gap }:
            let dataChunks = chunks.filter { $0.format != .gap }
            guard dataChunks.isEmpty, case .read(_, let limit) = request.query.request, let end = chunks.last?.endOffset
            else { return finish(answer.id, .success(.chunks(dataChunks, status))) }
            pending[answer.id]?.query.request = .read(from: end, byteLimit: limit)
            pending[answer.id]?.triedNodes = []
            send(answer.id, hint: node)
        default: finish(answer.id, .success(answer.reply))
        }
    }

    func peerLinkReset(_ node: NodeID) {
        for id in pending.filter({ $0.value.node == node }).keys.sorted() { send(id) }
    }

    func metadataChanged() {
        readers.metadataChanged()
        for id in pending.filter({ isDeleted($0.value.group) }).keys.sorted() { finish(id, .failure(.streamDeleted)) }
    }

    func tick(now: Instant) {
        readers.tick(now: now)
        lastSubBatch = nil
        guard now >= nextDue else { return }
        nextDue = .distantFuture
        for id in pending.keys.sorted() {
            guard let request = pending[id] else { continue }
            if now >= request.deadline {
                finish(id, .failure(.timedOut))
            } else if now >= request.retryAt {
                send(id)
            } else {
                nextDue = min(nextDue, request.deadline, request.retryAt)
            }
        }
    }
}
