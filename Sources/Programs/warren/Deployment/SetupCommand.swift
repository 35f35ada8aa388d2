import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

/// The subcommands of `rabbitmqctl` with which a start script sets up a new broker.
struct SetupCommand {
    typealias Action = (ManagementClient) async throws -> Void

    private static let valueOptions = [
        "priority", "apply-to", "description", "default-queue-type", "tags", "formatter",
    ]

    private let name: String
    private var arguments: [String] = []
    private var options: [String: String] = [:]
    private let vhost: String
    private var listing: ToolListing

    /// Returns nil for an unknown option, because ignoring it could change the command's effect.
    init?(_ words: [String], vhost: String, listing: ToolListing) {
        guard let name = words.first else { return nil }
        (self.name, self.vhost, self.listing) = (name, vhost, listing)
        var rest = words.dropFirst()
        while let word = rest.popFirst() {
            let parts = word.dropFirst(2).split(separator: "=", maxSplits: 1).map(String.init)
            if word == "--" {
                arguments += exchange(&rest, with: [])
            } else if !word.hasPrefix("--") {
                arguments.append(word)
            } else if word == "--no-table-headers" {
                self.listing.hasHeader = false
            } else if let key = parts.first, Self.valueOptions.contains(key) {
                options[key] = parts.dropFirst().first ?? rest.popFirst() ?? ""
            } else {
                return nil
            }
        }
        guard [nil, "json"].contains(options["formatter"]) else { return nil }
        self.listing.isJSON = options["formatter"] != nil
    }

    /// Nil if the subcommand is not supported with these arguments.
    func action() throws -> Action? { try userAction() ?? vhostAction() ?? policyAction() ?? listAction() }

    private func put(_ path: [String], _ body: JSON) -> Action { { try await $0.put(path, body) } }
    private func delete(_ path: String...) -> Action { { try await $0.delete(path) } }

    private func parseJSON(_ text: String) throws -> JSON {
        do { return try JSONText.value(in: text) } catch {
            throw ValidationError("The definition is not JSON: \(error)")
        }
    }

    private func userAction() throws -> Action? {
        guard let user = arguments.first else { return nil }
        let (path, rest) = (["users", user], Array(arguments.dropFirst()))
        func password() throws -> JSON {
            guard let text = rest.first ?? readLine()?.trimmingCharacters(in: .whitespaces), !text.isEmpty else {
                throw ValidationError("Missing password.")
            }
            return .string(text)
        }
        /// A `PUT` replaces the whole user.
        func change(_ field: String, to value: JSON) -> Action {
            { client in
                let storedUser = try await client.get(path)
                var fields = ["tags": storedUser["tags"] ?? []]
                fields[field] = value
                for preservedField in field == "tags" ? ["password_hash", "hashing_algorithm"] : [] {
                    fields[preservedField] = storedUser[preservedField]
                }
                try await client.put(path, .object(fields))
            }
        }
        var patterns: JSON { ["configure": .string(rest[0]), "write": .string(rest[1]), "read": .string(rest[2])] }
        switch (name, rest.count) {
        case ("add_user", 0...1):
            let body: JSON = ["password": try password(), "tags": ""]
            return { client in
                guard try await !client.list(["users"]).contains(where: { $0["name"] == .string(user) }) else {
                    throw ManagementFailure.refused(status: 409, reason: "the user '\(user)' already exists")
                }
                try await client.put(path, body)
            }
        case ("delete_user", 0): return delete("users", user)
        case ("change_password", 0...1): return change("password", to: try password())
        case ("clear_password", 0): return change("password_hash", to: "")
        case ("set_user_tags", _): return change("tags", to: .string(rest.joined(separator: ",")))
        case ("set_permissions", 3): return put(["permissions", vhost, user], patterns)
        case ("set_permissions_globally", 3):
            return { client in
                for host in try await client.list(["vhosts"]).compactMap({ $0["name"]?.string }) {
                    try await client.put(["permissions", host, user], patterns)
                }
            }
        case ("clear_permissions", 0): return delete("permissions", vhost, user)
        case ("set_topic_permissions", 3):
            let body: JSON = ["exchange": .string(rest[0]), "write": .string(rest[1]), "read": .string(rest[2])]
            return put(["topic-permissions", vhost, user], body)
        case ("set_user_limits", 1): return try setLimitsAction(rest[0], at: ["user-limits", user])
        default: return nil
        }
    }

