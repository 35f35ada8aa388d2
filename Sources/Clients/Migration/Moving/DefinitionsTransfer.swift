package import ManagementFormat
import Topology

/// The part of RabbitMQ's definitions that Warren lacks.
///
/// Nothing that Warren already has is replaced. A repeated run therefore keeps what the operator has changed in the
/// meantime, and no import can change the password, tags or permissions of the user that the command runs as.
package struct DefinitionsTransfer: Sendable {
    /// The sections of a definitions document, with the JSON members that identify an item.
    private static let sections: [(name: String, noun: String, key: [String])] = [
        ("users", "user", ["name"]),
        ("vhosts", "vhost", ["name"]),
        ("permissions", "permissions of", ["user", "vhost"]),
        ("topic_permissions", "topic permissions of", ["user", "vhost", "exchange"]),
        ("global_parameters", "global parameter", ["name"]),
        ("parameters", "parameter", ["name", "vhost", "component"]),
        ("policies", "policy", ["name", "vhost"]),
        ("exchanges", "exchange", ["name", "vhost"]),
        ("queues", "queue", ["name", "vhost"]),
        ("bindings", "binding", ["source", "vhost", "destination", "destination_type", "routing_key", "arguments"]),
    ]

    private var missing: [String: [JSON]] = [:]
    /// The items that both clusters have, but with different settings.
    package private(set) var conflicts: [String] = []
    /// The virtual hosts in which the command's user is given permissions.
    package private(set) var grants: [String] = []
    /// The virtual hosts that Warren already has and that get RabbitMQ's default queue type.
    private(set) var newDefaults: [String] = []

    /// - Parameter user: the user that the command runs as on Warren.
    package init(from source: ClusterSnapshot, to target: ClusterSnapshot, selection: Selection, user: String) {
        let wantedItems = DefinitionsTransfer.wantedItems(source, selection: selection, user: user)
        for section in DefinitionsTransfer.sections {
            func key(_ item: JSON) -> [UInt8] {
                let values = section.key.map { name -> JSON in
                    name == "arguments" ? .object(item[name]?.members ?? [:]) : item[name] ?? .null
                }
                return Array(JSON.array(values).description.utf8)
            }
            let existing = Dictionary(target.definitions.items(section.name).map { (key($0), $0) }) { a, _ in a }
            var seen: Set<[UInt8]> = []
            for item in wantedItems[section.name] ?? [] where seen.insert(key(item)).inserted {
                let isCommandUser = section.name == "permissions" && item.string("user") == user
                guard let existingItem = existing[key(item)] else {
                    missing[section.name, default: []].append(item)
                    if isCommandUser { grants.append("vhost '\(item.string("vhost"))'") }
                    continue
                }
                if section.name == "vhosts", existingItem["default_queue_type"] == nil {
                    // Without a default of its own, the virtual host would follow Warren's configuration.
                    let type = item["default_queue_type"] ?? .null
                    missing["vhosts", default: []].append(["name": item["name"] ?? .null, "default_queue_type": type])
                    newDefaults.append("vhost '\(item.string("name"))': \(type.string ?? "")")
                } else if !isCommandUser, let member = DefinitionsTransfer.difference(item, existingItem) {
                    let location = item["vhost"]?.string.map { " in vhost '\($0)'" } ?? ""
                    conflicts.append("\(section.noun) '\(item.string(section.key[0]))'\(location): \(member)")
                }
            }
        }
    }

    package var isEmpty: Bool { missing.isEmpty }

    package var document: JSON { .object(missing.mapValues { .array($0) }) }

    /// The number of missing items in each section, such as `users: 2, queues: 50`.
    package var summary: String {
        DefinitionsTransfer.sections.compactMap { section in
            missing[section.name].map { "\(section.name): \($0.count)" }
        }.joined(separator: ", ")
    }

    /// The first member in which two items of the same identity differ.
    private static func difference(_ item: JSON, _ existingItem: JSON) -> String? {
        func comparable(_ item: JSON, _ name: String) -> JSON? {
            guard name == "arguments" || name == "definition" else { return item[name]?.withWholeNumbers }
            // Ignore the type, which is compared separately, and the mirroring keys, which an import removes.
            let members = item[name]?.members.filter { $0.key != "x-queue-type" && !isMirroring($0.key) }
            return JSON.object(members ?? [:]).withWholeNumbers
        }
        return [
            "password_hash", "default_queue_type", "configure", "write", "read", "type", "durable", "arguments",
            "pattern", "definition", "priority", "apply-to",
        ].first { item[$0] != nil && comparable(item, $0) != comparable(existingItem, $0) }
    }

    static func isMirroring(_ key: String) -> Bool { key.hasPrefix("ha-") }

    private static func wantedItems(_ source: ClusterSnapshot, selection: Selection, user: String) -> [String: [JSON]] {
        func items(_ section: String) -> [JSON] {
            source.definitions.items(section).filter { selection.contains(vhost: $0.string("vhost")) }
        }
        let vhosts = source.definitions.items("vhosts").filter { selection.contains(vhost: $0.string("name")) }
        // Creating a shovel needs access to its virtual host.
        let commandUserPermissions = vhosts.map { vhost -> JSON in
            ["user": .string(user), "vhost": vhost["name"] ?? .null, "configure": ".*", "write": ".*", "read": ".*"]
        }
        let permittedUsers = Set((items("permissions") + items("topic_permissions")).map { $0.string("user") })
        let queues = source.queues.filter { selection.contains($0.id) && $0.isImported }
        let queueNames = Set(queues.map(\.id))
        let federationExchanges = Set(
            items("exchanges").filter { $0["arguments"]?["x-internal-purpose"] != nil }.map {
                [$0.string("vhost"), $0.string("name")]
            })
        let globals = selection.vhosts.isEmpty ? source.definitions.items("global_parameters") : []

        var wantedItems: [String: [JSON]] = [:]
        wantedItems["users"] = source.definitions.items("users").filter {
            selection.vhosts.isEmpty || permittedUsers.contains($0.string("name"))
        }
        wantedItems["vhosts"] = vhosts.map { vhost in
            vhost.setting("default_queue_type", to: .string(source.defaultQueueType(of: vhost.string("name"))))
        }
        wantedItems["permissions"] = commandUserPermissions + items("permissions")
        wantedItems["topic_permissions"] = items("topic_permissions")
        wantedItems["global_parameters"] = globals.filter {
            $0["name"] != "cluster_name" && !$0.string("name").hasPrefix("internal_")
                && $0["name"] != "imported_definition_hash_value"
        }
        wantedItems["parameters"] = items("parameters").map { isLink($0) ? $0.setting("paused", to: true) : $0 }
        wantedItems["policies"] = items("policies")
        wantedItems["exchanges"] = items("exchanges").filter {
            !$0.string("name").hasPrefix("amq.") && $0["arguments"]?["x-internal-purpose"] == nil
        }
        wantedItems["queues"] = queues.map(definition)
        wantedItems["bindings"] = items("bindings").filter { binding in
            let vhost = binding.string("vhost")
            let destination = binding.string("destination")
            guard !federationExchanges.contains([vhost, binding.string("source")]) else { return false }
            guard binding["destination_type"] == "queue" else {
                // Federation's exchanges are internal, so an export may have their bindings without them.
                return binding["arguments"]?["x-bound-from"] == nil
                    && !federationExchanges.contains([vhost, destination])
            }
            return queueNames.contains(QueueName(vhost: vhost, name: destination))
        }
        return wantedItems
    }

    /// Whether a parameter is a shovel or a federation upstream, which would start moving messages once imported.
    static func isLink(_ parameter: JSON) -> Bool {
        let component = LinkParameter.Component(rawValue: parameter.string("component"))
        return component == .shovel || component == .upstream
    }

    /// Sets `x-queue-type` to the queue's actual type, because a queue without one would get Warren's default.
    private static func definition(of queue: QueueSnapshot) -> JSON {
        [
            "vhost": .string(queue.id.vhost), "name": .string(queue.id.name), "type": .string(queue.type),
            "durable": .bool(queue.isDurable), "auto_delete": false,
            "arguments": JSON.object(queue.arguments).setting("x-queue-type", to: .string(queue.type)),
        ]
    }
}
