import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

/// The commands of `rabbitmqadmin` that Testcontainers and set-up scripts use.
struct AdminTool: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rabbitmqadmin", abstract: "Declares, lists and imports the objects of a Warren node.",
        discussion: "Use 'warren' for everything else.")

    /// The route of each kind of object. A part in braces is a field.
    private static let routes = [
        "queue": "queues/{vhost}/{name}", "exchange": "exchanges/{vhost}/{name}",
        "binding": "bindings/{vhost}/e/{source}/{destination_type}/{destination}", "policy": "policies/{vhost}/{name}",
        "operator_policy": "operator-policies/{vhost}/{name}", "parameter": "parameters/{component}/{vhost}/{name}",
        "permission": "permissions/{vhost}/{user}", "user": "users/{name}", "vhost": "vhosts/{name}",
        "vhost_limit": "vhost-limits/{vhost}/{name}",
    ]
    private static let columns = [
        "queues": ["name", "messages"], "exchanges": ["name", "type"], "vhosts": ["name"], "users": ["name", "tags"],
        "bindings": ["source", "destination", "routing_key"], "policies": ["vhost", "name", "pattern", "definition"],
        "permissions": ["user", "vhost", "configure", "write", "read"],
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
    var vhost: String?

    @Option(name: [.customShort("H"), .long], help: "The node's host. The default is the node of this machine.")
    var host: String?

    @Option(name: [.customShort("P"), .long], help: "The port of its HTTP API.")
    var port: UInt16?

    @Flag(name: .shortAndLong, help: "Use HTTPS.")
    var ssl = false

    @Option(name: .customLong("ssl-ca-cert-file"), help: "The authority that has signed the node's certificate.")
    var authority: String?

    @Option(name: .shortAndLong, help: "The format of a list: table, tsv or raw_json.")
    var format: String?

    @Option(name: .shortAndLong, help: "The user. The default is this machine's default_user, or guest for --host.")
    var username: String?

    @Option(name: .shortAndLong, help: "That user's password.")
    var password: String?

    @Flag(name: .shortAndLong, help: "Print nothing on success.")
    var quiet = false

    @Argument(help: "'declare' or 'delete' with a kind and name=value fields, 'list KINDS', or 'import FILE'.")
    var words: [String] = []

    func run() async throws {
        do {
            switch (words.first, words.dropFirst().first) {
            case ("declare", let kind?), ("delete", let kind?): try await declareOrDelete(kind)
            case ("list", let kinds?): try await list(kinds)
            case ("import", let file?) where words.count == 2:
                _ = try await client().post(definitionsPath, try DefinitionsArgument.read(file))
                if !quiet { print("Imported definitions from \"\(file)\"") }
            case ("export", let file?) where words.count == 2:
                try DefinitionsArgument.write(try await client().get(definitionsPath), to: file)
            default: throw Self.unsupportedCommandError
            }
        } catch let failure as ManagementFailure {
            printError(failure.description)
            throw ExitCode.failure
        }
    }

    private static var unsupportedCommandError: ValidationError {
        let kinds = routes.keys.sorted().joined(separator: ", ")
        return ValidationError(
            "Only import, export, list, declare and delete are supported, for: \(kinds). "
                + "See 'warren --help' for the rest.")
    }

    private var definitionsPath: [String] { ["definitions"] + [vhost].compactMap(\.self) }

    private func client() throws -> ManagementClient {
        guard host != nil || port != nil || ssl else {
            var localNode = try LocalNode.inContainerImage()
            localNode.login = (username ?? localNode.login.user, password ?? localNode.login.password)
            return try localNode.client(timeout: .seconds(60), logsIn: true)
        }
        let name = host.map { $0.contains(":") ? "[\($0)]" : $0 } ?? "localhost"
        guard let address = NodeAddress("\(ssl ? "https" : "http")://\(name):\(port ?? 15672)") else {
            throw ValidationError("--host is not a valid address.")
        }
        return ManagementClient(
            nodes: [address], user: username ?? "guest", password: password ?? "guest",
            trust: authority.map { .authorities(file: $0) } ?? .system, silenceLimit: .seconds(60))
    }

    private func list(_ kinds: String) async throws {
        guard let defaultColumns = Self.columns[kinds] else { throw Self.unsupportedCommandError }
        guard [nil, "table", "tsv", "raw_json"].contains(format) else {
            throw ValidationError("--format must be table, tsv or raw_json.")
        }
        let isPerVirtualHost = ["queues", "exchanges", "bindings", "policies"].contains(kinds)
        let items = try await client().list([kinds] + [isPerVirtualHost ? vhost : nil].compactMap(\.self))
        try ToolListing(isJSON: format == "raw_json", isFramed: format ?? "table" == "table")
            .print(items, named: kinds, columns: words.count > 2 ? Array(words.dropFirst(2)) : defaultColumns)
    }

    private func declareOrDelete(_ kind: String) async throws {
        // Deleting a binding is unsupported, because it needs the `properties_key` from a listing.
        guard let route = Self.routes[kind], words[0] == "declare" || kind != "binding" else {
            throw Self.unsupportedCommandError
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
        if words[0] == "delete" {
            try await client().delete(path)
        } else if kind == "binding" {
            _ = try await client().post(path, .object(fields))
        } else {
            try await client().put(path, .object(fields))
        }
        if !quiet { print("\(kind) \(words[0])d") }
    }

    private func fields() throws -> [String: JSON] {
        var fields: [String: JSON] = ["vhost": .string(vhost ?? "/")]
        if ["queue", "exchange"].contains(words[1]) { fields["durable"] = true }
        if words[1] == "binding" { fields["destination_type"] = "queue" }
        for word in words.dropFirst(2) {
            let name = String(word.prefix { $0 != "=" })
            let text = String(word.dropFirst(name.count + 1))
            if AdminTool.jsonFields.contains(name) {
                let literal = ["true", "false"].contains(text.lowercased()) ? text.lowercased() : text
                fields[name] = try? JSONText.value(in: String(literal))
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
