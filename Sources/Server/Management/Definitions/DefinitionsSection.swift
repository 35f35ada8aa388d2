import Hummingbird
import ManagementFormat

/// The top-level lists of a definitions document.
enum DefinitionsSection: String, CaseIterable {
    case users, vhosts, permissions, parameters, policies, queues, exchanges, bindings
    case topicPermissions = "topic_permissions"
    case globalParameters = "global_parameters"

    private static let members = Dictionary(uniqueKeysWithValues: allCases.map { ($0, $0.members) })

    /// The fields that any RabbitMQ version writes for this section's items.
    private var members: Set<String> {
        switch self {
        case .users: ["name", "password", "password_hash", "hashing_algorithm", "tags", "limits"]
        case .vhosts: ["name", "description", "default_queue_type", "limits", "metadata"]
        case .permissions: ["user", "vhost", "configure", "write", "read"]
        case .topicPermissions: ["user", "vhost", "exchange", "write", "read"]
        case .parameters: ["vhost", "component", "name", "value", "paused"]
        case .globalParameters: ["name", "value"]
        case .policies: ["vhost", "name", "pattern", "apply-to", "definition", "priority"]
        case .queues: ["vhost", "name", "type", "durable", "auto_delete", "exclusive", "classic_defaults", "arguments"]
        case .exchanges: ["vhost", "name", "type", "durable", "auto_delete", "internal", "arguments"]
        case .bindings:
            ["vhost", "source", "destination", "destination_type", "routing_key", "properties_key", "arguments"]
        }
    }

    /// Separates an item's unknown fields from those that RabbitMQ writes.
    func split(_ item: JSON) -> (item: JSON, others: [String: JSON]) {
        guard case .object(let fields) = item, let known = DefinitionsSection.members[self] else { return (item, [:]) }
        return (.object(fields.filter { known.contains($0.key) }), fields.filter { !known.contains($0.key) })
    }

    /// Refuses an unknown field that is another spelling of a known one, whose default would otherwise apply.
    func checkSpelling(of others: some Sequence<String>) throws {
        for name in others.sorted() { try name.checkSpelling(among: DefinitionsSection.members[self] ?? []) }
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
    /// Throws 400 if this differs from one of the names only in case, underscores, hyphens and spaces.
    func checkSpelling(among names: some Sequence<String>) throws {
        let spelling = normalizedSpelling
        guard let name = names.first(where: { $0 != self && $0.normalizedSpelling == spelling }) else { return }
        throw HTTPError(.badRequest, message: "unknown field '\(self)'; did you mean '\(name)'?")
    }

    private var normalizedSpelling: String { lowercased().filter { $0 != "_" && $0 != "-" && $0 != " " } }
}
