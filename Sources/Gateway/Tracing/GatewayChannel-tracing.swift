import AMQP
package import Messages
import Primitives
import QuorumQueue
import Replication
import Topology

/// Traced messages of a channel that something more is to be said of.
struct TracedMessages {
    fileprivate struct Delivery {
        var tag: UInt64
        var trace: String
        var queue: String
        /// What the client has made of it, until its transaction ends.
        var settlement: TraceStep?
    }

    /// Publishes without a confirm, in order.
    fileprivate var publishes: [(tag: UInt64, trace: String)] = []
    /// Those that are not acknowledged.
    fileprivate var deliveries: [Delivery] = []

    /// Further ones push the oldest out.
    private static let limit = 1_024

    var hasPublishes: Bool { !publishes.isEmpty }

    fileprivate mutating func append(publish tag: UInt64, _ trace: String) {
        if publishes.count == TracedMessages.limit { publishes.removeFirst() }
        publishes.append((tag, trace))
    }

    fileprivate mutating func append(_ delivery: Delivery) {
        if deliveries.count == TracedMessages.limit { deliveries.removeFirst() }
        deliveries.append(delivery)
    }

    /// The transaction is rolled back.
    mutating func forgetSettlements() {
        for place in deliveries.indices { deliveries[place].settlement = nil }
    }
}

// What is noted of messages that somebody wants to see on their way.
extension GatewayChannel {
    /// Makes the present publish a traced one.
    ///
    /// - Returns: its number, for the header `x-trace`.
    func beginTrace() -> Int64 {
        // Below 2^53, so that every JSON reader has it exactly.
        let number = Int64(broker.randomNumber() >> 11)
        publisher.publish.trace = String(number)
        return number
    }

    /// The message is routed.
    func noteReceived(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        if broker.tracing.isCopying(access.vhost) { copyPublish(targets, body) }
        guard let trace = publisher.publish.trace else { return }
        if targets.isEmpty { note(trace, .unrouted) }
        for case .queue(let session) in targets {
            note(trace, .received, at: access.topology.queue(group: session.handle.group)?.name ?? "")
        }
    }

    /// The present publish is on its way to its queues; `tag` is not 0 where its publisher waits for an answer.
    func follow(_ targets: [RouteTarget], tag: UInt64) {
        guard let trace = publisher.publish.trace else { return }
        if tag != 0 { traced.append(publish: tag, trace) }
        for case .queue(let session) in targets { session.handle.follow(trace) }
    }

    /// An answer to publishes is on its way to the client.
    func noteAnswer(_ answer: ConfirmAnswer) {
        traced.publishes.removeAll { publish in
            guard answer.tags.contains(publish.tag) else { return false }
            note(publish.trace, answer.isAck ? .confirmed : .refused)
            return true
        }
    }

    /// A message is on its way to the client. Needed only for one with headers, or while `Tracing.isCopying`.
    ///
    /// - Parameter tag: by which the client will acknowledge it; nil when it will not.
    package func noteDelivery(_ envelope: MessageView, from queue: String, tag: UInt64?, redelivered: Bool) {
        if broker.tracing.isCopying(access.vhost) { copyDelivery(envelope, from: queue, redelivered: redelivered) }
        guard let trace = envelope.trace else { return }
        note(trace, .delivered, at: queue)
        if let tag { traced.append(TracedMessages.Delivery(tag: tag, trace: trace, queue: queue)) }
    }

    /// Records the client's settlement of deliveries. In a transaction it takes effect at the commit.
    func noteSettlement(tag: UInt64, multiple: Bool, _ settlement: Settlement) {
        noteSettlement(settlement) { $0 == tag || (multiple && (tag == 0 || $0 < tag)) }
    }

    @inline(__always)
    func noteSettlement(_ settlement: Settlement, where isSettled: (_ tag: UInt64) -> Bool) {
        guard !traced.deliveries.isEmpty else { return }
        let step: TraceStep =
            switch settlement {
            case .settle: .acknowledged
            case .requeue, .postpone, .nack: .returned
            case .discard: .rejected
            }
        for (place, delivery) in traced.deliveries.enumerated() where isSettled(delivery.tag) {
            traced.deliveries[place].settlement = delivery.settlement ?? step
        }
        if publisher.mode != .transactional { noteSettlements() }
    }

    /// The client gives back what it has said nothing of, whatever becomes of its transaction.
    func noteRecovery() {
        traced.deliveries.removeAll { delivery in
            guard delivery.settlement == nil else { return false }
            note(delivery.trace, .returned, at: delivery.queue)
            return true
        }
    }

    /// What the client has said of deliveries takes effect.
    func noteSettlements() {
        traced.deliveries.removeAll { delivery in
            guard let settlement = delivery.settlement else { return false }
            note(delivery.trace, settlement, at: delivery.queue)
            return true
        }
    }

    private func note(_ trace: String, _ step: TraceStep, at queue: String = "") {
        var record = TraceRecord(trace: trace, at: broker.node.instant, step: step, vhost: access.vhost, queue: queue)
        record.connection = connection.endpoints.name
        broker.tracing.journal.note(record)
    }
}
