package import Messages
import NodeTypes
import Topology

struct TracedMessages {
    fileprivate struct Delivery {
        var tag: UInt64
        var trace: String
        var queue: String
        /// The client's settlement, held until its transaction ends.
        var settlement: TraceStep?
    }

    fileprivate var publishes: [(tag: UInt64, trace: String)] = []
    fileprivate var deliveries: [Delivery] = []

    /// The maximum length of each list. When a list is full, its oldest entry is dropped.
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

    /// Discards the pending settlements when the transaction is rolled back.
    mutating func forgetSettlements() {
        for index in deliveries.indices { deliveries[index].settlement = nil }
    }
}

extension GatewayChannel {
    /// Records how the current publish was routed, and copies it to the firehose if that is enabled.
    func noteReceived(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        if gateway.tracing.isFirehoseOn(access.vhost) { copyPublishToFirehose(targets, body) }
        guard let trace = publisher.message.state.trace else { return }
        if targets.isEmpty { recordStep(trace, .unrouted) }
        for case .queue(let session) in targets {
            recordStep(trace, .received, at: access.topology.queue(group: session.handle.group)?.name ?? "")
        }
    }

    /// Tracks the current publish after it is passed to its queues. `tag` is 0 unless the publisher awaits a confirm.
    func trackTrace(_ targets: [RouteTarget], tag: UInt64) {
        guard let trace = publisher.message.state.trace else { return }
        if tag != 0 { traced.append(publish: tag, trace) }
        for case .queue(let session) in targets { session.handle.trackTrace(trace) }
    }

    /// Records that a publisher confirm or nack is being sent to the client.
    func traceConfirm(_ answer: ConfirmAnswer) {
        traced.publishes.removeAll { publish in
            guard answer.tags.contains(publish.tag) else { return false }
            recordStep(publish.trace, answer.isAck ? .confirmed : .refused)
            return true
        }
    }

    /// Records a delivery. The call is needed only for a message with headers, or while `Tracing.isFirehoseOn`.
    ///
    /// - Parameter tag: the delivery tag; nil if the client will not acknowledge the message.
    package func noteDelivery(_ envelope: MessageView, from queue: String, tag: UInt64?, redelivered: Bool) {
        if gateway.tracing.isFirehoseOn(access.vhost) {
            copyDeliveryToFirehose(envelope, from: queue, redelivered: redelivered)
        }
        guard let trace = envelope.trace else { return }
        recordStep(trace, .delivered, at: queue)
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
        for (index, delivery) in traced.deliveries.enumerated() where isSettled(delivery.tag) {
            traced.deliveries[index].settlement = delivery.settlement ?? step
        }
        if publisher.mode != .transactional { noteSettlements() }
    }

    /// Records all unsettled deliveries as requeued. Recovery does not depend on the outcome of a transaction.
    func noteRecovery() {
        traced.deliveries.removeAll { delivery in
            guard delivery.settlement == nil else { return false }
            recordStep(delivery.trace, .returned, at: delivery.queue)
            return true
        }
    }

    /// Writes the pending settlements to the journal when they take effect.
    func noteSettlements() {
        traced.deliveries.removeAll { delivery in
            guard let settlement = delivery.settlement else { return false }
            recordStep(delivery.trace, settlement, at: delivery.queue)
            return true
        }
    }

    private func recordStep(_ trace: String, _ step: TraceStep, at queue: String = "") {
        var record = TraceRecord(trace: trace, at: gateway.node.instant, step: step, vhost: access.vhost, queue: queue)
        record.connection = connection.endpoints.name
        gateway.tracing.journal.note(record)
    }
}
