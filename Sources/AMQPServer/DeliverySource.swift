import AMQP
import Gateway
import Logging
import Messages
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Something that brings deliveries to a channel: a consumer, or one get.
final class DeliverySource: QueueConsumer {
    /// Where a consumer stands.
    enum State {
        /// The client has no `basic.consume-ok` yet.
        case attaching
        case active
        /// Cancelled: what it holds can still be acknowledged.
        case cancelled
        /// It serves `basic.get`.
        case getting
    }

    let channel: ClientChannel
    /// Names it in the channel's `unacked`.
    let slot: UInt32
    /// The consumer tag; empty for gets.
    let tag: String
    private let tagBytes: Bytes
    let queue: String
    let noAck: Bool
    /// The queue follows the rules of classic ones.
    let isClassic: Bool
    let isExclusive: Bool
    var prefetch: UInt32
    /// Milliseconds that the client has to acknowledge a delivery; nil for ever.
    let timeout: UInt64?
    /// As the client sent them.
    var arguments = FieldTable()
    /// What a `basic.nack` that requeues means (`x-nack-mode`).
    var nackReason = ReturnReason.refused
    /// At the queue behind it; nil when the queue or the channel is gone.
    var session: QueueSession?
    /// Its number in the session; 0 for gets.
    var consumer: UInt32 = 0
    var state: State
    var flow = Flow.full
    /// Whether the queue's leader was asked to hold its deliveries back.
    var isPaused = false
    /// Tells a pause from the next one.
    var pauseCount: UInt32 = 0
    /// What the client cannot read.
    var left = LeftDeliveries()
    /// Messages that the queue may send before it hears of them; 0 leaves it to the queue.
    var outstandingLimit: UInt32 {
        noAck ? channel.broker.configuration.autoAckWindow : prefetch != 0 ? prefetch : slidingLimit ?? 0
    }
    /// The limit in force without a prefetch count; nil where the queue's fixed one applies. See `slideLimit`.
    var slidingLimit: UInt32?
    /// Ends the `basic.consume` under way.
    var attached: Operations.Answer<String>?
    /// Delivered and not acknowledged.
    private(set) var outstanding = 0
    /// Messages so far.
    private(set) var deliveredCount: UInt64 = 0
    private(set) var redeliveredCount: UInt64 = 0
    var acknowledgedCount: UInt64 = 0
    var pace = ConsumerPace()
    /// Auto-acknowledged deliveries that are in the output and not settled.
    private var written: ClosedRange<UInt64>?

    init(
        channel: ClientChannel, slot: UInt32, tag: String, queue: QueueRecord, noAck: Bool, isExclusive: Bool,
        prefetch: UInt32, timeout: UInt64?, state: State
    ) {
        self.channel = channel
        self.slot = slot
        self.tag = tag
        tagBytes = Bytes(tag)
        self.queue = queue.name
        isClassic = queue.hasClassicRules
        if queue.declaredType != .quorum { slidingLimit = DeliverySource.headroom }
        self.noAck = noAck
        self.isExclusive = isExclusive
        self.prefetch = prefetch
        self.timeout = timeout
        self.state = state
    }

    // MARK: Delivering

    /// The queue has the consumer: the client hears so.
    func activate() {
        state = .active
        let answer = attached
        attached = nil
        answer?(.success(tag))
    }

    func deliver(firstNumber: UInt64, _ history: MessageHistory, _ bodies: MessageBodies) {
        let history = isClassic ? history.uncounted : history
        bodies.bytes.withUnsafeBytes { all in
            var start = 0
            for index in 0..<bodies.endIndex {
                let end = start + bodies.length(of: index)
                deliver(
                    number: firstNumber + UInt64(index), history, UnsafeRawBufferPointer(rebasing: all[start..<end]))
                start = end
            }
        }
        if channel.connection.isBackedUp { channel.connection.pauseDeliveries(after: self) }
        if prefetch == 0 && !noAck { slideLimit() }
    }

