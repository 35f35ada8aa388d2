package import AMQP
package import Primitives
package import QuorumQueue
package import Topology

/// What operators ask of a broker, besides the snapshots.
extension BrokerLoop {
    /// Users that may only come from the loopback interface.
    package var loopbackUsers: Set<String> { configuration.loopbackUsers }

    /// The type of queues that are declared in a virtual host without one.
    package func defaultQueueType(in vhost: String) -> QueueType {
        node.topology.virtualHost(vhost).flatMap { QueueType(rawValue: $0.defaultQueueType) }
            ?? configuration.defaultQueueType
    }

    /// The type of a queue that is declared with these arguments, if they do not name one. Priorities up to a number of
    /// one's own are a classic queue's: whoever asks for them means one.
    func type(impliedBy arguments: FieldTable, in vhost: String) -> QueueType {
        arguments["x-max-priority"] == nil ? defaultQueueType(in: vhost) : .classic
    }

    /// The addresses at which AMQP clients are listened for, and whether with TLS.
    package var listenAddresses: [(address: ListenAddress, isEncrypted: Bool)] {
        listeners.map { ($0.address, $0.isEncrypted) }
    }

    /// The declaration of a queue, checked and placed as a client's `queue.declare` is.
    ///
    /// - Parameter type: what is known of it besides the arguments.
    /// - Throws: 403 for a reserved name, 406 for arguments that no queue can have.
    package func declaration(
        of name: String, vhost: String, durable: Bool, autoDelete: Bool, type: QueueType? = nil, arguments: FieldTable,
        user: String
    ) throws(AMQPError) -> QueueDeclaration {
        let resource = TopologyResource.queue(name, vhost: vhost)
        guard (1...255).contains(name.utf8.count) else {
            throw AMQPError(.preconditionFailed, "a queue's name has 1 to 255 bytes", method: QueueDeclare.id)
        }
        guard !ExchangeRecord.isReserved(name) else {
            throw AMQPError(
                .accessRefused, "\(resource) contains reserved prefix 'amq.*'", method: QueueDeclare.id)
        }
        let declare = QueueDeclare(queue: name, durable: durable, autoDelete: autoDelete, arguments: arguments)
        // Whoever names no type takes the queue's where there is one.
        let isNew = node.topology.queue(name, vhost: vhost) == nil
        let checked = try QueueArguments(
            declare, name: name, vhost: vhost,
            defaultType: isNew ? type ?? self.type(impliedBy: arguments, in: vhost) : nil)
        let placement =
            checked.isTransient
            ? QueuePlacement.transient(owner: node.nodeID, incarnation: node.incarnation, connection: nil)
            : placeQuorumQueue(size: checked.groupSize ?? configuration.groupSize, isBalanced: checked.isBalanced)
        return QueueDeclaration(
            vhost: vhost, name: name, durable: durable, autoDelete: autoDelete, arguments: checked.arguments,
            placement: placement, user: user)
    }

    /// How many copies a queue should have.
    package func intendedCopies(of queue: QueueRecord) -> Int {
        if case .int(let size)? = queue.arguments["x-quorum-initial-group-size"] { return Int(clamping: size) }
        return configuration.groupSize
    }

    /// Does something with all messages of a kind in a queue. The answer is their number, nil when the queue is gone.
    ///
    /// - Parameter patience: how long the asker waits for a leader. Without one until then nothing happens, and there
    ///   is no answer.
    package func perform(
        _ action: BulkAction, on record: QueueRecord, within patience: Interval, _ answer: @escaping (UInt64?) -> Void
    ) {
        let isAwaited = isWithin(patience)
        whenAnswered(by: record, while: isAwaited) { [self] in
            guard let handle = existing(record.group) else { return answer(nil) }
            handle.perform(action, while: isAwaited, answer)
        }
    }

    /// Whether somebody who waits so long from now on still does.
    private func isWithin(_ patience: Interval) -> () -> Bool {
        let deadline = node.instant + patience
        return { [self] in node.instant < deadline }
    }

    /// Has a queue take nothing any more, if the conditions hold, so that it can be deleted. The answer is the outcome,
    /// nil when the queue is gone.
    ///
    /// - Parameter patience: as for `perform`.
    package func seal(
        _ record: QueueRecord, _ conditions: SealConditions, within patience: Interval,
        _ answer: @escaping (Outcome?) -> Void
    ) {
        seal(record, conditions, while: isWithin(patience), answer)
    }
}
