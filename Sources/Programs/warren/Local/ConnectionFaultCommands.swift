import ArgumentParser
import Bench
import ChaosRun
import Gateway
import LocalCluster
import ManagementFormat

struct ConnectionSelection: ParsableArguments {
    static let requirementHelp = """
        It affects the connections that are open now, and fails if there is none. It works inside 'warren chaos run', \
        and after 'warren local up --relay-clients'.
        """

    @Argument(help: "The node whose clients are affected: its number, 'leader', 'follower' or 'all'.")
    var node = "all"

    @Option(
        help: ArgumentHelp(
            """
            Affect only clients whose connection name, or else library, contains this text. Clients of other protocols \
            than AMQP 0-9-1 go by their protocol, such as MQTT.
            """, valueName: "text"))
    var client: String?

    @OptionGroup var roles: RoleOptions

    /// Nil for all nodes.
    private func target(in cluster: Cluster) async throws -> FaultTarget? {
        _ = try cluster.requireMembers()
        return node == "all" ? nil : try await roles.target(node, in: cluster)
    }

    /// - Returns: a description of the affected connections.
    func inject(_ kind: ConnectionFault, in cluster: Cluster) async throws -> String {
        let target = try await target(in: cluster)
        if ClientRelayControl(cluster).isOn { cluster.announce(.fault, "\(kind.rawValue) \(target?.label ?? "all")") }
        return try begin(kind, on: target, in: cluster).connections
    }

    private func begin(
        _ kind: ConnectionFault, amount: Int? = nil, on target: FaultTarget?, in cluster: Cluster
    ) throws -> (fault: FaultRecord, connections: String) {
        let nodes = target.map { [$0.node.number] } ?? []
        var fault = FaultRecord(kind: kind.rawValue, text: kind.text, nodes: nodes, client: client)
        fault.amount = amount
        let connections = try ClientRelayControl(cluster).begin(fault)
        guard !connections.isEmpty else {
            let name = client.map { " named '\($0)'" } ?? ""
            throw LocalFailure.failed("no client\(name) is connected\(nodes.isEmpty ? "" : " to node \(nodes[0])")")
        }
        return (fault, connections.summary(for: fault))
    }

    func injectLasting(
        _ kind: ConnectionFault, _ verb: String, amount: Int? = nil, for duration: FaultDuration, in cluster: Cluster
    ) async throws {
        let target = try await target(in: cluster)
        var fault: FaultRecord?
        try duration.inject(kind.rawValue, on: target?.label ?? "all", in: cluster) {
            let startedFault = try begin(kind, amount: amount, on: target, in: cluster)
            fault = startedFault.fault
            return "\(verb) \(startedFault.connections)"
        } end: {
            if let fault { try ClientRelayControl(cluster).end(fault) }
        }
    }
}

struct ResetCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "reset", abstract: "Resets clients' connections.", discussion: ConnectionSelection.requirementHelp)

    @OptionGroup var choice: ConnectionSelection

    func run(on cluster: Cluster) async throws {
        Output.say("Reset \(try await choice.inject(.reset, in: cluster)).")
    }
}

struct LoseConfirmsCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "lose-confirms",
        abstract: "Loses the next confirms for clients, and then resets their connections.",
        discussion: """
            The node stores the messages, but the publisher does not learn that. A client that has asked for no \
            confirm loses its next deliveries instead. The command returns at once, and the fault waits for a message.

            \(ConnectionSelection.requirementHelp)
            """)

    @OptionGroup var choice: ConnectionSelection

    func run(on cluster: Cluster) async throws {
        let connections = try await choice.inject(.loseConfirms, in: cluster)
        Output.say("The next confirms or deliveries will be lost, followed by a reset, for \(connections).")
    }
}

struct LoseAcksCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "lose-acks", abstract: "Loses clients' next acknowledgements, and then resets their connections.",
        discussion: """
            The consumer has processed the messages, but gets them again. A client that has had nothing to acknowledge \
            loses its next publishes instead. The command returns at once, and the fault waits for a message.

            \(ConnectionSelection.requirementHelp)
            """)

    @OptionGroup var choice: ConnectionSelection

    func run(on cluster: Cluster) async throws {
        let connections = try await choice.inject(.loseAcks, in: cluster)
        Output.say("The next acknowledgements or publishes will be lost, followed by a reset, for \(connections).")
    }
}

struct SilenceCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "silence", abstract: "Lets nothing pass on clients' connections, which stay open.",
        discussion: ConnectionSelection.requirementHelp)

    @OptionGroup var choice: ConnectionSelection
    @OptionGroup var duration: FaultDuration

    func run(on cluster: Cluster) async throws {
        try await choice.injectLasting(.silence, "Silenced", for: duration, in: cluster)
    }
}

struct BlockCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "block", abstract: "Blocks clients' connections, as a memory alarm does.",
        discussion: """
            An AMQP 0-9-1 client gets connection.blocked, and is not read from its next publish on. Other clients are \
            not read at all.

            \(ConnectionSelection.requirementHelp)
            """)

    @OptionGroup var choice: ConnectionSelection
    @OptionGroup var duration: FaultDuration

    func run(on cluster: Cluster) async throws {
        try await choice.injectLasting(.block, "Blocked", for: duration, in: cluster)
    }
}

struct LatencyCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "latency", abstract: "Delays everything on clients' connections.",
        discussion: ConnectionSelection.requirementHelp)

    @Option(
        help: ArgumentHelp("The delay in each direction.", valueName: "milliseconds"),
        transform: DurationArgument.wholeMilliseconds)
    var by: UInt32

    @OptionGroup var choice: ConnectionSelection
    @OptionGroup var duration: FaultDuration

    func validate() throws {
        guard (1...60_000).contains(by) else { throw ValidationError("--by must be from 1 to 60000 milliseconds") }
    }

    func run(on cluster: Cluster) async throws {
        try await choice.injectLasting(
            .latency, "Added \(by) ms in each direction to", amount: Int(by), for: duration, in: cluster)
    }
}

struct BandwidthCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "bandwidth", abstract: "Limits the bytes per second on each of the clients' connections.",
        discussion: ConnectionSelection.requirementHelp)

    @Option(
        help: ArgumentHelp("Bytes per second in each direction, such as 5000, 64KiB or 1MB.", valueName: "size"),
        transform: BandwidthCommand.bytes)
    var limit: Int

    @OptionGroup var choice: ConnectionSelection
    @OptionGroup var duration: FaultDuration

    @Sendable private static func bytes(_ text: String) throws -> Int {
        let size = text.lowercased().hasSuffix("/s") ? String(text.dropLast(2)) : text
        guard case .absolute(let count)? = ResourceLimit.absolute(size), (1...1 << 40).contains(count) else {
            throw ValidationError("expected a whole number of bytes, such as 5000, 64KiB or 1MB")
        }
        return Int(count)
    }

    func run(on cluster: Cluster) async throws {
        let verb = "Allowed \(limit.counted("byte")) per second to"
        try await choice.injectLasting(.bandwidth, verb, amount: limit, for: duration, in: cluster)
    }
}
