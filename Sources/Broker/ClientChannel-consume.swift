import AMQP
import Primitives
import QuorumQueue
import Topology

extension ClientChannel {
    /// What to do with acknowledged deliveries.
    enum Verdict {
        case settle
        case giveBack(ReturnReason)
        /// Given back; the queue's `x-nack-mode` says whether that is a failure.
        case nack
        case discard
    }

    // MARK: Acknowledging

    func acknowledge(tag: UInt64, multiple: Bool, _ verdict: Verdict, method: MethodID) throws(AMQPError) {
        // Gathered first: `unacked` is being changed meanwhile.
        var runs: [AcknowledgedRun] = []
        swap(&runs, &acknowledged)
        let isKnown = unacked.take(tag: tag, multiple: multiple, isHeld: transaction != nil) { slot, numbers in
            runs.append(AcknowledgedRun(slot: slot, numbers: numbers))
        }
        guard isKnown else {
            throw AMQPError(.preconditionFailed, "unknown delivery tag \(tag)", method: method)
        }
        if traced.hasDeliveries { noteVerdict(tag: tag, multiple: multiple, verdict) }
        if let transaction {
            for run in runs { transaction.add(Transaction.Settlement(run: run, verdict: verdict)) }
        } else {
            for run in runs { settle(run, verdict) }
        }
        runs.removeAll(keepingCapacity: true)
        swap(&runs, &acknowledged)
    }

    /// What the deliveries of a slot came from; nil when that is over.
    @inline(__always)
    func source(at slot: UInt32) -> DeliverySource? { Int(slot) < sources.count ? sources[Int(slot)] : nil }

    /// Takes out everything that is not acknowledged, the oldest first.
    private func takeUnacked() -> [AcknowledgedRun] {
        var runs: [AcknowledgedRun] = []
        unacked.takeAll { runs.append(AcknowledgedRun(slot: $0, numbers: $1)) }
        return runs
    }

    /// Tells the queue what became of deliveries; nothing for those that were given up.
    func settle(_ run: AcknowledgedRun, _ verdict: Verdict) {
        guard let source = source(at: run.slot) else { return }
        switch verdict {
        case .settle:
            source.acknowledgedCount &+= UInt64(run.numbers.count)
            source.settle(run.numbers)
        case .giveBack(let reason): source.giveBack(run.numbers, reason)
        case .nack: source.giveBack(run.numbers, source.nackReason)
        case .discard: source.discard(run.numbers)
        }
        source.released(run.numbers.count)
    }

    func basicRecover(requeue: Bool, method: MethodID) throws(AMQPError) {
        guard requeue else { throw AMQPError(.notImplemented, "requeue=false", method: method) }
        // No part of a transaction.
        let runs = takeUnacked()
        if traced.hasDeliveries { noteRecovery() }
        for run in runs { settle(run, .giveBack(.unused)) }
    }

    /// The channel ends with deliveries that are not acknowledged. What a client had asked for one by one, and the
    /// oldest that each consumer holds, is what it was working on, and counts as a failure. Nobody has touched the
    /// others.
    func leaveDeliveries() {
        unacked.giveHeldBack()
        var working: Set<UInt32> = []
        for run in takeUnacked() {
            guard let source = source(at: run.slot) else { continue }
            let (first, last) = (run.numbers.lowerBound, run.numbers.upperBound)
            if source.state == .getting {
                settle(run, .giveBack(.failed))
            } else if working.insert(run.slot).inserted {
                settle(AcknowledgedRun(slot: run.slot, numbers: first...first), .giveBack(.failed))
                guard first < last else { continue }
                settle(AcknowledgedRun(slot: run.slot, numbers: first + 1...last), .giveBack(.unused))
            } else {
                settle(run, .giveBack(.unused))
            }
        }
    }

    func basicQos(_ qos: BasicQos) throws(AMQPError) {
        guard qos.prefetchSize == 0 else {
            throw AMQPError(.notImplemented, "prefetch_size!=0 (\(qos.prefetchSize))", method: BasicQos.id)
        }
        prefetch = UInt32(qos.prefetchCount)
        // A global prefetch is taken per consumer, as RabbitMQ 4.3 does, and holds for the living ones too.
        if qos.global {
            for source in consumers.values.sorted(by: { $0.slot < $1.slot }) { source.setPrefetch(prefetch) }
        }
        send(.basicQosOk(BasicQosOk()))
    }

