import AMQP
import Gateway
import Hummingbird
import ManagementFormat
import Topology

// Parses the contents of virtual hosts.

extension DefinitionsReader {
    // MARK: Policies and parameters

    /// RabbitMQ 3's policy keys for mirrored queues. They can be dropped, because Warren replicates queues anyway.
    /// A policy without other keys is kept empty, because removing it would let a policy of lower priority apply.
    private static let mirroringKeys: Set<String> = [
        "ha-mode", "ha-params", "ha-sync-mode", "ha-sync-batch-size", "ha-promote-on-shutdown",
        "ha-promote-on-failure",
    ]

    /// A policy with no effective setting is still imported, because it shadows policies of lower priority.
    mutating func policy(_ kind: PolicyKind, _ item: JSON, _ vhost: String) throws -> [Change] {
        let target = Policies.PolicyPath(kind: kind, vhost: vhost, name: try item.text(of: "name"))
        var record = try PolicyRecord(target, item)
        func isValid(_ name: String, _ value: TopologyValue) -> Bool {
            var singleKeyPolicy = record
            singleKeyPolicy.definition = TopologyArguments([(name, value)])
            return singleKeyPolicy.problemAllowingEmpty == nil
        }
        let unvalidatedKeys = record.unvalidatedSettings
        var settings: [(name: String, value: TopologyValue)] = []
        for field in record.definition.fields where !DefinitionsReader.mirroringKeys.contains(field.name) {
            if !unvalidatedKeys.contains(field.name), !isValid(field.name, field.value),
                case .string(let text) = field.value,
                let number = Int64(text), isValid(field.name, .int(number))
            {
                settings.append((field.name, .int(number)))
            } else {
                settings.append((field.name, field.value))
            }
        }
        record.definition = TopologyArguments(settings.filter { !unvalidatedKeys.contains($0.name) })
        if let problem = record.problemAllowingEmpty {
            record.definition = TopologyArguments(
                settings.filter { !unvalidatedKeys.contains($0.name) && isValid($0.name, $0.value) })
            guard record.problemAllowingEmpty == nil else { throw Refusals.validationFailed(problem) }
            refuse(Refusals.validationFailed(problem))
        }
        let effectiveSettings = record.definition.fields.map { ($0.name, $0.value) }
        record.definition = TopologyArguments(effectiveSettings + settings.filter { unvalidatedKeys.contains($0.name) })
        for warning in record.warnings { warn(warning) }
        return [.put(.putPolicy(record))]
    }

    /// Internal parameter components that some RabbitMQ versions leak into exports.
    private static let internalComponents: Set<String> = [
        "exchange-delete-in-progress", "imported_definition_hash_value",
    ]

    mutating func parameter(_ item: JSON) throws -> [Change] {
        let component = try item.text(of: "component")
        let vhost = try vhostName(of: item)
        let name = try item.text(of: "name")
        let value = item["value"] ?? .null
        if let component = LinkParameter.Component(rawValue: component) {
            try readLink(LinkName(component: component, vhost: vhost, name: name), item)
            return []
        }
        guard let knownComponent = Parameters.Component(rawValue: component) else {
            guard !DefinitionsReader.internalComponents.contains(component) else { return [] }
            warnNoEffect("the component \(component)")
            let parameter = ParameterView(vhost: vhost, component: component, name: name, value: value)
            return [.put(KeptDefinitions.parameter(parameter))]
        }
        switch knownComponent {
        case .operatorPolicy:
            guard case .object(var members) = value else {
                throw Refusals.validationFailed("the value is not a policy")
            }
            members["name"] = .string(name)
            try DefinitionsSection.policies.checkSpelling(of: members.keys)
            return try policy(.operator, .object(members), vhost)
        case .limits:
            readLimits(value, of: .virtualHost(vhost))
            return []
        }
    }

