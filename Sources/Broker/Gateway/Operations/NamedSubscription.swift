import AMQP
import QuorumQueue
import Topology

/// Declares, finds and deletes the queue of a durable or shared topic subscription.
package struct NamedSubscription {
    /// Removes the queue of a shared subscription whose first consumer never arrived, in milliseconds.
    private static let unusedLifetime: Int64 = 60_000

    private let queue: String
    private let operations: Operations

    package init(queue: String, _ operations: Operations) {
        self.queue = queue
        self.operations = operations
    }

    /// Makes sure that the queue exists with this definition. As JMS prescribes, a subscription with another topic or
    /// filter is replaced and loses its messages, unless it has consumers.
    package func declare(_ requested: TopicSubscription, _ answer: @escaping Operations.Answer<Void>) {
        let access = operations.access
        let vhost = operations.vhost
        operations.attempt(answer) { () throws(Refusal) in
            // Everything that could refuse the new subscription is checked before the old one is deleted.
            try access.check(PermissionKind.allCases, queues: [queue])
            try access.check(.read, exchange: requested.exchange)
            try operations.requireCurrentMetadata()
            guard let exchange = operations.topology.exchange(requested.exchange, vhost: vhost) else {
                throw .missing(.exchange(requested.exchange, vhost: vhost))
            }
            try access.check(.read, key: requested.key, of: exchange)
            let request = request(for: requested)
            _ = try QueueArguments(request, vhost: vhost, defaultType: nil)
            let create = { operations.declare(request) { answer($0.map { _ in }) } }
            guard let record = operations.topology.queue(queue, vhost: vhost) else { return create() }
            let existing = try definition(of: record)
            guard existing != requested else { return answer(.success(())) }
            guard existing.isShared == requested.isShared else {
                throw .invalid("the subscription '\(queue)' exists, and is \(existing.isShared ? "" : "not ")shared")
            }
            delete { result in if case .success = result { create() } else { answer(result) } }
        }
    }

    package func find(_ answer: @escaping Operations.Answer<TopicSubscription>) {
        operations.withQueue(queue, .read, answer) { record, _ throws(Refusal) in
            answer(.success(try definition(of: record)))
        }
    }

    /// Deletes the subscription with its messages, unless it has consumers.
    package func delete(_ answer: @escaping Operations.Answer<Void>) {
        operations.deleteQueue(queue, .ifUnused) { result in
            guard case .failure(.needed) = result else { return answer(result.map { _ in }) }
            answer(.failure(.locked("the subscription '\(queue)' cannot be changed or deleted while it has consumers")))
        }
    }

    private func definition(of record: QueueRecord) throws(Refusal) -> TopicSubscription {
        guard let definition = TopicSubscription(record) else {
            throw .invalid("the queue '\(queue)' exists, but does not belong to a subscription")
        }
        return definition
    }

    private func request(for requested: TopicSubscription) -> QueueRequest {
        var arguments = requested.arguments
        if !requested.isDurable {
            arguments["x-expires"] = .int64(NamedSubscription.unusedLifetime)
        } else if operations.gateway.declarer.type(impliedBy: arguments, in: operations.vhost) == .stream {
            // A stream would not remember which messages the subscription has consumed.
            arguments["x-queue-type"] = .string(QueueType.quorum.rawValue)
        }
        return QueueRequest(queue, durable: requested.isDurable, autoDelete: !requested.isDurable, arguments: arguments)
    }
}
