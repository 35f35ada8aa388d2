import AMQP
import Primitives
import QuorumQueue
import Topology

extension ClientChannel {
    // MARK: Declaring

    func queueDeclare(_ declare: QueueDeclare) throws(AMQPError) {
        let method = QueueDeclare.id
        if declare.queue.hasPrefix(ReplyAddress.queue) { return declareReplies(declare) }
        // The answer has the name as it was asked for: some libraries wait for that.
        let asked = plain(queue: declare.queue)
        if declare.passive {
            let record = try queue(named: asked, nil, method: method)
            let token = begin(method)
            answer(declare, record, token: token) { [self] in
                finish(token, .queueDeclare(declare), atGone: record.name)
            }
            return
        }
        let name = asked.isEmpty ? broker.uniqueName("amq.gen-") : asked
        if !asked.isEmpty { try checkNotReserved("queue", name, method: method) }
        try check(.configure, queue: name, method: method)
        try checkText(declare.arguments)
        var arguments = try QueueArguments(
            declare, name: name, vhost: vhost, defaultType: broker.type(impliedBy: declare.arguments, in: vhost))
        if let refusal = deadLetterRefusal(name, arguments) {
            return try declareAgain(declare, name, refusal)
        }
        let token = begin(method)
        func declareInCluster() {
            if declare.exclusive { connection.ownsExclusiveQueues = true }
            let declaration = QueueDeclaration(
                vhost: vhost, name: name, durable: declare.durable, autoDelete: declare.autoDelete,
                arguments: arguments.arguments, placement: placement(declare, arguments), user: connection.user)
            broker.node.propose(.declareQueue(declaration)) { [self] result in
                guard isCurrent(token) else { return }
                if declare.arguments["x-queue-type"] == nil, case .success(.inequivalent(let difference)) = result,
                    difference.argument == "x-queue-type"
                {
                    // The queue came meanwhile, and whoever names no type takes its.
                    arguments.arguments = TopologyArguments(declare.arguments)
                    return declareInCluster()
                }
                declared(declare, result, token: token, ifGone: declareInCluster)
            }
        }
        // Another connection's queue may be gone already, unknown to this node: the cluster decides.
        if let existing = topology.queue(name, vhost: vhost), isOpen(existing),
            isSame(existing, declare, arguments)
        {
            answer(declare, existing, token: token, ifGone: declareInCluster)
        } else {
            declareInCluster()
        }
    }

    /// Why the user may not have the queue send its dead letters where it is to.
    private func deadLetterRefusal(_ name: String, _ arguments: QueueArguments) -> AMQPError? {
        guard let exchange = arguments.deadLetterExchange else { return nil }
        do throws(AMQPError) {
            try check(.read, queue: name, method: QueueDeclare.id)
            try check(.write, exchange: exchange, method: QueueDeclare.id)
            return nil
        } catch {
            return error
        }
    }

    /// A declaration by somebody who could not make the queue. Where it is there already nothing has to be made, so
    /// that applications with few rights may declare what others have made for them, as in RabbitMQ (`rabbit_channel`).
    private func declareAgain(
        _ declare: QueueDeclare, _ name: String, _ refusal: AMQPError
    ) throws(AMQPError) {
        guard let existing = topology.queue(name, vhost: vhost) else { throw refusal }
        guard !mayBeBehind else { return performWhenSure(.queueDeclare(declare)) }
        guard existing.isExclusive == declare.exclusive, isOpen(existing) else {
            throw locked(.queue(name, vhost: vhost), method: QueueDeclare.id)
        }
        if let difference = difference(of: existing, from: declare) {
            throw AMQPError(.preconditionFailed, difference.description, method: QueueDeclare.id)
        }
        let token = begin(QueueDeclare.id)
        answer(declare, existing, token: token) { [self] in finish(token) { () throws(AMQPError) in throw refusal } }
    }

    private func declared(
        _ declare: QueueDeclare, _ result: Result<TopologyOutcome, ProposeFailure>, token: UInt64,
        ifGone: @escaping () -> Void
    ) {
        switch result {
        // A new queue is empty, and whoever uses it waits for its first leader: its declarer need not.
        case .success(.queue(let record, created: true)):
            finish(token) { () throws(AMQPError) in
                self.sendDeclareOk(declare, record, .empty)
            }
        case .success(.queue(let record, created: false)): answer(declare, record, token: token, ifGone: ifGone)
        case .success(let outcome):
            finish(token) { () throws(AMQPError) in
                throw self.failure(outcome, method: QueueDeclare.id)
                    ?? AMQPError(.internalError, "unexpected outcome", method: QueueDeclare.id, scope: .channel)
            }
        case .failure:
            finish(token) { () throws(AMQPError) in
                throw self.metadataUnavailable(method: QueueDeclare.id)
            }
        }
    }

