import AMQP
import Primitives

/// The prefetch count of an AMQP 0-9-1 consumer. In the protocol 0 means unlimited, so a link that wants no more
/// messages withholds its acknowledgements instead.
struct PrefetchCount {
    var desired: UInt16 = 1
    var sent: UInt16?
    /// A `basic.qos` is unanswered.
    var isChanging = false
    var withholdsAcknowledgements = false
    var withheldTag: UInt64?
}

extension LinkConnection: EndConnection {
    /// Only Warren applies a new prefetch count to an existing consumer of any queue.
    var control: LinkFlowControl.Control {
        !supportsLinks ? .fixedPrefetch : uri.host == nil ? .localCredit : .prefetch
    }

    var rabbitMQCluster: String? {
        guard serverProperties.rabbitMQVersion != nil, case .string(let name)? = serverProperties["cluster_name"] else {
            return nil
        }
        return name
    }

    func prepareSource(for role: any LinkRole, done: @escaping (SourceQueue) -> Void) {
        role.prepareSource(self, done: done)
    }

    func setPrefetch(_ count: UInt16) {
        prefetch.desired = max(count, 1)
        prefetch.withholdsAcknowledgements = count == 0
        if count > 0 { sendWithheldAcknowledgement() }
        guard prefetch.desired != prefetch.sent, !prefetch.isChanging else { return }
        prefetch.isChanging = true
        sendQos { [self] in prefetch.isChanging = false }
    }

    private func sendWithheldAcknowledgement() {
        prefetch.withholdsAcknowledgements = false
        if let tag = prefetch.withheldTag.take() { acknowledge(through: tag) }
    }

    /// Sets the prefetch count. The reply also shows that the broker has processed all earlier acknowledgements.
    private func sendQos(then next: @escaping () -> Void) {
        prefetch.sent = prefetch.desired
        call(.basicQos(BasicQos(prefetchCount: prefetch.desired, global: supportsLinks))) { _ in next() }
    }

    func consume(from queue: SourceQueue, done: @escaping () -> Void) {
        var consume = BasicConsume(
            queue: queue.name, consumerTag: queue.consumerTag, arguments: queue.consumerArguments)
        for warrenArgument in [LinkFrame.streamArgument, LinkFrame.consumerArgument] where !supportsLinks {
            consume.arguments[warrenArgument] = nil
        }
        call(.basicConsume(consume)) { [self] reply in
            guard case .basicConsumeOk(let consumeOk) = reply else { return fail("unexpected \(reply.name)") }
            let previous = consumerTag
            consumerTag = consumeOk.consumerTag
            if previous.isEmpty {
                done()
            } else {
                call(.basicCancel(BasicCancel(consumerTag: previous))) { _ in done() }
            }
        }
    }

    /// RabbitMQ counts no consumers for a stream, while any other queue now has at least one. The request shares the
    /// consumer's channel, so that a cancellation cannot overtake it.
    func detectStream(_ queue: String, done: @escaping (Bool?) -> Void) {
        guard !supportsLinks, serverProperties.rabbitMQVersion != nil else { return done(nil) }
        call(.queueDeclare(QueueDeclare(queue: queue, passive: true))) { reply in
            if case .queueDeclareOk(let declareOk) = reply { done(declareOk.consumerCount == 0) } else { done(nil) }
        }
    }

    func cancelConsumer(done: @escaping () -> Void) {
        call(.basicCancel(BasicCancel(consumerTag: consumerTag))) { _ in done() }
        consumerTag = ""
    }

    func closeSource(then done: @escaping () -> Void) {
        sendWithheldAcknowledgement()
        sendQos { [self] in
            // Requeue explicitly: from RabbitMQ 4.3 on, only a closed connection counts as a failed delivery.
            guard serverProperties.rabbitMQVersion ?? 0 >= 4, consumerTag.isEmpty else { return close(then: done) }
            requeueAll()
            sendQos { [self] in close(then: done) }
        }
        setReading(true)
    }

    /// `basic.nack` has no reason.
    var refusalReason: String? { nil }

    func mayHaveStored(refused message: LinkMessage) -> Bool {
        guard !supportsLinks else { return false }
        return !message.exchange.isEmpty || ["CC", "BCC"].contains { !message.routingKeys(inHeader: $0).isEmpty }
    }

    func prepareTarget(for role: any LinkRole, done: @escaping () -> Void) {
        role.prepareTarget(self) { [self] in call(.confirmSelect(ConfirmSelect())) { _ in done() } }
    }
}
