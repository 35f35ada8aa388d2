import ArgumentParser
import ManagementClient
import ManagementFormat

struct ForcedRemoval: ParsableArguments {
    @Flag(help: "Remove a stream's replica even if it may have messages that the other replicas have lost.")
    var force = false

    var query: String { force ? "force=true" : "" }
}

// The subcommands that move a queue's replicas and its leader.
extension QueueCommand {
    struct Node: ParsableArguments {
        @Argument(help: "The node's name or number.")
        var node: String
    }

    struct AddMember: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add-member", abstract: "Adds a replica of a queue on a node, and waits for the copy.")

        @OptionGroup var queue: Name
        @OptionGroup var node: Node
        @OptionGroup var wait: MoveWait
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await client.post(queue.membersPath + ["replicas", "add"], ["node": .string(node.node)])
            return await wait.run(client, for: queue)
        }
    }

    struct RemoveMember: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove-member", abstract: "Removes a queue's replica from a node.")

        @OptionGroup var queue: Name
        @OptionGroup var node: Node
        @OptionGroup var removal: ForcedRemoval
        @OptionGroup var wait: MoveWait
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.delete(
                queue.membersPath + ["replicas", "delete"], ["node": .string(node.node)], query: removal.query)
            return await wait.run(client, for: queue)
        }
    }

    struct Transfer: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "transfer",
            abstract: "Moves a queue's leadership to a node, and makes that node the preferred leader.",
            discussion: "Exits with 1 if the node does not lead yet. It then takes over once it has caught up.")

        @OptionGroup var queue: Name
        @OptionGroup var node: Node
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let answer = try await client.post(queue.membersPath + ["transfer"], ["node": .string(node.node)])
            guard let reason = answer["pending"]?.string else { return true }
            printError(reason)
            return false
        }
    }

    struct Grow: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "grow",
            abstract: "Adds a replica on a node for all queues, or for those with an even number of replicas.")

        @OptionGroup var node: Node

        @Option(help: "Which queues to grow: all, or even for those with an even number of replicas.")
        var strategy = "all"

        @Option(help: "A regular expression for the queues' names.")
        var queuePattern = ".*"

        @Option(help: "A regular expression for the virtual hosts' names.")
        var vhostPattern = ".*"

        @OptionGroup var wait: MoveWait
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let result: RebalanceResult = try await client.post(
                ["queues", "quorum", "replicas", "on", node.node, "grow"],
                [
                    "strategy": .string(strategy), "queue_pattern": .string(queuePattern),
                    "vhost_pattern": .string(vhostPattern),
                ]
            ).decoded()
            print("adding a replica on \(node.node) for \(plural(result.queues, "queue"))")
            return await wait.run(client)
        }
    }

    struct Shrink: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "shrink", abstract: "Removes all queue replicas from a node, except a queue's only replica.")

        @OptionGroup var node: Node
        @OptionGroup var removal: ForcedRemoval
        @OptionGroup var wait: MoveWait
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await client.delete(
                ["queues", "quorum", "replicas", "on", node.node, "shrink"], query: removal.query)
            return await wait.run(client)
        }
    }

    struct Rebalance: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "rebalance", abstract: "Spreads replicas and leaders evenly over the nodes.",
            discussion: """
                Queues with too few replicas get more, if there are enough nodes. A node that is down keeps its \
                replicas and gets no new ones. A node with an alarm gets one only if no other node can.
                """)

        @Option(help: "Move all replicas off this node. May be repeated.")
        var without: [String] = []

        @OptionGroup var removal: ForcedRemoval
        @OptionGroup var wait: MoveWait
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let body: JSON = ["without": .array(without.map { .string($0) })]
            let answer = try await client.post(["rebalance", "queues"], body, query: removal.query)
            let result: RebalanceResult = try answer.decoded()
            print("moving \(plural(result.queues, "queue"))")
            if let underReplicatedCount = result.short, underReplicatedCount > 0 {
                let queues = underReplicatedCount == 1 ? "1 queue has" : "\(underReplicatedCount) queues have"
                printError("\(queues) fewer replicas than configured, because there are too few nodes")
            }
            return await wait.run(client)
        }
    }
}

extension QueueCommand.Name {
    fileprivate var membersPath: [String] { ["queues", "quorum", vhost, name] }
}
