import AMQP
import Gateway
import Primitives
import QuorumQueue
import Topology

extension ClientChannel {
    // MARK: Acknowledging

    func acknowledge(tag: UInt64, multiple: Bool, _ settlement: Settlement, method: MethodID) throws(AMQPError) {
        // Gathered first: `unacked` is being changed meanwhile.
        var runs: [AcknowledgedRun] = []
        swap(&runs, &acknowledged)
        let isKnown = unacked.take(tag: tag, multiple: multiple, isHeld: transaction != nil) { slot, numbers in
            runs.append(AcknowledgedRun(slot: slot, numbers: numbers))
        }
        guard isKnown else {
            throw AMQPError(.preconditionFailed, "unknown delivery tag \(tag)", method: method)
        }
        gateway.noteSettlement(tag: tag, multiple: multiple, settlement)
        if let transaction {
            for run in runs { transaction.settlements.append((run, settlement)) }
        } else {
            for run in runs { settle(run, settlement) }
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
    func settle(_ run: AcknowledgedRun, _ settlement: Settlement) {
        guard let source = source(at: run.slot) else { return }
        switch settlement {
        case .settle:
            source.acknowledgedCount &+= UInt64(run.numbers.count)
            source.settle(run.numbers)
        case .requeue(let reason): source.requeue(run.numbers, reason)
        case .nack: source.requeue(run.numbers, source.nackReason)
        case .discard: source.discard(run.numbers)
        }
        source.released(run.numbers.count)
    }

    func basicRecover(requeue: Bool, method: MethodID) throws(AMQPError) {
        guard requeue else { throw AMQPError(.notImplemented, "requeue=false", method: method) }
        // No part of a transaction.
        let runs = takeUnacked()
        gateway.noteRecovery()
        for run in runs { settle(run, .requeue(.unused)) }
    }

    /// Returns the unacknowledged deliveries of a channel that ends. The client was working on each message that it got
    /// with `basic.get` and on the oldest of each consumer, so these count as failed.
    ///
    /// A consumer's other messages are returned by one command. With one for each run, the returns would fill several
    /// log entries, and the queue would deliver the first ones to this channel again.
    ///
    /// - Parameter isOrderly: the client or an operator closed the channel. That is no failure in a queue whose owner
    ///   asked neither for a quorum queue nor for a delivery limit.
    func leaveDeliveries(isOrderly: Bool) {
        unacked.giveHeldBack()
        var working: Set<UInt32> = []
        var forgiving: [String: Bool] = [:]
        func isForgiven(_ source: DeliverySource) -> Bool {
            guard isOrderly else { return false }
            let isSo = forgiving[source.queue] ?? hasOnlyDefaultLimit(source.queue)
            forgiving[source.queue] = isSo
            return isSo
        }
        // This includes messages that are still on their way, which the queue would count when the session closes.
        for case let source? in sources where source.state != .getting && isForgiven(source) {
            working.insert(source.slot)
            source.requeue(1...CommandLimits.number, .unused)
        }
        for run in takeUnacked() {
            guard let source = source(at: run.slot) else { continue }
            if source.state == .getting {
                settle(run, .requeue(isForgiven(source) ? .unused : .failed))
            } else if working.insert(run.slot).inserted {
                let oldest = run.numbers.lowerBound
                source.requeue(oldest...oldest, .failed)
                source.requeue(oldest + 1...CommandLimits.number, .unused)
            }
        }
    }

    private func hasOnlyDefaultLimit(_ queue: String) -> Bool {
        guard let record = topology.queue(queue, vhost: vhost), !record.hasClassicRules else { return false }
        return record.declaredType != .quorum && topology.effectiveArguments(of: record)["delivery-limit"] == nil
    }

    func basicQos(_ qos: BasicQos) throws(AMQPError) {
        guard qos.prefetchSize == 0 else {
            throw AMQPError(.notImplemented, "prefetch_size!=0 (\(qos.prefetchSize))", method: BasicQos.id)
        }
        prefetch = UInt32(qos.prefetchCount)
        // A global prefetch is taken per consumer, as RabbitMQ 4.3 does, and holds for the living ones too.
        if qos.global {
            for source in consumersInOrder { source.setPrefetch(prefetch) }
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
        source.nackReason = broker.nackReason(at: queue)
        sources[Int(slot)] = source
        return source
    }

    /// A source that is over: nothing of it is unacknowledged.
    func free(_ source: DeliverySource) {
        guard Int(source.slot) < sources.count, sources[Int(source.slot)] === source else { return }
        sources[Int(source.slot)] = nil
        source.add(to: &gateway.earlierTraffic)
        freeSlots.append(source.slot)
    }

    /// Ends a source whose queue was deleted, and notifies a client that supports `basic.cancel`.
    func sourceGone(_ source: DeliverySource) {
        guard !hasEnded else { return }
        let wasActive = source.state == .active
        let attached = source.attached
        source.attached = nil
        source.state = .cancelled
        if consumers[source.tag] === source {
            consumers[source.tag] = nil
            gateway.announce("consumer.deleted", source.snapshot)
        }
        if wasActive { notifyCancel(source.tag) }
        if source.outstanding == 0 { free(source) }
        // An exclusive consumer displaced this one before the client got its consume-ok.
        attached?(.failure(exclusiveUse(of: source.queue)))
    }

    func notifyCancel(_ tag: String) {
        guard connection.capabilities.consumerCancelNotify else { return }
        if deferredCancels?.append(tag) == nil { send(.basicCancel(BasicCancel(consumerTag: tag, noWait: true))) }
    }

    // MARK: Consuming

    func basicConsume(_ consume: BasicConsume) throws(AMQPError) {
        if gateway.access.plain(queue: consume.queue) == ReplyAddress.queue { return try consumeReplies(consume) }
        let name = try expand(consume.queue, method: BasicConsume.id)
        ask(BasicConsume.id) { operations, answer in
            operations.withQueue(name, .read, answer) { [self] record, ifGone throws(Refusal) in
                try attach(consume, to: record, answer, ifGone: ifGone)
            }
        } reply: { [self] (tag: String) in
            if !consume.noWait { send(.basicConsumeOk(BasicConsumeOk(consumerTag: tag))) }
        }
    }

    private func exclusiveUse(of queue: String) -> Refusal {
        .forbidden("queue '\(queue)' in vhost '\(vhost)' in exclusive use")
    }

    /// - Parameter answer: gets the consumer's tag.
    private func attach(
        _ consume: BasicConsume, to record: QueueRecord, _ answer: @escaping Operations.Answer<String>,
        ifGone: @escaping () -> Void
    ) throws(Refusal) {
        let tag = consume.consumerTag.isEmpty ? broker.uniqueName("amq.ctag-") : consume.consumerTag
        func number<Number: BinaryInteger>(_ name: String) throws(Refusal) -> Number? {
            guard let value = consume.arguments[name] else { return nil }
            if let number = value.integer.flatMap({ Number(exactly: $0) }) { return number }
            throw .invalid("invalid arg '\(name)' for consumer '\(tag)'")
        }
        guard consumers[tag] == nil else { throw .notAllowed("attempt to reuse consumer tag '\(tag)'") }
        let priority: Int32 = try number("x-priority") ?? 0
        if consume.exclusive, record.hasClassicRules, record.declaredType == .classic,
            topology.effectiveArguments(of: record)["single-active-consumer"] == .bool(true)
        {
            throw exclusiveUse(of: record.name)
        }
        if let limit = broker.configuration.consumersPerChannel, consumers.count >= limit {
            throw .notAllowed("reached maximum (\(limit)) of consumers per channel")
        }
        let source = makeSource(
            tag: tag, queue: record, noAck: consume.noAck, isExclusive: consume.exclusive, prefetch: prefetch,
            timeout: acknowledgementTimeout(record, own: try number("x-consumer-timeout")), state: .attaching)
        source.arguments = consume.arguments
        source.attached = answer
        consumers[tag] = source
        let options = ConsumerOptions(
            prefetch: source.outstandingLimit, autoAck: source.noAck, exclusive: source.isExclusive,
            priority: priority, tag: tag)
        let session = gateway.session(for: record.group)
        source.session = session
        source.consumer = session.attach(source, options) { [self] result in
            if case .done = result { return attached(source) }
            drop(source)
            switch result {
            case .outcome(.consumerRefused(.exclusive)): answer(.failure(exclusiveUse(of: source.queue)))
            case .outcome(.consumerRefused):
                answer(.failure(.conflict("queue '\(source.queue)' in vhost '\(vhost)' accepts no more consumers")))
            case .done, .outcome, .queueGone: ifGone()
            }
        }
        if connection.isBackedUp { source.pause() }
    }

    private func attached(_ source: DeliverySource) {
        gateway.announce("consumer.created", source.snapshot)
        guard source.state == .attaching else { return }
        source.activate()
        if !hasEnded && source.state == .active && !mayRead(source) { cancel(source) }
    }

    private func drop(_ source: DeliverySource) {
        guard !hasEnded else { return }
        source.attached = nil
        source.state = .cancelled
        source.session = nil
        if consumers[source.tag] === source { consumers[source.tag] = nil }
        free(source)
    }

    func basicCancel(_ cancel: BasicCancel) {
        if replyTag == Bytes(cancel.consumerTag) {
            (replyTag, gateway.replyName) = (nil, nil)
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
        for source in consumersInOrder
        where source.state != .attaching && !mayRead(source) { cancel(source) }
    }

    private func mayRead(_ source: DeliverySource) -> Bool {
        gateway.access.allows(.read, source.queue)
    }

    /// Ends a consumer: what it holds can still be acknowledged.
    func end(_ source: DeliverySource) {
        if consumers[source.tag] === source { consumers[source.tag] = nil }
        gateway.announce("consumer.deleted", source.snapshot)
        source.state = .cancelled
        source.settleWritten()
        source.returnLeft()
        source.detach()
        if source.outstanding == 0 { free(source) }
    }
}

/// Acknowledged deliveries of one source with consecutive numbers.
struct AcknowledgedRun {
    var slot: UInt32
    var numbers: ClosedRange<UInt64>
}
