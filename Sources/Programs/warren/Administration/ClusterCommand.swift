import ArgumentParser
import Management
import ManagementClient
import ManagementFormat

struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Shows and changes the cluster's membership.",
        subcommands: [Status.self, Join.self, ForgetCommand.self, Transfer.self])

    struct Status: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Lists the nodes. The exit status is 0 only if every node is up.")

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var warnsOfMinorityView: Bool { true }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let report = try await ClusterReport(client, showing: .noQueues)
            if let caveat = report.caveat { StandardError.write(caveat) }
            print(format.isJSON ? report.nodesJSON.description : report.nodeTable)
            return report.reachesAllNodes
        }
    }

    struct Join: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "join", abstract: "Waits until a new node has joined the cluster and is up.",
            discussion: """
                This command only waits. A node joins by itself when you start it with an empty data directory, the \
                cluster's secret and the addresses of existing members. The exit status is 1 if the node has not \
                joined within the timeout.
                """)

        @Argument(help: "The node's name or number.")
        var name: String

        @Option(help: "Seconds to wait.")
        var timeout = 60

        @OptionGroup var connection: NodeOptions

        var silenceLimit: Duration { .seconds(max(timeout, 1)) }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var nodes: [NodeStatus] = []
            _ = try await Polling.wait(seconds: timeout) { () async throws(ManagementFailure) in
                nodes = try await client.listNodes()
                return nodes.contains { $0.isNode(name) && $0.running }
            }
            guard let node = nodes.first(where: { $0.isNode(name) }) else {
                printError("node '\(name)' has not joined the cluster after \(timeout) s; see that node's log")
                return false
            }
            let displayName = NodeNames(nodes)[node.name]
            guard node.running else {
                printError("\(displayName) is a member of the cluster, but is still unreachable after \(timeout) s")
                return false
            }
            print("\(displayName) is a member of the cluster and is up.")
            print(ClusterCommand.membershipSummary(nodes))
            print("To spread existing queues over all nodes, run 'warren queue rebalance'.")
            return true
        }
    }

    static func membershipSummary(_ nodes: [NodeStatus]) -> String {
        let names = NodeNames(nodes).list(nodes.map(\.name))
        return "The cluster has \(nodes.count) \(nodes.count == 1 ? "node" : "nodes"): \(names)."
    }

    struct Transfer: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "transfer",
            abstract: "Transfers a node's leaderships to other nodes. Its clients stay connected.")

        @OptionGroup var connection: NodeOptions

        var concernsOneNode: Bool { true }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await client.post(["maintenance", "transfer"], isOnce: true)
            return true
        }
    }
}

struct DrainCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "drain",
        abstract: "Takes a node out of service for maintenance.",
        discussion: """
            The node transfers its leaderships and closes its client connections with reply code 320. It accepts no \
            clients and leads no queues until you run 'warren revive' or restart it.
            """)

    @OptionGroup var connection: NodeOptions

    var concernsOneNode: Bool { true }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        _ = try await client.post(["maintenance", "drain"], isOnce: true)
        return true
    }
}

struct ReviveCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "revive", abstract: "Returns a node to service after 'warren drain'.")

    @OptionGroup var connection: NodeOptions

    var concernsOneNode: Bool { true }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        _ = try await client.post(["maintenance", "revive"], isOnce: true)
        return true
    }
}

/// Repeats a check until it succeeds or a timeout expires.
enum Polling {
    private static let pollInterval = Duration.milliseconds(200)

    static func wait(
        seconds: Int, _ isDone: () async throws(ManagementFailure) -> Bool
    ) async throws(ManagementFailure) -> Bool {
        let deadline = ContinuousClock.now + .seconds(seconds)
        while true {
            if try await isDone() { return true }
            guard ContinuousClock.now < deadline else { return false }
            try? await Task.sleep(for: pollInterval)
        }
    }
}

extension NodeStatus {
    func isNode(_ name: String) -> Bool { listing.name.isNode(name) || listing.id.map { "\($0)" } == name }
}
