import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

/// `rabbitmqadmin declare`, by which Testcontainers creates objects in the container's node.
struct AdminTool: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rabbitmqadmin", abstract: "Declares objects on the Warren node of this machine.",
        discussion: "Use 'warren' for everything else.")

    /// The route of each kind of object. A part in braces is a field.
    private static let routes = [
        "queue": "queues/{vhost}/{name}", "exchange": "exchanges/{vhost}/{name}",
        "binding": "bindings/{vhost}/e/{source}/{destination_type}/{destination}", "policy": "policies/{vhost}/{name}",
        "operator_policy": "operator-policies/{vhost}/{name}", "parameter": "parameters/{component}/{vhost}/{name}",
        "permission": "permissions/{vhost}/{user}", "user": "users/{name}", "vhost": "vhosts/{name}",
        "vhost_limit": "vhost-limits/{vhost}/{name}",
    ]
    private static let textFields = [
        "name", "vhost", "type", "queue_type", "source", "destination", "destination_type", "routing_key", "pattern",
        "apply-to",
        "component", "user", "configure", "write", "read", "password", "password_hash", "hashing_algorithm", "tags",
        "description", "default_queue_type",
    ]
    private static let jsonFields = [
        "auto_delete", "durable", "internal", "tracing", "priority", "arguments", "definition", "value",
    ]

    @Option(name: [.customShort("V"), .long], help: "The virtual host.")
    var vhost = "/"

    @Option(name: .shortAndLong, help: "The user. The default is the node's default_user.")
    var username: String?

    @Option(name: .shortAndLong, help: "That user's password.")
    var password: String?

    @Flag(name: .shortAndLong, help: "Print nothing on success.")
    var quiet = false

    @Argument(help: "'declare', the kind of object, and its fields as name=value.")
    var words: [String] = []

    func run() async throws {
        guard words.count >= 2, words[0] == "declare", let route = AdminTool.routes[words[1]] else {
            let kinds = AdminTool.routes.keys.sorted().joined(separator: ", ")
            throw ValidationError("Only 'declare' is supported, for: \(kinds). See 'warren --help' for the rest.")
        }
        var fields = try fields()
        let path = try route.split(separator: "/").map { part -> String in
            guard part.hasPrefix("{") else { return String(part) }
            let name = String(part.dropFirst().dropLast())
            guard let value = fields.removeValue(forKey: name)?.string else {
                throw ValidationError("\(name)= is missing.")
            }
            return name == "destination_type" ? String(value.prefix(1)) : value
        }
        do {
            var local = try LocalNode.ofImage()
            local.login = (username ?? local.login.user, password ?? local.login.password)
            let client = try local.client(timeout: .seconds(60), logsIn: true)
            if words[1] == "binding" {
                _ = try await client.post(path, .object(fields))
            } else {
                try await client.put(path, .object(fields))
            }
        } catch let failure as ManagementFailure {
            complain(failure.description)
            throw ExitCode.failure
        }
        if !quiet { print("\(words[1]) declared") }
    }

    private func fields() throws -> [String: JSON] {
        var fields: [String: JSON] = ["vhost": .string(vhost)]
        if ["queue", "exchange"].contains(words[1]) { fields["durable"] = true }
        if words[1] == "binding" { fields["destination_type"] = "queue" }
        for word in words.dropFirst(2) {
            let name = String(word.prefix { $0 != "=" })
            let text = String(word.dropFirst(name.count + 1))
            if AdminTool.jsonFields.contains(name) {
                let literal = ["true", "false"].contains(text.lowercased()) ? text.lowercased() : text
                fields[name] = try? JSONText.value(in: Data(literal.utf8))
                guard fields[name] != nil else { throw ValidationError("The value of \(name)= is not JSON.") }
            } else if AdminTool.textFields.contains(name), word.contains("=") {
                fields[name] = .string(text)
            } else {
                throw ValidationError(word.contains("=") ? "Unknown field '\(name)'." : "Expected name=value.")
            }
        }
        if let type = fields.removeValue(forKey: "queue_type"), case .object(var arguments) = fields["arguments"] ?? [:]
        {
            arguments["x-queue-type"] = type
            fields["arguments"] = .object(arguments)
        }
        return fields
    }
}
