import AMQP
package import Primitives
import QueueClient
package import Topology

package struct DeclaredQueue: Sendable {
    package let record: QueueRecord
    /// All zero if the queue did not respond to an ordinary declaration in time.
    package let counts: QueueCounts
    /// The node that was asked for the counts, if any.
    package let leader: NodeID?
    package let isNew: Bool
}

extension Operations {
    /// Waits for the queue's counts for as long as the caller does, because autoscalers would act on zeros.
    package func findQueue(_ name: String, _ answer: @escaping Answer<DeclaredQueue>) {
        withQueue(name, nil, answer) { record, ifGone in replyOnceCounted(record, answer, ifGone: ifGone) }
    }

    private func replyOnceCounted(
        _ record: QueueRecord, _ answer: @escaping Answer<DeclaredQueue>, ifGone: @escaping () -> Void
    ) {
        replyWithCounts(record, answer, onTimeout: { replyOnceCounted(record, answer, ifGone: ifGone) }, ifGone: ifGone)
    }

    package func declare(_ request: QueueRequest, _ answer: @escaping Answer<DeclaredQueue>) {
        findOrCreate(request) { result in
            if case .success(let queue) = result, !queue.isNew, request.autoDelete, !request.exclusive {
                updateRecentDeclarations {
                    $0.declared(.queue(queue.record.declaration), existed: true, now: gateway.now)
                }
            }
            answer(result)
        }
    }

    private func findOrCreate(_ clientRequest: QueueRequest, _ answer: @escaping Answer<DeclaredQueue>) {
        // Every attempt must use the same name, because a login backend decides for that name.
        var generatedName: String?
        attempt(answer) { () throws(Refusal) in
            var request = clientRequest
            request.name = access.normalizedName(queue: clientRequest.name)
            try Operations.checkNotReserved("queue", request.name)
            let isServerNamed = request.name.isEmpty
            if isServerNamed {
                request.name = generatedName ?? gateway.uniqueName(QueueRecord.generatedPrefix)
                generatedName = request.name
            }
            try access.check(.configure, queue: request.name)
            let impliedType = gateway.declarer.type(impliedBy: request.arguments, in: vhost)
            var checkedArguments = try QueueArguments(
                request, vhost: vhost, defaultType: isServerNamed && impliedType == .stream ? nil : impliedType)
            try checkedArguments.checkWorkQueue(
                .queue(request.name, vhost: vhost), existing: topology.queue(request.name, vhost: vhost))
            let arguments = checkedArguments
            if arguments.isStream && isServerNamed {
                throw .invalid("a stream cannot have a name that the server generates")
            }
            if let exchange = arguments.deadLetterExchange {
                do throws(Refusal) {
                    try access.check(.read, queue: request.name)
                    try access.check(.write, exchange: exchange)
                } catch {
                    return try redeclare(request, error, answer)
                }
            }
            // Local metadata may still list another connection's deleted queue, so the cluster decides conflicts.
            guard let existing = topology.queue(request.name, vhost: vhost), access.isOpen(existing),
                existing.isExclusive == request.exclusive,
                difference(of: existing, from: request) == nil, !existing.losesClassicDefaults(to: arguments.arguments),
                !isOnUnreachableNode(existing)
            else { return create(request, arguments, answer) }
            // The queue's own majority can outlive its deletion, so its counts do not prove that it exists.
            if !existing.isTransient { try requireCurrentMetadata() }
            replyWithCounts(existing, request, arguments, retry: TakeoverRetry(), answer)
        }
    }

    /// An unresponsive node-local queue may have been lost with its node. Proposing the declaration finds out.
    private func replyWithCounts(
        _ record: QueueRecord, _ request: QueueRequest, _ arguments: QueueArguments, retry: TakeoverRetry,
        _ answer: @escaping Answer<DeclaredQueue>
    ) {
        let takeOver = { create(request, arguments, retry: retry, unresponsiveQueue: record.group, answer) }
        replyWithCounts(record, answer, onTimeout: record.isTransient ? takeOver : nil) {
            create(request, arguments, answer)
        }
    }

    private func isOnUnreachableNode(_ queue: QueueRecord) -> Bool {
        if case .transient(let owner, _, _) = queue.placement { !gateway.node.isUp(owner) } else { false }
    }

    /// - Parameter unresponsiveQueue: a queue that has just failed to report its counts, and is not asked again.
    private func create(
        _ request: QueueRequest, _ arguments: QueueArguments, retry: TakeoverRetry = TakeoverRetry(),
        unresponsiveQueue: GroupID? = nil, _ answer: @escaping Answer<DeclaredQueue>
    ) {
        let owner = request.exclusive ? access.connection : nil
        owner?.ownsExclusiveQueues = true
        let declaration = gateway.declarer.declaration(
            request, arguments, vhost: vhost, user: access.user, connection: owner?.id)
        let command = TopologyCommand.declareQueue(declaration)
        if let problem = command.problem { return answer(.failure(.conflict(problem))) }
        gateway.node.propose(command) { result in
            guard isAwaited() else { return }
            if case .success(let outcome) = result, !retry.isExhausted, isHeldByLostClient(outcome) {
                return retry.schedule(for: self) {
                    create(request, arguments, retry: $0, unresponsiveQueue: unresponsiveQueue, answer)
                }
            }
            switch result {
            case .success(.inequivalent(let difference))
            where difference.argument == "x-queue-type" && request.arguments["x-queue-type"] == nil:
                // The queue was created concurrently. A declaration without a type accepts the existing type.
                var arguments = arguments
                arguments.arguments = TopologyArguments(request.arguments)
                create(request, arguments, answer)
            // A new queue is empty, so answer before it has a leader. Later operations wait for the election.
            case .success(.queue(let record, created: true)): reply(record, .empty, isNew: true, answer)
            case .success(.queue(let record, created: false)):
                if let difference = record.workQueueDifference(from: arguments.arguments) {
                    return refuse(.conflict(difference.description), request, arguments, answer)
                }
                guard record.group == unresponsiveQueue else {
                    return replyWithCounts(record, request, arguments, retry: retry, answer)
                }
                replyForUnresponsiveQueue(record, answer) { create(request, arguments, answer) }
            case .success(.inequivalent(let difference)):
                refuse(.conflict(difference.description), request, arguments, answer)
            case .success(let outcome): answer(.failure(Refusal(outcome) ?? .unavailable("unexpected outcome")))
            // The queue exists, so the client waits for the metadata as it does for any unresponsive queue.
            case .failure where unresponsiveQueue != nil:
                retry.schedule(for: self) {
                    create(request, arguments, retry: $0, unresponsiveQueue: unresponsiveQueue, answer)
                }
            case .failure: answer(.failure(.noMetadata))
            }
        }
    }