    /// A definition that cannot run is kept, so that a file with an unsupported shovel can still be imported.
    private mutating func readLink(_ id: LinkName, _ item: JSON) throws {
        let value = (item["value"] ?? .null).topologyValue
        guard KeptDefinitions.parameter(id.parameter(value)).isDecodable else {
            throw HTTPError(.badRequest, message: "a name or value is too long, or has too many items")
        }
        let problem = id.problem(with: value)
        if let problem { warn("has no effect in Warren: \(problem)") }
        links.append(
            ImportedLink(
                item: itemName, id: id, value: value, isValid: problem == nil,
                isPaused: try item.flag("paused") ?? false, user: user))
    }

    // MARK: Exchanges, queues and bindings

    func exchange(_ item: JSON) throws -> [Change] {
        let name = try item.text(of: "name")
        guard !ExchangeRecord.isReserved(name) else { return [] }
        let typeName = try item.text(of: "type")
        guard let type = ExchangeType(rawValue: typeName) else {
            throw HTTPError(.badRequest, message: "unknown exchange type '\(typeName)'")
        }
        let record = ExchangeRecord(
            vhost: try vhostName(of: item), name: name, type: type, durable: try item.flag("durable") ?? true,
            autoDelete: try item.flag("auto_delete") ?? false, isInternal: try item.flag("internal") ?? false,
            arguments: TopologyArguments(try arguments(item)), user: user)
        if record.arguments["alternate-exchange"] != nil && record.alternate == nil {
            throw HTTPError(.badRequest, message: "'alternate-exchange' must be a string")
        }
        if let problem = record.problem { throw HTTPError(.badRequest, message: problem) }
        return [.put(.declareExchange(record))]
    }

    /// Server-named queues are skipped, because their clients declare new ones.
    mutating func queue(_ item: JSON) throws -> [Change] {
        let name = try item.text(of: "name")
        guard !ExchangeRecord.isReserved(name) || name.isEmpty else { return [] }
        var arguments = try arguments(item)
        // A stream, or a queue of an unknown type, must not become a queue of another type.
        if let type = item["type"]?.string, (QueueType(rawValue: type) ?? .stream) == .stream,
            arguments["x-queue-type"] == nil
        {
            arguments = FieldTable(arguments.fields + [FieldTable.Field("x-queue-type", .string(type))])
        }
        // Only warn: an earlier release may have exported any value, and applications still declare the queue with it.
        for field in arguments.fields {
            let problem =
                WorkQueueKey(argument: field.name)?.problem(TopologyValue(field.value))
                ?? DeduplicationKey(argument: field.name)?.problem(TopologyValue(field.value))
            if let problem { warn("\(field.name) has no effect: \(problem)") }
        }
        return [
            .queue(
                DefinedQueue(
                    vhost: try vhostName(of: item), name: name, durable: try item.flag("durable") ?? true,
                    autoDelete: try item.flag("auto_delete") ?? false,
                    type: item["type"]?.string.flatMap { QueueType(rawValue: $0) },
                    hasClassicDefaults: try item.flag("classic_defaults") ?? false, arguments: arguments, user: user))
        ]
    }

    func binding(_ item: JSON) throws -> [Change] {
        let source = try item.text(of: "source")
        let name = try item.text(of: "destination")
        let destination: BindingDestination
        switch try item.text(of: "destination_type") {
        case "queue": destination = .queue(name)
        case "exchange": destination = .exchange(name)
        case let other: throw HTTPError(.badRequest, message: "unknown destination_type '\(other)'")
        }
        // The default exchange's bindings are implicit, and server-named queues are not imported.
        if source.isEmpty || (destination == .queue(name) && ExchangeRecord.isReserved(name)) { return [] }
        let key = item["routing_key"] ?? .null
        return [
            .put(
                .bind(
                    Binding(
                        vhost: try vhostName(of: item), source: source, destination: destination,
                        routingKey: key == .null ? "" : try item.text(of: "routing_key"),
                        arguments: TopologyArguments(try arguments(item)))))
        ]
    }

    private func arguments(_ item: JSON) throws -> FieldTable {
        guard let table = (item["arguments"] ?? .null).fieldTable else {
            throw HTTPError(.badRequest, message: "'arguments' must be an object")
        }
        return table
    }
}
