import Gateway
package import ManagementFormat
package import Topology

/// Exports the metadata as RabbitMQ definitions. Built-in exchanges, exclusive queues and reserved names are omitted,
/// so that another cluster can import the document.
package enum DefinitionsDocument {
    /// Exports the whole cluster in name order, so that equal metadata gives equal documents.
    package static func cluster(_ topology: Topology, name: String) -> JSON {
        let hosts = topology.virtualHosts
        let keptDefinitions = KeptDefinitions(in: topology)
        let listing = ParameterListing(topology)
        func fromAllVirtualHosts(_ items: (String) -> [JSON]) -> JSON { .array(hosts.flatMap { items($0.name) }) }
        return document(
            format: "cluster", of: "cluster '\(name)'", others: keptDefinitions.members,
            [
                "original_cluster_name": .string(name),
                "users": .array(topology.users.map { user($0, topology) }),
                "vhosts": .array(hosts.map { host($0, topology, keptDefinitions) }),
                "permissions": .array(topology.permissions.map { permission($0) }),
                "topic_permissions": .array(topology.topicPermissions.map { topicPermission($0) }),
                "parameters": fromAllVirtualHosts { parameters($0, listing) },
                "global_parameters": .array(
                    topology.parameters.filter { !isInternal($0.name) }.map {
                        ["name": .string($0.name), "value": JSON($0.value)]
                    }),
                "policies": fromAllVirtualHosts { policies($0, topology) },
                "queues": fromAllVirtualHosts { queues($0, topology) },
                "exchanges": fromAllVirtualHosts { exchanges($0, topology) },
                "bindings": fromAllVirtualHosts { bindings($0, topology) },
            ])
    }

    /// Exports one virtual host. The items omit `vhost`, so that they can be imported into another one.
    package static func virtualHost(_ record: VirtualHostRecord, _ topology: Topology) -> JSON {
        func withoutVhost(_ items: [JSON]) -> JSON {
            .array(
                items.map { item in
                    guard case .object(var members) = item else { return item }
                    members["vhost"] = nil
                    return .object(members)
                })
        }
        let keptDefinitions = KeptDefinitions(in: topology)
        var members: [String: JSON] = [
            "original_vhost_name": .string(record.name),
            "parameters": withoutVhost(parameters(record.name, ParameterListing(topology))),
            "policies": withoutVhost(policies(record.name, topology)),
            "queues": withoutVhost(queues(record.name, topology)),
            "exchanges": withoutVhost(exchanges(record.name, topology)),
            "bindings": withoutVhost(bindings(record.name, topology)),
        ]
        if case .object(var baseFields) = host(record, topology, keptDefinitions) {
            baseFields["name"] = nil
            members.merge(baseFields) { first, _ in first }
        }
        return document(format: "single_virtual_host", of: "virtual host '\(record.name)'", members)
    }

    /// Whether a global parameter is internal to the cluster, by RabbitMQ's naming convention.
    static func isInternal(_ name: String) -> Bool { name.hasPrefix("internal_") }

    /// The known top-level fields besides the item lists: version information, and a single virtual host's settings.
    static let members: Set<String> = [
        "rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
        "explanation", "original_cluster_name", "original_vhost_name", "description", "default_queue_type", "metadata",
        "limits", "tags",
    ]

    private static func document(
        format: String, of subject: String, others: [String: JSON] = [:], _ members: [String: JSON]
    ) -> JSON {
        let baseFields: [String: JSON] = [
            "rabbit_version": .string(Overview.rabbitMQVersion),
            "rabbitmq_version": .string(Overview.rabbitMQVersion),
            "product_name": "Warren",
            "product_version": .string(Release.version),
            "rabbitmq_definition_format": .string(format),
            "explanation": .string("Definitions of \(subject)"),
        ]
        return .object(baseFields.merging(members) { first, _ in first }.merging(others) { first, _ in first })
    }

    // MARK: Items

    private static func user(_ record: UserRecord, _ topology: Topology) -> JSON {
        let view = UserView(record, topology)
        return [
            "name": .string(view.name), "password_hash": .string(view.password_hash),
            "hashing_algorithm": .string(view.hashing_algorithm), "tags": .array(view.tags.map { .string($0) }),
            "limits": view.limits,
        ]
    }

    private static func host(_ record: VirtualHostRecord, _ topology: Topology, _ keptDefinitions: KeptDefinitions)
        -> JSON
    {
        var members: [String: JSON] = ["description": .string(record.text), "tags": []]
        // A virtual host without a default queue type uses the one in the node's configuration.
        if !record.defaultQueueType.isEmpty { members["default_queue_type"] = .string(record.defaultQueueType) }
        members.merge(keptDefinitions.members(of: record.name)) { _, keptDefinitions in keptDefinitions }
        members["metadata"] = .object(members)
        members["name"] = .string(record.name)
        members["limits"] = JSON(topology.limits(of: .virtualHost(record.name)))
        return .object(members)
    }

    private static func permission(_ permissions: Permissions) -> JSON {
        [
            "user": .string(permissions.user), "vhost": .string(permissions.vhost),
            "configure": .string(permissions.configure.text), "write": .string(permissions.write.text),
            "read": .string(permissions.read.text),
        ]
    }

    private static func topicPermission(_ permissions: TopicPermissions) -> JSON {
        [
            "user": .string(permissions.user), "vhost": .string(permissions.vhost),
            "exchange": .string(permissions.exchange), "write": .string(permissions.write),
            "read": .string(permissions.read),
        ]
    }

    private static func parameters(_ vhost: String, _ listing: ParameterListing) -> [JSON] {
        listing.parameters(of: vhost).map { parameter in
            var members: [String: JSON] = [
                "vhost": .string(parameter.vhost), "component": .string(parameter.component),
                "name": .string(parameter.name), "value": parameter.value,
            ]
            members["paused"] = parameter.paused.map { .bool($0) }
            return .object(members)
        }
    }

    private static func policies(_ vhost: String, _ topology: Topology) -> [JSON] {
        topology.policies(.user, vhost: vhost).map {
            [
                "vhost": .string(vhost), "name": .string($0.name), "pattern": .string($0.pattern),
                "apply-to": .string($0.scope.rawValue), "definition": JSON($0.definition),
                "priority": .integer($0.priority),
            ]
        }
    }

    private static func queues(_ vhost: String, _ topology: Topology) -> [JSON] {
        topology.queues(vhost: vhost).filter { !$0.isExclusive && !ExchangeRecord.isReserved($0.name) }.map {
            var members: [String: JSON] = [
                "vhost": .string(vhost), "name": .string($0.name), "type": .string($0.type.rawValue),
                "durable": .bool($0.durable), "auto_delete": .bool($0.autoDelete), "arguments": JSON($0.arguments),
            ]
            if $0.declaration.wantsClassicDefaults { members["classic_defaults"] = .bool(true) }
            return .object(members)
        }
    }

    private static func exchanges(_ vhost: String, _ topology: Topology) -> [JSON] {
        topology.exchanges(vhost: vhost).filter { !ExchangeRecord.isReserved($0.name) }.map {
            [
                "vhost": .string(vhost), "name": .string($0.name), "type": .string($0.type.rawValue),
                "durable": .bool($0.durable), "auto_delete": .bool($0.autoDelete), "internal": .bool($0.isInternal),
                "arguments": JSON($0.arguments),
            ]
        }
    }

    private static func bindings(_ vhost: String, _ topology: Topology) -> [JSON] {
        topology.bindings(vhost: vhost).filter { binding in
            guard case .queue(let name) = binding.destination else { return true }
            return !ExchangeRecord.isReserved(name) && topology.queue(name, vhost: vhost)?.isExclusive == false
        }.map {
            let view = BindingView($0)
            return [
                "vhost": .string(vhost), "source": .string(view.source), "destination": .string(view.destination),
                "destination_type": .string(view.destination_type), "routing_key": .string(view.routing_key),
                "arguments": view.arguments,
            ]
        }
    }
}
