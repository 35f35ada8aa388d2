import ManagementFormat

/// The top-level lists of a definitions document.
enum DefinitionsSection: String, CaseIterable {
    case users, vhosts, permissions, parameters, policies, queues, exchanges, bindings
    case topicPermissions = "topic_permissions"
    case globalParameters = "global_parameters"

    private enum FieldType {
        case text, flag, number, other
    }

    private static let members = Dictionary(uniqueKeysWithValues: allCases.map { ($0, $0.members) })

    /// The fields that any RabbitMQ version writes for this section's items.
    private var members: [String: FieldType] {
        switch self {
        case .users:
            [
                "name": .text, "password": .text, "password_hash": .text, "hashing_algorithm": .text, "tags": .other,
                "limits": .other,
            ]
        case .vhosts:
            ["name": .text, "description": .text, "default_queue_type": .text, "limits": .other, "metadata": .other]
        case .permissions: ["user": .text, "vhost": .text, "configure": .text, "write": .text, "read": .text]
        case .topicPermissions: ["user": .text, "vhost": .text, "exchange": .text, "write": .text, "read": .text]
        case .parameters: ["vhost": .text, "component": .text, "name": .text, "value": .other, "paused": .flag]
        case .globalParameters: ["name": .text, "value": .other]
        case .policies:
            [
                "vhost": .text, "name": .text, "pattern": .text, "apply-to": .text, "definition": .other,
                "priority": .number,
            ]
        case .queues:
            [
                "vhost": .text, "name": .text, "type": .text, "durable": .flag, "auto_delete": .flag,
                "exclusive": .flag, "classic_defaults": .flag, "arguments": .other,
            ]
        case .exchanges:
            [
                "vhost": .text, "name": .text, "type": .text, "durable": .flag, "auto_delete": .flag,
                "internal": .flag, "arguments": .other,
            ]
        case .bindings:
            [
                "vhost": .text, "source": .text, "destination": .text, "destination_type": .text,
                "routing_key": .text, "properties_key": .text, "arguments": .other,
            ]
        }
    }

    /// Normalizes an item's field names and types to RabbitMQ's, such as `"Durable": "true"` or `"routing_key": 5`.
    /// Unknown fields are returned in `others`.
    func form(_ item: JSON) -> (item: JSON, others: [String: JSON]) {
        guard case .object(let rawFields) = item, let knownFields = DefinitionsSection.members[self] else {
            return (item, [:])
        }
        var form: [String: JSON] = [:]
        var others: [String: JSON] = [:]
        for (name, value) in rawFields {
            if let content = knownFields[name] {
                form[name] = DefinitionsSection.form(value, content)
            } else {
                others[name] = value
            }
        }
        for (name, value) in others.sorted(by: { $0.key < $1.key }) {
            guard let canonicalName = name.spelled(as: knownFields.keys), form[canonicalName] == nil,
                let content = knownFields[canonicalName]
            else {
                continue
            }
            form[canonicalName] = DefinitionsSection.form(value, content)
            others[name] = nil
        }
        return (.object(form), others)
    }

    private static func form(_ value: JSON, _ content: FieldType) -> JSON {
        switch (content, value) {
        case (.text, .integer(let number)): .string("\(number)")
        case (.flag, .string(let text)): Bool(text.lowercased()).map { .bool($0) } ?? value
        case (.number, .string): value.writtenInteger.map { .integer($0) } ?? value
        default: value
        }
    }

    func itemName(of item: JSON, in vhost: String?) -> String {
        func named(_ kind: String, _ member: String = "name") -> String { "\(kind) '\(item[member]?.string ?? "")'" }
        let location = vhost.map { " in vhost '\($0)'" } ?? ""
        return switch self {
        case .users: named("user")
        case .vhosts: named("vhost")
        case .permissions: "permissions of " + named("user", "user") + location
        case .topicPermissions: "topic permissions of " + named("user", "user") + location
        case .globalParameters: named("global parameter")
        case .parameters: named("parameter") + location
        case .policies: named("policy") + location
        case .queues: named("queue") + location
        case .exchanges: named("exchange") + location
        case .bindings:
            "binding from " + named("exchange", "source") + " to "
                + named(item["destination_type"]?.string ?? "", "destination") + location
        }
    }
}

extension JSON {
    /// The value of an integer, or of a string that spells one.
    var writtenInteger: Int64? { integer ?? string.flatMap { Int64($0) } }
}

extension String {
    /// Finds this string in `names`, ignoring case, underscores, hyphens and spaces.
    func spelled(as names: some Sequence<String>) -> String? {
        let normalizedSpelling = self.normalizedSpelling
        return names.first { $0.normalizedSpelling == normalizedSpelling }
    }

    private var normalizedSpelling: String { lowercased().filter { $0 != "_" && $0 != "-" && $0 != " " } }
}