    // MARK: Sources

    /// A source in a free slot.
    func makeSource(
        tag: String, queue: QueueRecord, noAck: Bool, isExclusive: Bool, prefetch: UInt32, timeout: UInt64?,
        state: DeliverySource.State
    ) -> DeliverySource {
        let slot: UInt32
        if let free = freeSlots.popLast() {
            slot = free
        } else {
            slot = UInt32(sources.count)
            sources.append(nil)
        }
        let source = DeliverySource(
            channel: self, slot: slot, tag: tag, queue: queue, noAck: noAck, isExclusive: isExclusive,
            prefetch: prefetch, timeout: timeout, state: state)
        sources[Int(slot)] = source
        return source
    }

    /// A source that is over: nothing of it is unacknowledged.
    func free(_ source: DeliverySource) {
        guard Int(source.slot) < sources.count, sources[Int(source.slot)] === source else { return }
        sources[Int(source.slot)] = nil
        source.add(to: &earlierTraffic)
        freeSlots.append(source.slot)
    }

    /// A source whose queue is gone: the client hears of it if it wants to.
    func sourceGone(_ source: DeliverySource) {
        guard !hasEnded else { return }
        let wasActive = source.state == .active
        let replaced = source.state == .attaching ? source.replaced : nil
        (source.attached, source.replaced) = (nil, nil)
        if source.state == .getting {
            if let get = pendingGet, get.source === source, isCurrent(get.token), source.outstanding == 0 {
                pendingGet = nil
                finish(get.token, .basicGet(get.method), atGone: source.queue)
            }
        } else {
            source.state = .cancelled
            if consumers[source.tag] === source {
                consumers[source.tag] = nil
                broker.announce("consumer.deleted", source)
            }
        }
        if wasActive && connection.capabilities.consumerCancelNotify {
            send(.basicCancel(BasicCancel(consumerTag: source.tag, noWait: true)))
        }
        if source.outstanding == 0 { free(source) }
        replaced?()
    }

    // MARK: Consuming

    func basicConsume(_ consume: BasicConsume) throws(AMQPError) {
        if consume.queue == ReplyAddress.queue { return try consumeReplies(consume) }
        let record = try queue(named: consume.queue, .read, method: BasicConsume.id)
        let tag = consume.consumerTag.isEmpty ? broker.uniqueName("amq.ctag-") : consume.consumerTag
        guard consumers[tag] == nil else {
            throw AMQPError(.notAllowed, "attempt to reuse consumer tag '\(tag)'", method: BasicConsume.id)
        }
        var priority: Int32 = 0
        if let value = consume.arguments["x-priority"] {
            guard let number = value.integer.flatMap({ Int32(exactly: $0) }) else {
                throw AMQPError(
                    .preconditionFailed, "invalid arg 'x-priority' for consumer '\(tag)'", method: BasicConsume.id)
            }
            priority = number
        }
        if consume.exclusive, record.hasClassicRules,
            topology.effectiveArguments(of: record)["single-active-consumer"] == .bool(true)
        {
            throw exclusiveUse(of: record.name)
        }
        if let limit = broker.configuration.consumersPerChannel, consumers.count >= limit {
            throw AMQPError(
                .notAllowed, "reached maximum (\(limit)) of consumers per channel", method: BasicConsume.id)
        }
        let source = makeSource(
            tag: tag, queue: record, noAck: consume.noAck, isExclusive: consume.exclusive, prefetch: prefetch,
            timeout: try acknowledgementTimeout(record, consumer: consume.arguments, tag: tag), state: .attaching)
        source.nackReason = nackReason(at: record)
        source.arguments = consume.arguments
        consumers[tag] = source
        let token = begin(BasicConsume.id)
        source.attached = { [self] in
            source.attached = nil
            finish(token) { () throws(AMQPError) in
                if !consume.noWait { self.send(.basicConsumeOk(BasicConsumeOk(consumerTag: tag))) }
            }
        }
        source.replaced = { [self] in
            finish(token) { () throws(AMQPError) in throw self.exclusiveUse(of: source.queue) }
        }
        attach(source, to: record, priority: priority, consume, token)
    }

    private func exclusiveUse(of queue: String) -> AMQPError {
        AMQPError(
            .accessRefused, "queue '\(queue)' in vhost '\(vhost)' in exclusive use", method: BasicConsume.id)
    }

