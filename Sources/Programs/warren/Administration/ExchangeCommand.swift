import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct ExchangeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "exchange", abstract: "Lists, declares and deletes exchanges, and publishes to them.",
        subcommands: [List.self, Declare.self, Delete.self, Publish.self])

    struct Name: ParsableArguments {
        @Argument(help: "The exchange's name.")
        var name: String

        @OptionGroup var vhost: VirtualHostOption

        var path: [String] { ["exchanges", vhost.name, name.isEmpty ? "amq.default" : name] }
        var description: String { "exchange '\(name)' in virtual host '\(vhost.name)'" }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists exchanges.")
        static let columns = ["name", "vhost", "type", "durable", "auto_delete", "internal", "arguments", "policy"]

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        var path: [String] { ["exchanges"] + (vhost.map { [$0] } ?? []) }
    }

    struct Declare: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "declare",
            abstract: "Declares an exchange. Exits with 1 if it already exists with different properties.")

        @OptionGroup var exchange: Name
        @OptionGroup var arguments: ArgumentsOption
        @OptionGroup var connection: NodeOptions

        @Option(help: "The exchange type: direct, fanout, topic, headers or another supported type.")
        var type = "direct"

        @Flag(
            inversion: .prefixedNo,
            help: "The durable flag that clients see. The exchange survives restarts either way.")
        var durable = true

        @Flag(help: "Delete the exchange when its last binding is removed.")
        var autoDelete = false

        @Flag(help: "Accept messages only from other exchanges, not from publishers.")
        var `internal` = false

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(
                exchange.path,
                [
                    "type": .string(type), "durable": .bool(durable), "auto_delete": .bool(autoDelete),
                    "internal": .bool(`internal`), "arguments": arguments.json,
                ])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes an exchange. Exits with 1 if the exchange does not exist.")

        @OptionGroup var exchange: Name
        @OptionGroup var connection: NodeOptions

        @Flag(help: "Delete the exchange only if nothing is bound to it.")
        var ifUnused = false

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await namingNotFound(exchange.description) { () throws(ManagementFailure) in
                _ = try await client.delete(exchange.path, query: ifUnused ? "if-unused=true" : "")
            }
            return true
        }
    }

    struct Publish: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "publish",
            abstract: "Publishes a message and waits for the confirm. Exits with 1 if it is not routed to any queue.",
            discussion: """
                The empty name, '', is the default exchange, which routes to the queue that the routing key names.
                """)

        @OptionGroup var exchange: Name
        @OptionGroup var connection: NodeOptions

        @Argument(help: "The routing key.")
        var key: String

        @Option(help: "The message body. If omitted, it is read from standard input.")
        var payload: String?

        @Option(
            help: ArgumentHelp(
                "Message properties as JSON, such as '{\"delivery_mode\": 2, \"headers\": {}}'.", valueName: "json"))
        var properties: JSONObject?

        /// In Base64, this fills the largest request.
        private static let sizeLimit = 15_000_000

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let body: Data
            do {
                body =
                    try payload.map { Data($0.utf8) } ?? FileHandle.standardInput.read(upToCount: Self.sizeLimit + 1)
                    ?? Data()
            } catch {
                printError("standard input cannot be read: \(error.systemText)")
                return false
            }
            guard body.count <= Self.sizeLimit else {
                printError("the message is larger than the \(Self.sizeLimit) bytes that the HTTP API takes")
                return false
            }
            let answer = try await namingNotFound(exchange.description) { () throws(ManagementFailure) in
                try await client.post(
                    exchange.path + ["publish"],
                    [
                        "routing_key": .string(key), "payload": .string(body.base64EncodedString()),
                        "payload_encoding": "base64", "properties": properties?.json ?? [:],
                    ], isOnce: true)
            }
            guard answer["routed"]?.bool == true else {
                printError("the message was not routed: no binding matches this routing key")
                return false
            }
            return true
        }
    }
}
