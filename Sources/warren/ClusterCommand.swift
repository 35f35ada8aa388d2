import ArgumentParser
import Management
import ManagementClient
import ManagementFormat

struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "The cluster's nodes.",
        subcommands: [Status.self, Join.self, Forget.self, Transfer.self])

    struct Status: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Shows the nodes. Exit 0 only when every node is up.")

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let report = try await ClusterReport(client, showing: .noQueues)
            print(format.isJSON ? report.nodesJSON.description : report.nodeTable)
            return report.downNodes.isEmpty
        }
    }

    struct Join: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "join", abstract: "Waits until a node is in the cluster and up.",
            discussion: """
                A node joins by itself: start it with an empty data directory, the cluster's secret, and the addresses \
                of members. This command says when that is done. Exit 1 when it is not done in time.
                """)

        @Argument(help: "The node's name or number.")
        var name: String

        @Option(help: "Seconds to wait.")
        var timeout = 60

        @OptionGroup var connection: NodeOptions

        var silenceLimit: Duration { .seconds(max(timeout, 1)) }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let isUp = try await Patience.wait(seconds: timeout) { () async throws(ManagementFailure) in
                let nodes = try await client.get(["nodes"]).array ?? []
                return nodes.contains { $0.isNode(name) && $0["running"]?.bool == true }
            }
            if !isUp { complain("node '\(name)' is not in the cluster after \(timeout) s; its log says why") }
            return isUp
        }
    }

    struct Forget: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "forget", abstract: "Moves every queue off a node and takes the node out of the cluster.",
            discussion: """
                The node may be up or lost. Queues get members on other nodes first, so that no message has fewer \
                copies than before. Its data directory never counts again: delete it before the node joins anew.
                """)

        @Argument(help: "The node's name or number.")
        var name: String

        @Option(help: "Seconds to wait for the queues to move.")
        var timeout = 3_600

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            guard (try await client.get(["nodes"]).array ?? []).contains(where: { $0.isNode(name) }) else {
                complain("there is no node '\(name)' in the cluster")
                return false
            }
            var reason = ""
            let isDone = try await Patience.wait(seconds: timeout) { () async throws(ManagementFailure) in
                do throws(ManagementFailure) {
                    try await client.delete(["nodes", name])
                    return true
                } catch .refused(status: 404, _) {
                    // Its end came before its answer, and the next node knows it no more.
                    return true
                } catch {
                    // It still has queues.
                    guard case .refused(400, let text) = error else { throw error }
                    reason = text
                    // New ones may come until it is gone.
                    _ = try await client.post(["rebalance", "queues"], ["without": [.string(name)]])
                    return false
                }
            }
            if !isDone { complain("node '\(name)' is still in the cluster: \(reason)") }
            return isDone
        }
    }

    struct Transfer: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "transfer",
            abstract: "Hands the leaderships of the node that is asked to others; its clients stay.")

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
        abstract:
            "Takes the node that is asked out of service: hands its leaderships over and closes its clients (320).",
        discussion: "It takes no clients and leads nothing until `warren revive`, or until it is started again.")

    @OptionGroup var connection: NodeOptions

    var concernsOneNode: Bool { true }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        _ = try await client.post(["maintenance", "drain"], isOnce: true)
        return true
    }
}

struct ReviveCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "revive", abstract: "Takes the node that is asked into service again after `warren drain`.")

    @OptionGroup var connection: NodeOptions

    var concernsOneNode: Bool { true }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        _ = try await client.post(["maintenance", "revive"], isOnce: true)
        return true
    }
}

/// Asks again until the answer is yes.
enum Patience {
    private static let step = Duration.milliseconds(200)

    static func wait(
        seconds: Int, _ isDone: () async throws(ManagementFailure) -> Bool
    ) async throws(ManagementFailure) -> Bool {
        let deadline = ContinuousClock.now + .seconds(seconds)
        while true {
            if try await isDone() { return true }
            guard ContinuousClock.now < deadline else { return false }
            try? await Task.sleep(for: step)
        }
    }
}

extension JSON {
    /// Whether this is the node of that name or number.
    fileprivate func isNode(_ name: String) -> Bool {
        self["name"]?.string?.isNode(name) ?? false || self["id"]?.integer.map { "\($0)" } == name
    }
}