    /// Refuses a declaration that differs from the existing queue, unless that queue has lost its last consumer and is
    /// about to be deleted.
    private func refuse(
        _ refusal: Refusal, _ request: QueueRequest, _ arguments: QueueArguments,
        _ answer: @escaping Answer<DeclaredQueue>
    ) {
        guard let existing = topology.queue(request.name, vhost: vhost) else {
            return create(request, arguments, answer)
        }
        // A count request would restart the queue's expiry timer.
        guard existing.autoDelete, gateway.queues.hasLiveMajority(existing.group),
            topology.effectiveArguments(of: existing)["expires"] == nil
        else { return answer(.failure(refusal)) }
        gateway.queues.counts(of: existing) { countsAnswer in
            guard isAwaited() else { return }
            if countsAnswer == .queueGone { create(request, arguments, answer) } else { answer(.failure(refusal)) }
        }
    }

    /// Whether the declaration found a queue that is likely to be deleted soon, or has just been. The declaration
    /// itself tells the metadata leader that a client wants the name.
    private func isHeldByLostClient(_ outcome: TopologyOutcome) -> Bool {
        if let queue = topology.existingQueue(foundBy: outcome) { return isOnUnreachableNode(queue) }
        if case .locked = outcome { return true }
        return false
    }

    /// Handles a declaration by a user who may not create the queue. It succeeds if an equivalent queue exists, so that
    /// applications with few permissions can redeclare queues that others created, as in RabbitMQ (`rabbit_channel`).
    private func redeclare(
        _ request: QueueRequest, _ refusal: Refusal, _ answer: @escaping Answer<DeclaredQueue>
    ) throws(Refusal) {
        try requireCurrentMetadata()
        guard let existing = topology.queue(request.name, vhost: vhost) else { throw refusal }
        guard existing.isExclusive == request.exclusive, access.isOpen(existing) else {
            throw .exclusive(.queue(request.name, vhost: vhost))
        }
        if let difference = difference(of: existing, from: request) { throw .conflict(difference.description) }
        replyWithCounts(existing, answer) { answer(.failure(refusal)) }
    }

    /// Returns how a queue differs from the request, if at all. A request without a type matches any type.
    private func difference(of record: QueueRecord, from request: QueueRequest) -> Inequivalence? {
        let arguments = TopologyArguments(request.arguments)
        return record.difference(
            from: QueueDeclaration(
                vhost: vhost, name: record.name, durable: request.durable, autoDelete: request.autoDelete,
                arguments: arguments, placement: record.placement, user: access.user))
            ?? record.workQueueDifference(from: arguments)
    }

    /// - Parameter ifGone: called if the queue is deleted meanwhile, for example by auto-delete.
    private func replyWithCounts(
        _ record: QueueRecord, _ answer: @escaping Answer<DeclaredQueue>, onTimeout: (() -> Void)? = nil,
        ifGone: @escaping () -> Void
    ) {
        gateway.queues.counts(of: record) { countsAnswer in
            guard isAwaited() else { return }
            switch countsAnswer {
            case .queueGone: ifGone()
            case .timeout:
                if let onTimeout { onTimeout() } else { replyForUnresponsiveQueue(record, answer, ifGone: ifGone) }
            case .counts(let counts): reply(record, counts, isNew: false, answer)
            }
        }
    }

    /// Answers for an unresponsive queue after a metadata check: if it was deleted, later publishes would be confirmed
    /// as unroutable. On a channel, a queue with `expires` is asked again, as only its leader restarts that timer.
    private func replyForUnresponsiveQueue(
        _ record: QueueRecord, _ answer: @escaping Answer<DeclaredQueue>, ifGone: @escaping () -> Void
    ) {
        gateway.confirmMetadata { isMetadataConfirmed in
            guard isAwaited() else { return }
            guard isMetadataConfirmed, let queue = topology.queue(group: record.group),
                channel == nil || topology.effectiveArguments(of: queue)["expires"] == nil
            else { return replyWithCounts(record, answer, ifGone: ifGone) }
            reply(record, .empty, isNew: false, answer)
        }
    }

    private func reply(
        _ record: QueueRecord, _ counts: QueueCounts, isNew: Bool, _ answer: @escaping Answer<DeclaredQueue>
    ) {
        let leader = gateway.queues.byGroup[record.group]?.client.leader
        gateway.lease.whenFenced(record) { isFenced in
            guard isAwaited() else { return }
            guard isFenced else { return answer(.failure(.noMetadata)) }
            gateway.statistics.churn.queuesDeclared += 1
            if isNew { gateway.declarer.reportIgnoredSettings(of: record) }
            answer(.success(DeclaredQueue(record: record, counts: counts, leader: leader, isNew: isNew)))
        }
    }
}
