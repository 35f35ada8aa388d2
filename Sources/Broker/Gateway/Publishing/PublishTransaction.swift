import Messages
import Primitives
import Topology

/// The publishes of a transaction. They are routed at once and, like acknowledgements, take effect with the commit.
final class PublishTransaction: PublisherPart {
    /// The most bytes of heads and bodies in one transaction.
    private static let byteLimit = 256 << 20
    /// The maximum number of messages in a transaction, which equals the number of refusals that a queue remembers.
    private static let countLimit = 65_536

    private(set) var held = HeldPublishes()

    /// Holds the complete message until the commit. Throws if this transaction, or all on the node, would be too large.
    func hold(_ message: CurrentPublish, _ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) throws(Refusal) {
        precondition(publisher.pacer.distribution == nil, "nothing is published during a commit")
        defer { message.takeUnleasedRoute() }
        try checkRoom(messages: held.messages.count, bytes: held.byteCount, adding: message.head.count + body.count)
        let bytes = held.append(message.state, message.head, body, to: targets)
        held.countedBytes += bytes
        if case .queue(let session)? = targets.first, !session.handle.isTransient,
            message.head.withParts({ exchange, _, _ in exchange.isEmpty })
        {
            held.namedQueues.insert(session.handle.group)
        }
        gateway.clientMemory.addTransactionBytes(bytes)
        // Recording a target queue costs much less than copying a message for it.
        gateway.flushing.workBudget.charge(targets.count / 8)
    }

    /// Checks that a transaction of the given size, and all transactions of the node, have room for one more message.
    func checkRoom(messages: Int, bytes: Int, adding size: Int) throws(Refusal) {
        guard bytes + size <= Self.byteLimit, messages < Self.countLimit else {
            throw .invalid(
                "the transaction is larger than \(Self.byteLimit) bytes or \(Self.countLimit) messages")
        }
        let quota = gateway.configuration.resourceLimits.transactions
        guard gateway.clientMemory.transactionBytes + size <= quota else {
            throw .invalid(
                "the open transactions on this node exceed \(quota) bytes, their share of the memory limit")
        }
    }

    func release() {
        if held.countedBytes > 0 { gateway.clientMemory.addTransactionBytes(-held.countedBytes) }
        held = HeldPublishes()
    }

    func rollBack() {
        precondition(publisher.pacer.distribution == nil, "nothing is rolled back during a commit")
        release()
        channel.traced.forgetSettlements()
    }

    /// Sends the held messages to their queues. The results arrive as confirms.
    ///
    /// The commands for one queue form one log entry if they fit, and are staged otherwise. With several queues, one of
    /// them may refuse or not answer, so acknowledgements wait until all messages are stored. A moved message may be
    /// duplicated, but not lost.
    ///
    /// - Parameter settlements: the session and the payload size of each command that `settle` issues.
    /// - Parameter settle: settles the transaction's acknowledgements. Called only if they need not wait.
    /// - Parameter done: called when everything has been sent, unless the channel has ended.
    func commit(
        settlements: [(session: QueueSession, bytes: Int)], settle: @escaping () -> Void, done: @escaping () -> Void
    ) {
        invariant(publisher.mode == .transactional, "only a channel in transaction mode commits")
        invariant(publisher.confirms.unconfirmed == 0, "every confirm during a commit belongs to that commit")
        for (session, bytes) in settlements { held.addSettlement(at: session, bytes: bytes) }
        let parts = held.parts
        func commit(isSingleEntry: Bool) {
            if isSingleEntry && parts.isEmpty { settle() }
            if gateway.node.topology.isEnabled(.stagedTransactions), !gateway.planted(.transactionTorn) {
                held.stageLargeParts(withSettlements: isSingleEntry)
            }
            if !isSingleEntry || settlements.isEmpty {
                held.announceParts { mayRefuse($0) || gateway.node.topology.replacesJobs(in: $0) }
            }
            publisher.pacer.begin(Distribution(held, settle: isSingleEntry && !parts.isEmpty ? settle : nil))
            publisher.pacer.whenReady(done)
        }
        guard parts.count < 2, !held.messages.contains(where: \.reachesBridge) else {
            return commit(isSingleEntry: gateway.planted(.settledBeforeStored))
        }
        guard !held.messages.isEmpty, !settlements.isEmpty else { return commit(isSingleEntry: true) }
        // Settlements must also wait if the queue may reject messages, which stale metadata might not show.
        gateway.confirmMetadata { [self, channel] isCurrent in
            guard !channel.hasEnded else { return }
            let isSingleEntry = isCurrent && !parts.contains { mayRefuse($0.session.handle.group) }
            // A policy applied before the entry could otherwise reject the messages while the settlements succeed.
            if isSingleEntry { held.admitAll() }
            commit(isSingleEntry: isSingleEntry)
        }
    }

    private func mayRefuse(_ group: GroupID) -> Bool {
        gateway.node.topology.queue(group: group).map { gateway.refusesWhenFull($0) } ?? true
    }
}
