import AMQP
import Primitives
import QuorumQueue
package import Topology

/// What operators ask of a broker, besides the snapshots.
extension BrokerLoop {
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

    /// The declaration of a queue from definitions, checked and placed as a client's is; nobody's rights are looked at.
    ///
    /// - Parameter type: what is known of it besides the arguments.
    /// - Throws: for a reserved name, and arguments that no queue can have.
    package func declaration(
        _ request: QueueRequest, vhost: String, type: QueueType? = nil, user: String
    ) throws(Refusal) -> QueueDeclaration {
        try QueueRequest.check(name: request.name, vhost: vhost)
        // Whoever names no type takes the queue's where there is one.
        let isNew = node.topology.queue(request.name, vhost: vhost) == nil
        let arguments = try QueueArguments(
            request, vhost: vhost, defaultType: isNew ? type ?? self.type(impliedBy: request.arguments, in: vhost) : nil
        )
        return declaration(request, arguments, vhost: vhost, user: user, connection: nil)
    }

    /// - Parameter connection: the owner of an exclusive queue.
    func declaration(
        _ request: QueueRequest, _ arguments: QueueArguments, vhost: String, user: String, connection: UInt64?
    ) -> QueueDeclaration {
        let placement =
            arguments.isTransient
            ? QueuePlacement.transient(owner: node.nodeID, incarnation: node.incarnation, connection: connection)
            : placeQuorumQueue(size: arguments.groupSize ?? configuration.groupSize, isBalanced: arguments.isBalanced)
        return QueueDeclaration(
            vhost: vhost, name: request.name, durable: request.durable, autoDelete: request.autoDelete,
            arguments: arguments.arguments, placement: placement, user: user)
    }

    /// How many copies a queue should have.
    package func intendedCopies(of queue: QueueRecord) -> Int {
        if case .int(let size)? = queue.arguments["x-quorum-initial-group-size"] { return Int(clamping: size) }
        return configuration.groupSize
    }
}
