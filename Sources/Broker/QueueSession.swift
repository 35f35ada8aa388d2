import AMQP
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// One channel's use of one queue.
final class QueueSession {
    /// What a numbered command other than a publish came to.
    enum Result {
        case done
        case outcome(Outcome)
        case queueGone
    }

    private struct Waiting {
        var sequence: UInt64
        var answer: (Result) -> Void
    }

    let handle: QueueHandle
    let channel: ClientChannel
    let id: SessionID
    /// Publishes in confirm mode without an answer.
    private var publishes = PublishRuns()
    /// How they were routed, from a sequence number on.
    private var marks = Ring<(first: UInt64, mark: RoutingMark)>()
    /// Consumers by their numbers; 0 is `basic.get`.
    var sources: [UInt32: DeliverySource] = [:]
    private var nextConsumer: UInt32 = 1
    /// Until then nothing more is said of messages that the client cannot read.
    var silentUntil = Instant.zero
    /// Commands with somebody waiting, in order of their sequence numbers.
    private var waiting = Ring<Waiting>()

    init(handle: QueueHandle, channel: ClientChannel, id: SessionID) {
        self.handle = handle
        self.channel = channel
        self.id = id
    }

    func close() {
        // What a get has taken and nobody has seen yet is as good as new.
        if sources[0] != nil { handle.client.return(id, consumer: 0, 1...CommandLimits.number, .unused) }
        for source in sources.values { source.session = nil }
        sources.removeAll()
        waiting.removeAll()
        handle.close(self)
    }

    /// Whether the queue has a leader, as far as is known.
    var hasLeader: Bool { handle.client.leader != nil }

    // MARK: Commands

    /// Stores the channel's message, head and body. `tag` is its publish number, 0 outside of confirm mode.
    @inline(__always)
    func publish(_ channel: ClientChannel, _ body: UnsafeRawBufferPointer, tag: UInt64) {
        let sequence = handle.client.publish(id, channel.publish.wishes, channel.head, body)
        handle.markDirty()
        if tag != 0 {
            if sequence != 0 {
                publishes.append(sequence: sequence, tag: tag)
                let mark = RoutingMark(ways: channel.publish.ways, isMandatory: channel.publish.mandatory)
                if marks.last?.mark != mark { marks.append((sequence, mark)) }
            } else {
                channel.lost(
                    [tag...tag], RoutingMark(ways: channel.publish.ways, isMandatory: channel.publish.mandatory))
            }
        }
        if body.count >= LargeBodies.least { handle.noteUnanswered() }
        if handle.client.isBlocked { channel.block(on: handle) }
    }

    func beginGroup(commands: Int, bytes: Int) { handle.client.beginGroup(id, commands: commands, bytes: bytes) }

    func endGroup() { handle.client.endGroup(id) }

    /// - Returns: the consumer's number.
    func attach(_ source: DeliverySource, _ options: ConsumerOptions, _ answer: @escaping (Result) -> Void) -> UInt32 {
        let consumer = nextConsumer
        nextConsumer += 1
        sources[consumer] = source
        wait(for: handle.client.attach(id, consumer: consumer, options: options), answer)
        return consumer
    }

    /// Deliveries may come until the queue has heard of it. A second call does nothing.
    func detach(_ consumer: UInt32, _ done: @escaping () -> Void) {
        let isInTurn = channel.topology.isEnabled(.queueRules2)
        let sequence = handle.client.detach(id, consumer: consumer, isInTurn: isInTurn)
        guard sequence != 0 else { return }
        wait(for: sequence) { [self] _ in
            sources[consumer] = nil
            done()
        }
    }

    /// - Parameter heard: called when the queue has heard of it: all that was sent before has come by then.
    func setPrefetch(_ consumer: UInt32, _ prefetch: UInt32, _ heard: @escaping () -> Void) {
        wait(for: handle.client.setPrefetch(id, consumer: consumer, prefetch)) { _ in heard() }
    }

    func get(autoAck: Bool, _ answer: @escaping (Result) -> Void) {
        wait(for: handle.client.get(id, autoAck: autoAck), answer)
    }

    func purge(while isAwaited: @escaping () -> Bool, _ answer: @escaping (Result) -> Void) {
        let sequence = handle.client.perform(id, .purge)
        handle.limit(sequence, of: id, while: isAwaited)
        wait(for: sequence, answer)
    }

    func settle(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        handle.client.settle(id, consumer: consumer, numbers)
        handle.markDirty()
    }

    func giveBack(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason) {
        handle.client.return(id, consumer: consumer, numbers, reason)
        handle.markDirty()
    }

    func discard(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        handle.client.discard(id, consumer: consumer, numbers)
        handle.markDirty()
    }