    private func deliver(number: UInt64, _ history: MessageHistory, _ message: UnsafeRawBufferPointer) {
        switch state {
        case .active: break
        case .attaching: activate()
        case .cancelled, .getting: return requeue(number...number, .unused)
        }
        if (channel.connection.isBackedUp || flow != .full) && isTooMuch(number) { return }
        guard let envelope = readable(message, number) else { return }
        let room = channel.gateway.connection.propertiesRoom
        if history.acquiredCount == 0 && envelope.properties.count <= room {
            write(envelope, envelope.properties, number, history)
        } else if let properties = envelope.properties(history, room: room) {
            properties.withUnsafeBytes { write(envelope, $0, number, history) }
        } else {
            leave(number, .tooLarge(envelope.properties.count))
        }
    }

    @inline(__always)
    private func write(
        _ envelope: MessageView, _ properties: UnsafeRawBufferPointer, _ number: UInt64, _ history: MessageHistory
    ) {
        let connection = channel.connection
        let deliveryTag = take(number)
        deliveredCount &+= 1
        if history.redelivered { redeliveredCount &+= 1 }
        if envelope.hasHeaders || channel.broker.tracing.isCopying {
            channel.gateway.noteDelivery(
                envelope, from: queue, tag: noAck ? nil : deliveryTag, redelivered: history.redelivered)
        }
        tagBytes.withUnsafeBytes { consumerTag in
            connection.output.write(
                DeliveryFrames(
                    channel: channel.number, consumerTag: consumerTag, deliveryTag: deliveryTag,
                    redelivered: history.redelivered, exchange: envelope.exchange, routingKey: envelope.routingKey,
                    properties: properties, body: envelope.body, frameMax: connection.tuning.frameMax))
        }
        if connection.output.count >= ClientConnection.spillSize { connection.spill() }
        connection.markDirty()
    }

    /// The envelope; one that cannot be read stays in its queue.
    private func readable(_ buffer: UnsafeRawBufferPointer, _ number: UInt64) -> MessageView? {
        do throws(UnreadableMessage) {
            return try MessageView(buffer)
        } catch {
            leave(number, .unreadable(error))
            return nil
        }
    }

    /// The delivery tag for a message on its way to the client.
    func take(_ number: UInt64) -> UInt64 {
        guard noAck else {
            outstanding += 1
            return channel.unacked.append(source: slot, number: number, time: channel.broker.deliveryTime)
        }
        if let open = written, open.upperBound + 1 == number {
            written = open.lowerBound...number
        } else {
            settleWritten()
            written = number...number
            channel.connection.autoAcks.append(self)
        }
        return channel.unacked.skip()
    }

    /// The socket has what was written: it is settled.
    func settleWritten() {
        guard let numbers = written else { return }
        written = nil
        settle(numbers)
        if state == .getting { channel.free(self) }
    }

    // MARK: Answering

    /// Deliveries of this source left the channel's `unacked`.
    func released(_ count: Int) {
        outstanding -= count
        if outstanding == 0 && (state == .cancelled || state == .getting) { channel.free(self) }
    }

    func settle(_ numbers: ClosedRange<UInt64>) { session?.settle(consumer, numbers) }

    func requeue(_ numbers: ClosedRange<UInt64>, _ reason: ReturnReason) {
        session?.requeue(consumer, numbers, reason)
    }

    func discard(_ numbers: ClosedRange<UInt64>) { session?.discard(consumer, numbers) }

    /// - Parameter done: called when the queue has heard of it: nothing is delivered behind that.
    func detach(_ done: @escaping () -> Void = {}) { session?.detach(consumer, done) }

    /// Whether the consumer's queue has a leader, as far as is known, who would answer soon.
    var isFollowed: Bool { state == .active && session?.hasLeader ?? false }

    func setPrefetch(_ count: UInt32) {
        guard !noAck && state != .getting else { return }
        prefetch = count
        if slidingLimit != nil { slidingLimit = UInt32(clamping: outstanding + Int(DeliverySource.headroom)) }
        if flow == .full { session?.setPrefetch(consumer, window) {} }
    }

    /// The queue was deleted, or has given the consumer up.
    func endedByQueue() {
        session = nil
        written = nil
        channel.sourceGone(self)
    }
}
