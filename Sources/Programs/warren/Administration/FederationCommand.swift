import ArgumentParser
import ManagementClient
import ManagementFormat

struct FederationCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "federation",
        abstract: "Manages federation upstreams, and shows the links that policies create to them.",
        subcommands: [
            LinkListCommand<List>.self, Set.self, LinkActionCommand<Delete>.self, LinkActionCommand<Pause>.self,
            LinkActionCommand<Resume>.self, LinkListCommand<Status>.self, Restart.self,
        ])

    enum List: LinkResource {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists upstreams, without the credentials in their URIs.")
        static let resource = "federation-upstreams"

        static func table(_ items: [JSON]) -> String { LinkListing.upstreams(items) }
    }

    struct Set: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Creates an upstream, or replaces the upstream with the same name.",
            discussion: """
                An upstream has no effect until a policy selects it, for example with the key federation-upstream. \
                Other users of this machine can see a command line, so pass a URI that has a password in a file.
                """)

        @OptionGroup var link: LinkArguments

        @Option(help: "URI of the upstream broker. Repeat it for several nodes.")
        var uri: [String] = []

        @Option(help: ArgumentHelp("File with the upstream's URIs, or - for standard input.", valueName: "file"))
        var uriFile: String?

        @Option(help: ArgumentHelp("Upstream exchange (default: the federated exchange's name).", valueName: "name"))
        var exchange: String?

        @Option(help: ArgumentHelp("Upstream queue (default: the federated queue's name).", valueName: "name"))
        var queue: String?

        @Option(help: ArgumentHelp("Most links that a message may cross (default: 1).", valueName: "count"))
        var maxHops: Int64?

        @OptionGroup var options: LinkOptions
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let keys: [String: JSON?] = [
                "uri": try LinkOptions.uris(uri, file: uriFile), "exchange": exchange.map(JSON.string),
                "queue": queue.map(JSON.string), "max-hops": maxHops.map(JSON.integer),
                "prefetch-count": options.prefetchCount.map(JSON.integer),
            ]
            try await client.put(["parameters", "federation-upstream"] + link.path, options.body(keys))
            return true
        }
    }

    enum Delete: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Deletes an upstream and its links. Exits with 1 if the upstream does not exist.")
        static let kind = LinkKind.upstream

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.delete(["parameters", "federation-upstream"] + path)
        }
    }

    enum Pause: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "pause",
            abstract: "Stops all links to an upstream until it is resumed.")
        static let kind = LinkKind.upstream

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.put(["federation-upstreams"] + path + ["pause"], [:])
        }
    }

    enum Resume: LinkAction {
        static let configuration = CommandConfiguration(
            commandName: "resume",
            abstract: "Starts the links to a paused upstream, including one that an earlier release stored.")
        static let kind = LinkKind.upstream

        static func send(_ path: [String], by client: ManagementClient) async throws(ManagementFailure) {
            try await client.put(["federation-upstreams"] + path + ["resume"], [:])
        }
    }

    enum Status: LinkResource {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Lists federation links with their state and progress.")
        static let resource = "federation-links"

        static func table(_ items: [JSON]) -> String { LinkListing.federationLinks(items) }
    }

    struct Restart: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "restart", abstract: "Closes a federation link's connections and opens them again.")

        @Argument(help: "The link's ID, as 'warren federation status' shows it.")
        var id: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let links = try await client.get(["federation-links"]).array ?? []
            guard let vhost = links.first(where: { $0["id"]?.string == id })?["vhost"]?.string else {
                throw .refused(
                    status: 404,
                    reason: "there is no federation link with the ID '\(id)'; see 'warren federation status'")
            }
            // The path has a node, as in RabbitMQ, but the cluster finds the link by itself.
            try await client.delete(["federation-links", "vhost", vhost, id, "any", "restart"])
            return true
        }
    }
}