    private func wait(for sequence: UInt64, _ answer: @escaping (Result) -> Void) {
        guard sequence != 0 else { return answer(.queueGone) }
        waiting.append(Waiting(sequence: sequence, answer: answer))
        handle.markDirty()
    }

    // MARK: Events

    func applied(through: UInt64) {
        if channel.transaction == nil {
            publishes.applied(through: through) { tags in channel.confirm(tags) }
        } else {
            // The end of one commit may be the beginning of the next, with publishes of its own.
            for tags in takePublishes(through: through) { channel.confirm(tags) }
        }
        while marks.count > 1, marks[1].first <= through { marks.popFirst() }
        while let first = waiting.first, first.sequence <= through {
            waiting.popFirst()
            first.answer(.done)
        }
    }

    private func takePublishes(through: UInt64) -> [ClosedRange<UInt64>] {
        var taken: [ClosedRange<UInt64>] = []
        publishes.applied(through: through) { taken.append($0) }
        return taken
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        if case .rejected = outcome {
            if let tag = publishes.tag(of: sequence), channel.broker.bug != .forgetsRefusals {
                channel.ledger.refuse(tag)
            }
            return
        }
        var passed = Ring<Waiting>()
        var found: Waiting?
        while let first = waiting.popFirst() {
            if first.sequence == sequence { found = first } else { passed.append(first) }
        }
        waiting = passed
        found?.answer(.outcome(outcome))
    }

    func delivered(
        consumer: UInt32, firstNumber: UInt64, _ history: MessageHistory, bodies: MessageBodies
    ) {
        guard let source = sources[consumer] else {
            handle.client.return(
                id, consumer: consumer, firstNumber...firstNumber + UInt64(bodies.count) - 1, .unused)
            handle.markDirty()
            return
        }
        var number = firstNumber
        for body in bodies {
            if let sabotage = channel.broker.sabotage {
                deliver(sabotage, source, consumer: consumer, number: number, history, body)
            } else {
                source.deliver(number: number, history, body)
            }
            number += 1
        }
    }

    private func deliver(
        _ sabotage: Sabotage, _ source: DeliverySource, consumer: UInt32, number: UInt64, _ history: MessageHistory,
        _ body: Bytes
    ) {
        switch sabotage.action(consumer: consumer, number: number, body: body) {
        case .deliver:
            source.deliver(number: number, history, body)
        case .drop:
            handle.client.settle(id, consumer: consumer, number...number)
        case .twice:
            source.deliver(number: number, history, body)
            source.deliver(number: number, history, body)
        case .hold:
            break
        case .release(let heldNumber, let heldBody):
            source.deliver(number: number, history, body)
            source.deliver(number: heldNumber, MessageHistory(), heldBody)
        }
    }

    /// The queue no longer knows the session: nobody can say which of its publishes were stored. Who has nothing there
    /// begins another one.
    func lost(_ loss: SessionLoss) {
        channel.sessions[handle.group] = nil
        guard !isIdle else {
            for source in allSources { source.session = nil }
            return channel.routes.removeAll()
        }
        let reason =
            loss == .refused(.limit)
            ? "a queue of this channel is used by as many channels as it takes"
            : "a queue of this channel has not heard this node for too long, and gave to others what the channel held"
        channel.fail(AMQPError(.internalError, reason, scope: .channel))
    }

    /// With those of earlier gets, of which messages are held.
    private var allSources: [DeliverySource] { channel.sources.compactMap { $0?.session === self ? $0 : nil } }

    /// The client waits for nothing from here, and holds nothing.
    private var isIdle: Bool {
        publishes.isEmpty && waiting.isEmpty && channel.transaction == nil
            && allSources.allSatisfy {
                $0.state == .getting && $0.outstanding == 0 && channel.pendingGet?.source !== $0
            }
    }

    /// Another consumer has taken the place of this one.
    func consumerGone(_ consumer: UInt32) { sources.removeValue(forKey: consumer)?.endedByQueue() }

    /// The queue was deleted. What was not confirmed counts as unrouted, if it is; unless the queue may have ended with
    /// its node before it had the messages: then its publishers hear so.
    func queueGone() {
        let lost = takePublishes(through: .max)
        if handle.isTransient {
            for tags in lost {
                for tag in tags { channel.ledger.refuse(tag) }
                channel.confirm(tags)
            }
        } else {
            channel.lost(lost, marks.count == 1 ? marks.first?.mark : nil)
        }
        channel.sessions[handle.group] = nil
        while let first = waiting.popFirst() { first.answer(.queueGone) }
        let ended = sources.sorted { $0.key < $1.key }
        sources.removeAll()
        for (_, source) in ended { source.endedByQueue() }
    }
}
