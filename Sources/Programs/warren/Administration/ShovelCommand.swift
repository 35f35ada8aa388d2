import ArgumentParser
import ManagementClient
import ManagementFormat
import Primitives

struct ShovelCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shovel",
        abstract: "Manages shovels, which move messages between queues, exchanges and brokers.",
        subcommands: [
            LinkListCommand<List>.self, Show.self, Create.self, LinkActionCommand<Delete>.self,
            LinkActionCommand<Pause>.self, LinkActionCommand<Resume>.self, LinkActionCommand<Restart>.self,
        ])

    enum List: LinkResource {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists shovels with their state and progress.")
        static let resource = "shovels"

        static func table(_ items: [JSON]) -> String { LinkListing.shovels(items) }
    }

    struct Show: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Shows a shovel's status, and its definition without credentials.")

        @OptionGroup var link: LinkArguments
        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let parameter: JSON
            do throws(ManagementFailure) {
                parameter = try await client.get(["shovels", "vhost"] + link.path)
            } catch {
                // The API has no definition of a static shovel, but its status names the two ends.
                let status = try await link.staticShovel(after: error, client)
                let fields = status.filter { $0.key.hasPrefix("src_") || $0.key.hasPrefix("dest_") || $0.key == "type" }
                let json = JSON.object(status)
                print(format.isJSON ? json.description : LinkListing.shovel(json, definition: .object(fields)))
                return true
            }
            let shovels = try await client.get(["shovels", link.vhost.name]).array ?? []
            guard case .object(var status)? = shovels.first(where: { $0["name"]?.string == link.name }) else {
                throw .refused(status: 404, reason: "there is no \(link.described(as: "shovel"))")
            }
            let definition = parameter["value"] ?? .null
            status["definition"] = definition
            let json = JSON.object(status)
            print(format.isJSON ? json.description : LinkListing.shovel(json, definition: definition))
            return true
        }
    }

    struct Create: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Creates a shovel, or replaces the shovel with the same name.",
            discussion: """
                An end without a URI is in the shovel's own virtual host. Other users of this machine can see a \
                command line, so pass a URI that has a password in a file.
                """, aliases: ["declare"])

        @OptionGroup var link: LinkArguments

        @Option(help: ArgumentHelp("URI of the source. Repeat it for several nodes.", valueName: "uri"))
        var srcUri: [String] = []

        @Option(help: ArgumentHelp("File with the source's URIs, or - for standard input.", valueName: "file"))
        var srcUriFile: String?

        @Option(help: ArgumentHelp("Queue to take messages from.", valueName: "name"))
        var srcQueue: String?

        @Option(help: ArgumentHelp("Exchange to take messages from, instead of a queue.", valueName: "name"))
        var srcExchange: String?

        @Option(help: ArgumentHelp("Binding key for the source exchange.", valueName: "key"))
        var srcExchangeKey: String?

        @Option(help: ArgumentHelp("AMQP 1.0 address to take messages from, instead of a queue.", valueName: "address"))
        var srcAddress: String?

        @Option(help: ArgumentHelp("URI of the destination. Repeat it for several nodes.", valueName: "uri"))
        var destUri: [String] = []

        @Option(help: ArgumentHelp("File with the destination's URIs, or - for standard input.", valueName: "file"))
        var destUriFile: String?

        @Option(help: ArgumentHelp("Queue to publish to.", valueName: "name"))
        var destQueue: String?

        @Option(help: ArgumentHelp("Exchange to publish to (default: each message's own).", valueName: "name"))
        var destExchange: String?

        @Option(help: ArgumentHelp("Routing key to publish with (default: each message's own).", valueName: "key"))
        var destExchangeKey: String?

        @Option(help: ArgumentHelp("AMQP 1.0 address to send to, instead of a queue.", valueName: "address"))
        var destAddress: String?

        @Option(
            help: ArgumentHelp(
                "Delete the shovel after this many messages, or after those that the queue has at the start.",
                valueName: "count|queue-length"))
        var deleteAfter: String?

        @OptionGroup var options: LinkOptions
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let names: [String: String?] = [
                "src-queue": srcQueue, "src-exchange": srcExchange, "src-exchange-key": srcExchangeKey,
                "dest-queue": destQueue, "dest-exchange": destExchange, "dest-exchange-key": destExchangeKey,
                "src-address": srcAddress, "src-protocol": srcAddress == nil ? nil : "amqp10",
                "dest-address": destAddress, "dest-protocol": destAddress == nil ? nil : "amqp10",
            ]
            var keys: [String: JSON?] = names.mapValues { $0.map(JSON.string) }
            keys["src-uri"] = try LinkOptions.uris(srcUri, file: srcUriFile)
            keys["dest-uri"] = try LinkOptions.uris(destUri, file: destUriFile)
            keys["src-prefetch-count"] = options.prefetchCount.map(JSON.integer)
            if let deleteAfter {
                keys["src-delete-after"] = Int64(deleteAfter).map(JSON.integer) ?? JSON.string(deleteAfter)
            }
            let localURI = JSON.string("amqp:///" + link.vhost.name.percentEncoded)
            let body = options.body(keys, defaults: ["src-uri": localURI, "dest-uri": localURI])
            try await namingNotFound("virtual host '\(link.vhost.name)'") { () throws(ManagementFailure) in
                try await client.put(["parameters", "shovel"] + link.path, body)
            }
            return true
        }
    }

    enum Delete: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Deletes a shovel. Exits with 1 if the shovel does not exist.")
        static let kind = LinkKind.shovel

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.delete(["parameters", "shovel"] + path)
        }
    }

    enum Pause: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "pause",
            abstract: "Stops a shovel until it is resumed. Its messages wait at the source.")
        static let kind = LinkKind.shovel

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.put(["shovels", "vhost"] + path + ["pause"], [:])
        }
    }

    enum Resume: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "resume",
            abstract: "Starts a paused shovel, including one that an earlier release stored.")
        static let kind = LinkKind.shovel

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.put(["shovels", "vhost"] + path + ["resume"], [:])
        }
    }

    enum Restart: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "restart",
            abstract: "Closes a shovel's connections and opens them again.")
        static let kind = LinkKind.shovel

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.delete(["shovels", "vhost"] + path + ["restart"])
        }
    }
}

extension LinkArguments {
    /// Returns the status of the static shovel of this name, if a request has failed to find a dynamic one.
    func staticShovel(
        after failure: ManagementFailure, _ client: ManagementClient
    ) async throws(ManagementFailure) -> [String: JSON] {
        guard case .refused(404, _) = failure else { throw failure }
        // A user who may change shovels may not be allowed to list them.
        let shovels = (try? await client.get(["shovels"]))?.array ?? []
        let matchingShovel = shovels.first { $0["name"]?.string == name && $0["type"]?.string == "static" }
        guard case .object(let status)? = matchingShovel else {
            throw .refused(status: 404, reason: "there is no \(described(as: "shovel"))")
        }
        return status
    }
}