    /// Whether the queue is what is asked for, so that nothing has to be proposed.
    private func isSame(_ record: QueueRecord, _ declare: QueueDeclare, _ arguments: QueueArguments) -> Bool {
        record.isExclusive == declare.exclusive && record.isTransient == arguments.isTransient
            && difference(of: record, from: declare) == nil
    }

    /// In what a queue is not as the client asks. Whoever names no type takes the queue's.
    private func difference(of record: QueueRecord, from declare: QueueDeclare) -> Inequivalence? {
        record.difference(
            from: QueueDeclaration(
                vhost: vhost, name: record.name, durable: declare.durable, autoDelete: declare.autoDelete,
                arguments: TopologyArguments(declare.arguments), placement: record.placement, user: connection.user))
    }

    private func placement(_ declare: QueueDeclare, _ arguments: QueueArguments) -> QueuePlacement {
        let here = broker.node.nodeID
        if arguments.isTransient {
            return .transient(
                owner: here, incarnation: broker.node.incarnation,
                connection: declare.exclusive ? connection.id : nil)
        }
        return broker.placeQuorumQueue(
            size: arguments.groupSize ?? broker.configuration.groupSize, isBalanced: arguments.isBalanced)
    }

    /// - Parameter ifGone: called when the queue is deleted meanwhile, as an auto-delete one is whose last consumer has
    ///   just left.
    private func answer(
        _ declare: QueueDeclare, _ record: QueueRecord, token: UInt64, ifGone: @escaping () -> Void
    ) {
        broker.counts(of: record) { [self] answer in
            guard isCurrent(token) else { return }
            switch answer {
            case .queueGone: ifGone()
            case .timeout: answerWithoutCounts(declare, record, token: token, ifGone: ifGone)
            case .counts(let counts):
                finish(token) { () throws(AMQPError) in self.sendDeclareOk(declare, record, counts) }
            }
        }
    }

    /// The queue is silent. It may have been deleted unknown to this node, and what the client publishes next would be
    /// confirmed as unrouted; a lease is renewed by the queue's leader alone.
    private func answerWithoutCounts(
        _ declare: QueueDeclare, _ record: QueueRecord, token: UInt64, ifGone: @escaping () -> Void
    ) {
        broker.confirmMetadata { [self] isKnown in
            guard isCurrent(token) else { return }
            guard isKnown, let queue = topology.queue(group: record.group),
                topology.effectiveArguments(of: queue)["expires"] == nil
            else { return answer(declare, record, token: token, ifGone: ifGone) }
            finish(token) { () throws(AMQPError) in self.sendDeclareOk(declare, record, .empty) }
        }
    }

    private func sendDeclareOk(_ declare: QueueDeclare, _ record: QueueRecord, _ counts: QueueCounts) {
        recentQueue = record.name
        broker.churn.queuesDeclared += 1
        guard !declare.noWait else { return }
        send(
            .queueDeclareOk(
                QueueDeclareOk(
                    queue: plain(queue: declare.queue) == record.name ? declare.queue : record.name,
                    messageCount: UInt32(clamping: counts.ready),
                    consumerCount: UInt32(clamping: counts.consumers))))
    }

    // MARK: Binding

    func queueBind(_ bind: QueueBind) throws(AMQPError) {
        let binding = try queueBinding(
            queue: bind.queue, exchange: bind.exchange, routingKey: bind.routingKey, arguments: bind.arguments,
            method: QueueBind.id)
        try add(binding, method: QueueBind.id) { if !bind.noWait { self.send(.queueBindOk(QueueBindOk())) } }
    }

    func queueUnbind(_ unbind: QueueUnbind) throws(AMQPError) {
        let binding = try queueBinding(
            queue: unbind.queue, exchange: unbind.exchange, routingKey: unbind.routingKey,
            arguments: unbind.arguments, method: QueueUnbind.id)
        propose(.unbind(binding), method: QueueUnbind.id) { outcome throws(AMQPError) in
            if let error = self.failure(outcome, method: QueueUnbind.id) { throw error }
            self.send(.queueUnbindOk(QueueUnbindOk()))
        }
    }