    private func setLimitsAction(_ text: String, at path: [String]) throws -> Action? {
        guard case .object(let limits) = try parseJSON(text) else { return nil }
        return { for (name, value) in limits { try await $0.put(path + [name], ["value": value]) } }
    }

    private func vhostAction() throws -> Action? {
        switch (name, arguments.count) {
        case ("add_vhost", 1):
            let fields = [
                "description": options["description"], "default_queue_type": options["default-queue-type"],
                "tags": options["tags"],
            ].compactMapValues { $0.map(JSON.string) }
            return { client in
                // A repeated script must not reset the settings.
                let exists = try await client.list(["vhosts"]).contains { $0["name"]?.string == arguments[0] }
                if !exists || !fields.isEmpty { try await client.put(["vhosts", arguments[0]], .object(fields)) }
            }
        case ("delete_vhost", 1): return delete("vhosts", arguments[0])
        case ("set_vhost_limits", 1): return try setLimitsAction(arguments[0], at: ["vhost-limits", vhost])
        case ("set_cluster_name", 1): return put(["cluster-name"], ["name": .string(arguments[0])])
        case ("import_definitions", 0...1):
            let definitions = try DefinitionsArgument.read(arguments.first)
            return { _ = try await $0.post(["definitions"], definitions) }
        case ("export_definitions", 1):
            return { try DefinitionsArgument.write(try await $0.get(["definitions"]), to: arguments[0]) }
        default: return nil
        }
    }

    private func policyAction() throws -> Action? {
        let policies = name.contains("operator") ? "operator-policies" : "policies"
        switch (name, arguments.count) {
        case ("set_policy", 3), ("set_operator_policy", 3):
            if arguments[2].contains("\"ha-mode\"") {
                throw ValidationError("Remove the ha- settings from this policy. Every durable queue is replicated.")
            }
            let scope = options["apply-to"] ?? (policies == "policies" ? "all" : "queues")
            return put(
                [policies, vhost, arguments[0]],
                [
                    "pattern": .string(arguments[1]), "definition": try parseJSON(arguments[2]),
                    "priority": try parseJSON(options["priority"] ?? "0"), "apply-to": .string(scope),
                ])
        case ("clear_policy", 1), ("clear_operator_policy", 1): return delete(policies, vhost, arguments[0])
        case ("set_parameter", 3):
            return put(["parameters", arguments[0], vhost, arguments[1]], ["value": try parseJSON(arguments[2])])
        case ("clear_parameter", 2): return delete("parameters", arguments[0], vhost, arguments[1])
        default: return nil
        }
    }

    private func listAction() -> Action? {
        /// - Parameter columns: RabbitMQ's default columns. The arguments replace them unless `isFixed` is set.
        func list(_ path: [String], _ columns: [String], isFixed: Bool = false) -> Action {
            let selectedColumns =
                isFixed || arguments.isEmpty ? columns : arguments.flatMap { $0.components(separatedBy: ",") }
            return { try listing.print(try await $0.list(path), named: name.dropFirst(5), columns: selectedColumns) }
        }
        let patterns = ["configure", "write", "read"]
        return switch (name, arguments.count) {
        case ("list_users", 0): list(["users"], ["user", "tags"])
        case ("list_vhosts", _): list(["vhosts"], ["name"])
        case ("list_permissions", 0): list(["vhosts", vhost, "permissions"], ["user"] + patterns)
        case ("list_user_permissions", 1):
            list(["users", arguments[0], "permissions"], ["vhost"] + patterns, isFixed: true)
        case ("list_policies", 0):
            list(["policies", vhost], ["vhost", "name", "pattern", "apply-to", "definition", "priority"])
        case ("list_queues", _): list(["queues", vhost], ["name", "messages"])
        case ("list_exchanges", _): list(["exchanges", vhost], ["name", "type"])
        default: nil
        }
    }
}

/// A file of definitions that one of RabbitMQ's tools names. `-` or no name stands for standard input or output.
enum DefinitionsArgument {
    static func read(_ path: String?) throws -> JSON {
        let file = path ?? "-"
        let text: String
        do { text = try TextFile(file).text } catch { throw ValidationError("\(file): \(error)") }
        do { return try JSONText.value(in: text) } catch { throw ValidationError("\(file) is not JSON: \(error)") }
    }

    static func write(_ definitions: JSON, to path: String) throws {
        guard path != "-" else { return print(definitions) }
        // The file has the users' password hashes.
        umask(0o077)
        try Data("\(definitions)\n".utf8).write(to: URL(fileURLWithPath: path))
    }
}
