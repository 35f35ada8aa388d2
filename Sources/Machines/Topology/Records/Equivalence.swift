// RabbitMQ's equivalence rules for redeclarations (rabbit_misc:assert_args_equivalence). Properties are compared first,
// then known arguments. Unknown arguments are ignored.

extension ExchangeRecord {
    package func difference(from other: ExchangeRecord) -> Inequivalence? {
        let resource = TopologyResource.exchange(name, vhost: vhost)
        return resource.difference("type", received: other.type.rawValue, current: type.rawValue)
            ?? resource.difference("durable", received: "\(other.durable)", current: "\(durable)")
            ?? resource.difference("auto_delete", received: "\(other.autoDelete)", current: "\(autoDelete)")
            ?? resource.difference("internal", received: "\(other.isInternal)", current: "\(isInternal)")
            ?? resource.difference(
                ["alternate-exchange", "x-delayed-type"] + (type == .federationUpstream ? ["x-max-hops"] : []),
                received: other.arguments, current: arguments)
    }
}

extension QueueRecord {
    /// The first property or argument in which the redeclaration `other` differs. The caller checks exclusivity first.
    package func difference(from other: QueueDeclaration) -> Inequivalence? {
        let resource = TopologyResource.queue(name, vhost: vhost)
        var names = QueueRecord.comparedArguments
        if type == .stream { names += QueueRecord.streamArguments }
        // A declaration without a type matches any queue. A queue without a type matches any type except stream.
        let newType = other.arguments["x-queue-type"]
        if newType == nil || (arguments["x-queue-type"] == nil && newType != .string(QueueType.stream.rawValue)) {
            names.removeAll { $0 == "x-queue-type" }
        }
        return resource.difference("durable", received: "\(other.durable)", current: "\(durable)")
            ?? resource.difference("auto_delete", received: "\(other.autoDelete)", current: "\(autoDelete)")
            ?? resource.difference(names, received: other.arguments, current: arguments)
    }

    /// The first `WorkQueueKey` that a redeclaration asks for and the queue was not declared with.
    /// Earlier releases did not compare these, so a redeclaration may omit them, and the state machine does not check.
    package func workQueueDifference(from requestedArguments: TopologyArguments) -> Inequivalence? {
        let differingFields = requestedArguments.fields.filter { field in
            guard let key = WorkQueueKey(argument: field.name) else { return false }
            return key.normalized(field.value) != arguments[field.name].flatMap { key.normalized($0) }
        }
        return TopologyResource.queue(name, vhost: vhost)
            .difference(differingFields.map(\.name), received: requestedArguments, current: arguments)
    }

    /// Only streams compare these arguments on redeclaration.
    private static let streamArguments = [
        "x-max-age", "x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes", "x-initial-cluster-size",
        "x-stream-initial-offset",
    ]

    private static let comparedArguments = [
        "x-queue-type", "x-expires", "x-message-ttl", "x-max-length", "x-max-length-bytes", "x-max-in-memory-length",
        "x-max-in-memory-bytes", "x-max-priority", "x-overflow", "x-dead-letter-exchange", "x-dead-letter-routing-key",
        "x-dead-letter-strategy", "x-single-active-consumer", "x-delivery-limit", "x-quorum-initial-group-size",
        "x-quorum-target-group-size", "x-queue-leader-locator", "x-consumer-timeout",
        "x-consumer-disconnected-timeout", "x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max",
        "x-queue-mode", "x-nack-mode", "x-delivery-limit-action",
    ]
}

extension TopologyResource {
    fileprivate func difference(_ property: String, received: String, current: String) -> Inequivalence? {
        received == current
            ? nil
            : Inequivalence(resource: self, argument: property, received: "'\(received)'", current: "'\(current)'")
    }

    fileprivate func difference(
        _ names: [String], received: TopologyArguments, current: TopologyArguments
    ) -> Inequivalence? {
        for name in names {
            let new = received[name]
            let old = current[name]
            if new == old { continue }
            switch (new, old) {
            case (let new?, let old?):
                return Inequivalence(
                    resource: self, argument: name, received: "'\(new.text)'", current: "'\(old.text)'")
            default:
                return Inequivalence(resource: self, argument: name, received: describe(new), current: describe(old))
            }
        }
        return nil
    }

    private func describe(_ value: TopologyValue?) -> String {
        value.map { "the value '\($0.text)' of type '\($0.typeName)'" } ?? "none"
    }
}