    private func attach(
        _ source: DeliverySource, to record: QueueRecord, priority: Int32, _ consume: BasicConsume, _ token: UInt64
    ) {
        let options = ConsumerOptions(
            prefetch: source.outstandingLimit, autoAck: source.noAck, exclusive: source.isExclusive,
            priority: priority, tag: source.tag)
        let session = session(for: record.group)
        source.session = session
        source.consumer = session.attach(source, options) { [self] result in
            switch result {
            case .done: attached(source)
            case .outcome(.consumerRefused(let reason)): refused(source, token, reason)
            case .outcome, .queueGone:
                drop(source)
                finish(token, .basicConsume(consume), atGone: source.queue)
            }
        }
    }

    private func attached(_ source: DeliverySource) {
        broker.announce("consumer.created", source)
        source.replaced = nil
        guard source.state == .attaching else { return }
        source.state = .active
        source.attached?()
        if !hasEnded && source.state == .active && !mayRead(source) { cancel(source) }
    }

    private func refused(_ source: DeliverySource, _ token: UInt64, _ reason: ConsumerRefusal) {
        drop(source)
        finish(token) { () throws(AMQPError) in
            switch reason {
            case .exclusive: throw self.exclusiveUse(of: source.queue)
            case .duplicate, .limit:
                throw AMQPError(
                    .preconditionFailed, "queue '\(source.queue)' in vhost '\(self.vhost)' takes no more consumers",
                    method: BasicConsume.id)
            }
        }
    }

    private func drop(_ source: DeliverySource) {
        guard !hasEnded else { return }
        (source.attached, source.replaced) = (nil, nil)
        source.state = .cancelled
        source.session = nil
        if consumers[source.tag] === source { consumers[source.tag] = nil }
        free(source)
    }

    func basicCancel(_ cancel: BasicCancel) {
        if let replyConsumer, replyConsumer.tag == Bytes(cancel.consumerTag) {
            self.replyConsumer = nil
        } else if let source = consumers[cancel.consumerTag] {
            guard source.isFollowed else {
                end(source)
                return sendCancelOk(cancel)
            }
            return endInTurn(source, cancel)
        }
        sendCancelOk(cancel)
    }

    private func sendCancelOk(_ cancel: BasicCancel) {
        if !cancel.noWait { send(.basicCancelOk(BasicCancelOk(consumerTag: cancel.consumerTag))) }
    }

    /// Ends a consumer once its queue has heard of it: what the channel published before that is delivered still.
    private func endInTurn(_ source: DeliverySource, _ cancel: BasicCancel) {
        let token = begin(BasicCancel.id)
        let done = { [self] in
            guard isCurrent(token) else { return }
            endCancel = nil
            if source.state == .active { end(source) }
            finish(token) { () throws(AMQPError) in self.sendCancelOk(cancel) }
        }
        endCancel = done
        source.detach(done)
    }

    /// Ends the consumers of queues that the user may not read any more. One that its queue has not heard of ends then.
    func cancelForbiddenConsumers() {
        for source in consumers.values.sorted(by: { $0.slot < $1.slot })
        where source.state != .attaching && !mayRead(source) { cancel(source) }
    }

    private func mayRead(_ source: DeliverySource) -> Bool {
        topology.allows(user: connection.user, vhost: vhost, .read, source.queue)
    }

    /// Ends a consumer: what it holds can still be acknowledged.
    func end(_ source: DeliverySource) {
        if consumers[source.tag] === source { consumers[source.tag] = nil }
        broker.announce("consumer.deleted", source)
        source.state = .cancelled
        source.settleWritten()
        source.returnLeft()
        source.detach()
        if source.outstanding == 0 { free(source) }
    }

    /// RabbitMQ 4.3 does not count a `basic.nack` towards the delivery limit, so that a message which nobody can handle
    /// goes round for ever; here a queue has to ask for that.
    func nackReason(at queue: QueueRecord) -> ReturnReason {
        topology.effectiveArguments(of: queue)["nack-mode"] == .string("returned") ? .unused : .refused
    }
}

/// Acknowledged deliveries of one source with consecutive numbers.
struct AcknowledgedRun {
    var slot: UInt32
    var numbers: ClosedRange<UInt64>
}
