import ArgumentParser
import ManagementClient
import ManagementFormat

// Which nodes have a queue, and which of them leads it.
extension QueueCommand {
    /// The node's name or number.
    struct Node: ParsableArguments {
        @Argument(help: "The node's name or number.")
        var node: String
    }

    struct AddMember: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add-member", abstract: "Gives a queue another copy, on a node that has none.")

        @OptionGroup var queue: Name
        @OptionGroup var node: Node
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await client.post(queue.membersPath + ["replicas", "add"], ["node": .string(node.node)])
            return true
        }
    }

    struct RemoveMember: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove-member", abstract: "Takes a queue's copy away from a node.")

        @OptionGroup var queue: Name
        @OptionGroup var node: Node
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.delete(queue.membersPath + ["replicas", "delete"], ["node": .string(node.node)])
            return true
        }
    }

    struct Transfer: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "transfer", abstract: "Has a member lead a queue, now and whenever it can.")

        @OptionGroup var queue: Name
        @OptionGroup var node: Node
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await client.post(queue.membersPath + ["transfer"], ["node": .string(node.node)])
            return true
        }
    }

    struct Grow: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "grow", abstract: "Gives all queues, or those with an even number of members, one on a node.")

        @OptionGroup var node: Node

        @Option(help: "all or even.")
        var strategy = "all"

        @Option(help: "A regular expression for the queues' names.")
        var queuePattern = ".*"

        @Option(help: "A regular expression for the virtual hosts' names.")
        var vhostPattern = ".*"

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let answer = try await client.post(
                ["queues", "quorum", "replicas", "on", node.node, "grow"],
                [
                    "strategy": .string(strategy), "queue_pattern": .string(queuePattern),
                    "vhost_pattern": .string(vhostPattern),
                ])
            print("\(answer["queues"]?.text ?? "0") queues get a member on \(node.node)")
            return true
        }
    }

    struct Shrink: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "shrink", abstract: "Takes the copies of all queues away from a node, where there are others.")

        @OptionGroup var node: Node
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.delete(["queues", "quorum", "replicas", "on", node.node, "shrink"])
            return true
        }
    }

    struct Rebalance: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "rebalance", abstract: "Spreads copies and leaderships evenly over the nodes.",
            discussion: """
                Queues with fewer copies than they should have get them back, as far as there are nodes. A node that \
                is down keeps its copies and gets no others.
                """)

        @Option(help: "A node that is to have no queues; may be given several times.")
        var without: [String] = []

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let answer = try await client.post(
                ["rebalance", "queues"], ["without": .array(without.map { .string($0) })])
            print("\(answer["queues"]?.text ?? "0") queues move")
            if let short = answer["short"]?.integer, short > 0 {
                complain("\(short) queues have fewer copies than they should have: there are too few nodes")
            }
            return true
        }
    }
}

extension QueueCommand.Name {
    fileprivate var membersPath: [String] { ["queues", "quorum", vhost, name] }
}
