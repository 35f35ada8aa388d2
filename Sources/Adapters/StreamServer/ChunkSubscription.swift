import AMQP
import Gateway
import Primitives
import StreamLog
import Topology

/// A subscription of the stream protocol. It delivers one chunk for each credit.
///
/// When a single active consumer group activates a member, the member first asks its client where to start. The next
/// member starts only after the previous member's client has acknowledged the stop.
final class ChunkSubscription {
    struct Request {
        var id: UInt8
        var stream: String
        var position: StreamPosition
        var credit: Int
        var filter: StreamFilter?
        /// The name of its single active consumer group.
        var group: String?
        /// The super stream over whose partitions the group's members are spread.
        var superStream: String?
        /// The subscription's properties as the client sent them, for management.
        var properties: [(name: String, value: String)] = []

        init(id: UInt8, stream: String, position: StreamPosition, credit: Int) {
            self.id = id
            self.stream = stream
            self.position = position
            self.credit = credit
        }
    }

    private enum State {
        /// Another member of the group is active.
        case waiting
        /// The client was told that it has become active or inactive, and has not answered.
        case awaitingActivityAck(isActive: Bool, since: Instant)
        /// The stream's leader is resolving the position. The number identifies the attempt.
        case opening(UInt64)
        case reading(StreamCursor)
        case ended
    }

    private struct Membership {
        let group: String
        let session: StreamSession
        let consumer: UInt64
        var watch: UInt64?
        var status: StreamGroupStatus?
        /// The version of the last status that was answered with a `release`.
        var releasedVersion: UInt64 = 0
    }

    let stream: QueueRecord
    private let request: Request
    private let streamChannel: StreamChannel
    private var state = State.waiting
    private var membership: Membership?
    private var credit: Int
    private var consumedCount: UInt64 = 0
    /// Whether the subscription is in its channel's `ready` list.
    private var isInReadyList = false

    init(_ request: Request, to stream: QueueRecord, on streamChannel: StreamChannel) {
        self.request = request
        self.stream = stream
        self.streamChannel = streamChannel
        credit = request.credit
    }

    var id: UInt8 { request.id }

    // MARK: Delivering

    func start(_ cursor: StreamCursor) {
        state = .reading(cursor)
        cursor.onChunks = { [self] in wake() }
        cursor.onEnd = { [self] in streamChannel.end(stream, reason: "it was deleted") }
        wake()
    }

    /// Allows more chunks. Credit that is granted while the subscription is inactive counts later.
    func addCredit(_ chunks: UInt16) {
        credit += Int(chunks)
        wake()
    }

    private func wake() {
        guard !isInReadyList, credit > 0, case .reading = state else { return }
        isInReadyList = true
        streamChannel.becameReady(self)
    }

    /// Delivers the next chunk, or skips it if the filter rules it out.
    ///
    /// - Returns: whether the subscription may have more to deliver. Otherwise it calls `becameReady` when it has.
    func deliverNext(budget: inout Int) -> Bool {
        guard credit > 0, case .reading(let cursor) = state, let first = cursor.next() else {
            isInReadyList = false
            return false
        }
        budget -= first.footprint + request.properties.count * max(1, first.lengths.count)
        guard request.filter?.mayMatch(first) ?? true else { return true }
        let chunk = DeliveredChunk.make(first, joining: request.filter == nil ? cursor : nil)
        budget -= max(0, chunk.data.count - first.data.count)
        credit -= 1
        consumedCount += UInt64(chunk.recordCount)
        streamChannel.traffic[.stream].toAutoAckConsumers += UInt64(chunk.recordCount)
        streamChannel.adapter?.deliver(chunk, to: id, newestChunk: max(chunk.firstOffset, cursor.lastChunkOffset))
        return true
    }

    // MARK: Single active consumer

    /// When the client was sent the activity change that it has not acknowledged yet.
    var askedAt: Instant? { if case .awaitingActivityAck(_, let since) = state { since } else { nil } }

    /// Joins a group. The client is sent no activity change before `answer` is called.
    func join(_ group: String, partition: UInt32?, _ answer: @escaping Operations.Answer<Void>) {
        let writer = streamChannel.writer(for: stream)
        let consumer = streamChannel.channel.gateway.nextNumber()
        writer.join(group, consumer: consumer, partition: partition) { [self] hasJoined in
            guard hasJoined else {
                return answer(.failure(.unavailable("the stream is not available, or has too many group members")))
            }
            membership = Membership(group: group, session: writer.session, consumer: consumer)
            membership?.watch = writer.session.watch(group: group) { [self] status in
                membership?.status = status
                followGroup()
            }
            answer(.success(()))
        }
    }

    /// Handles the client's answer to `StreamAdapter.activityChanged`.
    ///
    /// - Parameter position: where an activated consumer starts; nil for the position that it subscribed with.
    func activityAcknowledged(from position: StreamPosition?) {
        guard case .awaitingActivityAck(let isActive, _) = state else { return }
        if isActive { open(at: position ?? request.position) } else { state = .waiting }
        followGroup()
    }

    private func open(at position: StreamPosition) {
        let attempt = streamChannel.channel.gateway.nextNumber()
        state = .opening(attempt)
        let operations = Operations(on: streamChannel.channel) { [self] in
            if case .opening(attempt) = state { true } else { false }
        }
        operations.read(stream.name, from: position) { [self] result in
            switch result {
            case .success(let cursor): start(cursor)
            case .failure(let refusal): streamChannel.end(stream, reason: refusal.text)
            }
        }
    }

    /// Advances `state` towards the group's latest status.
    private func followGroup() {
        guard let member = membership, let status = member.status else { return }
        let isActiveMember = status.active == member.session.member(member.consumer)
        let mayRead = isActiveMember && !status.isHandingOver
        switch state {
        case .waiting where mayRead: sendActivityChange(isActive: true)
        case .waiting where isActiveMember && member.releasedVersion < status.version:
            membership?.releasedVersion = status.version
            member.session.perform(.release(group: member.group, consumer: member.consumer))
        case .opening where !mayRead, .reading where !mayRead: sendActivityChange(isActive: false)
        default: break
        }
    }

    private func sendActivityChange(isActive: Bool) {
        if case .reading(let cursor) = state { cursor.close() }
        state = .awaitingActivityAck(isActive: isActive, since: streamChannel.channel.gateway.now)
        streamChannel.adapter?.activityChanged(of: id, isActive: isActive)
    }

    func end() {
        if case .reading(let cursor) = state { cursor.close() }
        state = .ended
        guard let member = membership.take() else { return }
        if let watch = member.watch { member.session.unwatch(watch) }
        member.session.perform(.leave(group: member.group, consumer: member.consumer))
    }

    // MARK: Management

    var snapshot: ConsumerSnapshot {
        var details = StreamConsumerSnapshot(nextOffset: 0, endOffset: 0)
        details.activity = .waiting
        if case .reading(let cursor) = state {
            details = StreamConsumerSnapshot(nextOffset: cursor.position, endOffset: cursor.endOffset)
            details.activity = membership == nil ? .up : .singleActive
        }
        details.consumed = consumedCount
        details.subscription = (id, credit)
        details.properties = request.properties
        var snapshot = ConsumerSnapshot(
            client: streamChannel.channel.connection.identity, channel: streamChannel.channel.number,
            tag: "stream.subid-\(id)",
            queue: stream.name)
        snapshot.arguments = FieldTable(request.properties.map { FieldTable.Field($0.name, .string($0.value)) })
        snapshot.ackRequired = false
        snapshot.stream = details
        return snapshot
    }
}