    private func queueBinding(
        queue name: String, exchange: String, routingKey: String, arguments: FieldTable, method: MethodID
    ) throws(AMQPError) -> Binding {
        let queue = try expand(name, method: method)
        guard ReplyAddress(name: queue) == nil else {
            throw AMQPError(
                .accessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue", method: method)
        }
        try checkNotDefault(exchange, method: method)
        try check(.write, queue: queue, method: method)
        try check(.read, exchange: exchange, method: method)
        if let record = topology.queue(queue, vhost: vhost) { try checkExclusive(record, method: method) }
        // An empty name and an empty key stand for the queue declared last, twice.
        let key = name.isEmpty && routingKey.isEmpty ? queue : routingKey
        try checkHeard(of: exchange, method: method)
        try check(.read, key: key, of: topology.exchange(exchange, vhost: vhost), method: method)
        return Binding(
            vhost: vhost, source: exchange, destination: .queue(queue), routingKey: key,
            arguments: TopologyArguments(arguments))
    }

    // MARK: Purging and deleting

    func queuePurge(_ purge: QueuePurge) throws(AMQPError) {
        let method = QueuePurge.id
        let record = try queue(named: purge.queue, .read, method: method)
        let token = begin(method)
        let isAwaited = { [self] in isCurrent(token) }
        broker.whenAnswered(by: record, while: isAwaited) { [self] in
            session(for: record.group).purge(while: isAwaited) { [self] result in
                guard case .outcome(.purged(let count)) = result else {
                    return finish(token, .queuePurge(purge), atGone: record.name)
                }
                finish(token) { () throws(AMQPError) in
                    if !purge.noWait { self.send(.queuePurgeOk(QueuePurgeOk(messageCount: UInt32(clamping: count)))) }
                }
            }
        }
    }

    func queueDelete(_ delete: QueueDelete) throws(AMQPError) {
        let method = QueueDelete.id
        let name = try expand(delete.queue, method: method)
        try check(.configure, queue: name, method: method)
        // What is deleted is the queue that has the name now.
        if mayBeBehind { return performWhenSure(.queueDelete(delete)) }
        guard let record = topology.queue(name, vhost: vhost) else {
            // As RabbitMQ: what is not there is as good as deleted.
            if !delete.noWait { send(.queueDeleteOk(QueueDeleteOk(messageCount: 0))) }
            return
        }
        try checkExclusive(record, method: method)
        let token = begin(method)
        let conditions = SealConditions(delete)
        guard !conditions.isEmpty, topology.isEnabled(.queueRules2), broker.bug != .deletesUnsealed else {
            return broker.counts(of: record) { [self] answer in
                guard isCurrent(token) else { return }
                if let error = refusal(delete, record, answer.counts) {
                    finish(token) { () throws(AMQPError) in throw error }
                } else {
                    broker.whenBuried(record) { [self] in
                        deleteQueue(delete, record, ready: answer.counts?.ready ?? 0, token: token)
                    }
                }
            }
        }
        broker.seal(record, conditions, while: { [self] in isCurrent(token) }) { [self] outcome in
            guard isCurrent(token) else { return }
            switch outcome {
            case .sealed(let ready)?: deleteQueue(delete, record, ready: ready, token: token)
            case .inUse(let ready, _, let consumers)?:
                finish(token) { () throws(AMQPError) in
                    throw self.inUse(record, ready: ready, consumers: consumers)
                }
            // Somebody else has deleted it.
            case _?, nil: deleteQueue(delete, record, ready: 0, token: token)
            }
        }
    }

    private func inUse(_ record: QueueRecord, ready: UInt64, consumers: UInt64) -> AMQPError {
        let reason = QueueCounts.objection(ready: ready, consumers: consumers)
        return AMQPError(
            .preconditionFailed, "\(TopologyResource.queue(record.name, vhost: vhost)) \(reason)",
            method: QueueDelete.id)
    }

    /// The conditions of a delete, judged by the counts of a moment ago, while some nodes can do no better.
    private func refusal(_ delete: QueueDelete, _ record: QueueRecord, _ counts: QueueCounts?) -> AMQPError? {
        guard delete.ifEmpty || delete.ifUnused else { return nil }
        guard let counts else {
            let resource = TopologyResource.queue(record.name, vhost: vhost)
            return AMQPError(
                .internalError, "\(resource) does not answer", method: QueueDelete.id, scope: .channel)
        }
        let consumers = delete.ifUnused ? counts.consumers : 0
        let messages = delete.ifEmpty ? counts.ready : 0
        return consumers + messages > 0 ? inUse(record, ready: messages, consumers: consumers) : nil
    }

    private func deleteQueue(
        _ delete: QueueDelete, _ record: QueueRecord, ready: UInt64, token: UInt64
    ) {
        let command = TopologyCommand.deleteQueue(vhost: vhost, name: record.name, expected: record.id)
        broker.node.propose(command) { [self] result in
            finish(token) { () throws(AMQPError) in
                guard case .success(let outcome) = result else {
                    throw self.metadataUnavailable(method: QueueDelete.id)
                }
                if let error = self.failure(outcome, method: QueueDelete.id) { throw error }
                if delete.noWait { return }
                self.send(.queueDeleteOk(QueueDeleteOk(messageCount: UInt32(clamping: ready))))
            }
        }
    }
}

extension SealConditions {
    fileprivate init(_ delete: QueueDelete) {
        self = []
        if delete.ifEmpty { insert(.ifEmpty) }
        if delete.ifUnused { insert(.ifUnused) }
    }
}
