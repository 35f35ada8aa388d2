package import AMQP
import AMQP10
import Topology

struct QueueArguments {
    var arguments: TopologyArguments
    var groupSize: Int?
    var deadLetterExchange: String?
    let isStream: Bool
    /// The queue is durable, neither exclusive nor auto-delete, and nothing names or implies a type.
    let wantsClassicDefaults: Bool

    /// Checks a declaration.
    ///
    /// - Parameter defaultType: the type of a durable queue that is declared without one, if it needs one.
    /// - Throws: for arguments of a wrong type or value, or properties that the asked-for type cannot have.
    init(_ request: QueueRequest, vhost: String, defaultType: QueueType?) throws(Refusal) {
        let resource = TopologyResource.queue(request.name, vhost: vhost)
        func invalid(_ argument: String, _ reason: String) -> Refusal {
            .invalid("invalid arg '\(argument)' for \(resource): \(reason)")
        }
        let table = request.arguments
        for field in table.fields {
            guard let problem = ArgumentRule.all[field.name]?.problem(field.value) else { continue }
            throw invalid(field.name, problem)
        }
        if let exchange = table["x-dead-letter-exchange"] {
            deadLetterExchange = try exchange.exchangeName(for: "x-dead-letter-exchange", in: resource)
            if let problem = ArgumentRule.name.problem(exchange) { throw invalid("x-dead-letter-exchange", problem) }
        } else if table["x-dead-letter-routing-key"] != nil {
            throw invalid("x-dead-letter-routing-key", "routing key but no dead letter exchange")
        }
        if let selector = table[TopicSubscription.selectorArgument]?.text {
            do { _ = try MessageSelector(selector) } catch {
                throw invalid(TopicSubscription.selectorArgument, error.text)
            }
        }
        let isTemporary = request.exclusive || request.autoDelete
        if table["x-queue-type"]?.text == "quorum" {
            if let property = QueueArguments.refusedProperty(request) {
                throw .invalid("invalid property '\(property)' for \(resource)")
            }
            for field in table.fields where ArgumentRule.foreignToQuorumQueues.contains(field.name) {
                let isPriority = field.name == "x-max-priority"
                throw invalid(
                    field.name,
                    "not an argument of quorum queues" + (isPriority ? ", which have priorities 0 to 31 anyway" : ""))
            }
        }
        let declaredType = table["x-queue-type"]?.text.flatMap { QueueType(rawValue: $0) }
        isStream = declaredType.map { $0 == .stream } ?? (defaultType == .stream && request.durable && !isTemporary)
        wantsClassicDefaults = declaredType == nil && defaultType == nil && request.durable && !isTemporary
        if isStream { try QueueArguments.checkStream(request, resource) }
        arguments = TopologyArguments(table)
        if let problem = arguments.problem { throw .invalid(problem) }
        // As in RabbitMQ, the type is stored in the arguments, so it survives a change of the default.
        if let defaultType, declaredType == nil, isStream || (defaultType == .classic && !isTemporary) {
            arguments = arguments.setting("x-queue-type", to: .string(defaultType.rawValue))
        }
        groupSize = table["x-quorum-initial-group-size"]?.integer.map { Int(clamping: $0) }
    }

    /// Checks the arguments of message groups and delivery limits. An earlier release may have stored any value for
    /// them, so an import skips this check, and values that `existing` already has are accepted.
    mutating func checkWorkQueue(_ resource: TopologyResource, existing: QueueRecord?) throws(Refusal) {
        for field in arguments.fields {
            guard let key = WorkQueueKey(argument: field.name), existing?.arguments[field.name] != field.value else {
                continue
            }
            if let problem = isStream ? "streams do not support it" : key.problem(field.value) {
                throw .invalid("invalid arg '\(field.name)' for \(resource): \(problem)")
            }
        }
    }

    private static func checkStream(_ request: QueueRequest, _ resource: TopologyResource) throws(Refusal) {
        if let property = refusedProperty(request) { throw .invalid("invalid property '\(property)' for \(resource)") }
        for field in request.arguments.fields {
            if ArgumentRule.foreignToStreams.contains(field.name) {
                throw .invalid("invalid arg '\(field.name)' for \(resource) of queue type rabbit_stream_queue")
            }
            if let problem = ArgumentRule.streamOnly[field.name]?.problem(field.value) {
                throw .invalid("invalid arg '\(field.name)' for \(resource): \(problem)")
            }
        }
    }

    private static func refusedProperty(_ request: QueueRequest) -> String? {
        if !request.durable { return "non-durable" }
        if request.exclusive { return "exclusive-owner" }
        if request.autoDelete { return "auto-delete" }
        return nil
    }
}

extension FieldValue {
    /// Returns this declaration argument as an exchange name, or throws RabbitMQ's error text if it is not a string.
    func exchangeName(for argument: String, in resource: TopologyResource) throws(Refusal) -> String {
        if let text { return text }
        throw .invalid("invalid type '\(typeName)' for arg '\(argument)' in \(resource)")
    }
}

extension FieldTable {
    /// The name of the first argument whose type or value a `queue.declare` would refuse.
    package var invalidQueueArgument: String? {
        fields.first { ArgumentRule.all[$0.name]?.problem($0.value) != nil }?.name
    }
}
