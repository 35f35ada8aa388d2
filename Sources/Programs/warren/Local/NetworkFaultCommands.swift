import ArgumentParser
import LocalCluster

extension NetworkScope.TrafficDirection: ExpressibleByArgument {}

struct NetworkFaultOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Affect only the link to this node.", valueName: "node"))
    var from: String?

    @Option(
        defaultAsFlag: NetworkScope.TrafficDirection.out,
        help: ArgumentHelp("Affect only what the node sends (out), or only what it receives (in).", valueName: "way"))
    var oneWay: NetworkScope.TrafficDirection?

    @OptionGroup var duration: FaultDuration

    @OptionGroup var roles: RoleOptions

    /// - Parameter clusterKeyword: the word that stands for the whole cluster.
    /// - Returns: the affected traffic, the numbers of the named nodes, and the label for a measurement's report.
    private func scope(
        of word: String, clusterKeyword: String, in cluster: Cluster
    ) async throws -> (scope: NetworkScope, nodeNumbers: [Int], label: String) {
        guard word == clusterKeyword else {
            let target = try await roles.target(word, in: cluster)
            var peer: FaultTarget?
            if let from { peer = try await roles.target(from, in: cluster, besides: target.node) }
            return (
                try NetworkScope(target.node, peer: peer?.node, direction: oneWay),
                [target, peer].compactMap { $0?.node.number },
                target.label + (peer.map { " from \($0.label)" } ?? "") + (oneWay.map { ", \($0) only" } ?? "")
            )
        }
        guard from == nil, oneWay == nil else {
            throw ValidationError("--from and --one-way do not go with \(clusterKeyword)")
        }
        try await cluster.refreshMembership()
        return (try NetworkScope(cluster, isRing: clusterKeyword == "ring"), [], clusterKeyword)
    }

    /// Like `scope`, for a fault whose preparation may restart nodes, and so move the leader.
    func scope(
        of word: String, clusterKeyword: String, in cluster: Cluster, after prepare: () async throws -> Void
    ) async throws -> (scope: NetworkScope, nodeNumbers: [Int], label: String) {
        let initialScope = try await scope(of: word, clusterKeyword: clusterKeyword, in: cluster)
        try await prepare()
        guard RoleOptions.isRole(word) || RoleOptions.isRole(from ?? "") else { return initialScope }
        return try await scope(of: word, clusterKeyword: clusterKeyword, in: cluster)
    }
}

struct FaultDuration: ParsableArguments {
    @Option(
        name: .customLong("for"),
        help: ArgumentHelp(
            "Heal after this many seconds, or on Ctrl-C. By default it lasts until you heal it.", valueName: "seconds"))
    var seconds: Seconds?

    /// Begins a fault, and with `--for` also ends it.
    ///
    /// - Parameter begin: returns the fault's effect, as a sentence without its full stop.
    func inject(
        _ name: String, on target: String, in cluster: Cluster, begin: () throws -> String, end: () throws -> Void
    ) throws {
        guard let seconds else {
            cluster.announce(.lastingFault, "\(name) \(target)")
            Output.say("\(try begin()).")
            return Output.say("\(Invocation.chaos("heal")) ends the \(name).")
        }
        var hasBegun = false
        try LastingFault.hold(name, on: target, in: cluster) { _ in
            Output.say("\(try begin()) for \(seconds) s.")
            hasBegun = true
            try Interruption.wait(seconds.interval)
        } cleanUp: { fault in
            try end()
            if hasBegun { Output.say("The \(name) was healed after \(fault.elapsedText) s.") }
        }
    }
}

struct PartitionCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "partition", abstract: "Cuts a node off from its peers. Clients can still reach it.",
        discussion: """
            If the nodes talk through the relay, the cut is made there. Otherwise root uses the kernel's packet \
            filter, and for other users the nodes are first restarted one at a time with the relay.

            In a ring, each node reaches only its two neighbours, so that every node sees a different majority. It \
            needs four or five nodes.
            """)

    @Argument(help: "\(RoleOptions.nodeHelp), or 'ring'.")
    var node: String

    @OptionGroup var options: NetworkFaultOptions

    func run(on cluster: Cluster) async throws {
        let partitioner = Partitioner(cluster)
        let (scope, nodeNumbers, label) = try await options.scope(of: node, clusterKeyword: "ring", in: cluster) {
            try await partitioner.prepare()
        }
        let fault = FaultRecord(kind: "partition", text: scope.cut, nodes: nodeNumbers)
        try options.duration.inject("partition", on: label, in: cluster) {
            try ClientRelayControl(cluster).begin(fault)
            try partitioner.cut(scope)
            return scope.cut + (partitioner.usesRelay ? " in the relay" : "")
        } end: {
            try partitioner.heal(scope)
            try ClientRelayControl(cluster).end(fault)
        }
    }
}

struct DelayCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "delay", abstract: "Delays or loses packets between a node and its peers.",
        discussion: """
            The fault uses the relay. If the nodes do not talk through it yet, they are first restarted one at a time. \
            TCP repeats a lost packet, so a loss holds up its connection for 200 ms, and twice as long each time that \
            the repetition is lost too.
            """)

    @Argument(help: "\(RoleOptions.nodeHelp), or 'all'.")
    var node: String

    @Option(
        help: ArgumentHelp("The delay in each direction. (default: 0)", valueName: "milliseconds"),
        transform: DurationArgument.wholeMilliseconds)
    var by: UInt32 = 0

    @Option(
        help: ArgumentHelp("Vary each delay by up to this much, up or down. (default: 0)", valueName: "milliseconds"),
        transform: DurationArgument.wholeMilliseconds)
    var jitter: UInt32 = 0

    @Option(help: ArgumentHelp("The share of packets that are lost.", valueName: "percent"))
    var loss = 0.0

    @OptionGroup var options: NetworkFaultOptions

    func validate() throws {
        guard by <= 60_000, jitter <= 60_000 else { throw ValidationError("--by and --jitter must be at most 60000") }
        guard (0..<100).contains(loss) else { throw ValidationError("--loss must be at least 0 and less than 100") }
        guard by > 0 || jitter > 0 || loss > 0 else {
            throw ValidationError("give at least one of --by, --jitter and --loss")
        }
    }

    private var effectDescription: String {
        let delay = by + jitter == 0 ? nil : "delayed by \(by) ms" + (jitter > 0 ? " ± \(jitter) ms" : "")
        let percent = loss == loss.rounded() ? "\(Int(loss))" : "\(loss)"
        return [delay, loss > 0 ? "lost at a rate of \(percent) %" : nil].compactMap(\.self).joined(separator: " and ")
    }

    func run(on cluster: Cluster) async throws {
        let relay = RelayControl(cluster)
        let (scope, _, label) = try await options.scope(of: node, clusterKeyword: "all", in: cluster) {
            try await relay.insert()
        }
        try options.duration.inject("delay", on: label, in: cluster) {
            try relay.delay(scope, by: NetworkCondition(delay: by, jitter: jitter, loss: loss / 100))
            return "\(scope.traffic) are \(effectDescription)"
        } end: {
            try relay.endDelay(of: scope)
        }
    }
}
