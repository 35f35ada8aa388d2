import ArgumentParser
package import FaultProbes
import LocalCluster
import Primitives

/// The local cluster while `warren failover` or `warren storm` measures it.
struct ProbedCluster {
    /// The network and disk delays to add during the measurement.
    struct Conditions {
        /// Milliseconds in each direction.
        var latency: UInt32 = 0
        var syncTime = Interval.zero
    }

    private let cluster: Cluster
    private let measurementFile: MeasurementFile
    private let conditions: Conditions
    private let members: [ClusterNode]
    /// The nodes that had their own file systems before the measurement, and keep them afterwards.
    private let nodesWithDedicatedDisk: Set<Int>

    /// Heals the cluster and starts all of its nodes. An existing relay is kept, and a new one is added only if a delay
    /// or a partition needs it.
    ///
    /// - Throws: if another command is measuring the cluster with faults of its own.
    init(for command: String, hasPartitions: Bool, conditions: Conditions = Conditions()) async throws {
        let cluster = try Cluster.current()
        _ = try cluster.requireMembers()
        measurementFile = try MeasurementFile(for: command, in: cluster, injectsFaults: true)
        if RelayControl(cluster).hasDelays {
            Output.warn(
                "a measurement ends all faults; to measure with a delay, use \(Invocation.local("up --latency"))")
        }
        try await Healing(cluster).run(restarts: true, isQuiet: true)
        self.conditions = conditions
        self.cluster = cluster
        members = cluster.members
        for node in members { try node.launch() }
        for node in members { if let remark = try await node.waitUntilReady() { Output.warn(remark) } }
        try PortCheck(cluster).run(for: members)
        if conditions.latency > 0 { try await RelayControl(cluster).insert() }
        if hasPartitions { try await Partitioner(cluster).prepare() }
        nodesWithDedicatedDisk = Set(members.filter(\.disk.isMounted).map(\.number))
        guard cluster.exportForProbe() else { return }
        let numbers = members.map { "\($0.number)" }.joined(separator: " ")
        let positions = (1...members.count).map(String.init).joined(separator: " ")
        StandardError.write("The results refer to the cluster's nodes \(numbers) as nodes \(positions).")
    }

    private func addressList<Value: ExpressibleByArgument>(_ address: (ClusterNode) -> String) -> Value? {
        Value(argument: members.map(address).joined(separator: ","))
    }

    var network: ProbeNetwork {
        ProbeNetwork(latency: RelayControl(cluster).mode.latency.map { $0 + conditions.latency })
    }

    /// Whether every node's data is on a disk image, or can be moved to one.
    var canCutPower: Bool { !members.contains(where: \.disk.isUserMounted) }

    /// Returns what other commands have done to the cluster since the last call.
    var disturbances: @Sendable () -> [String] {
        { [measurementFile] in measurementFile.take().filter { $0.kind != .mark }.prefix(10).map(\.description) }
    }

    var local: Cluster { cluster }
    var zones: [String?] { members.map(\.zone) }
    var amqp: AMQPAddresses? { AMQPAddresses(addresses: cluster.amqpAddresses) }
    var http: NodeList? { addressList(\.httpURL) }
    var streamProtocol: HostPortAddresses? { addressList { $0.address(.stream) } }
    var mqtt: HostPortAddresses? { addressList { $0.address(.mqtt) } }

    /// Runs a measurement with the delays added and the load paused. Afterwards it removes the delays, and the file
    /// systems that were created for faults.
    func measuring(_ measurement: () async throws -> Void) async throws {
        let relay = RelayControl(cluster)
        defer { measurementFile.remove() }
        var failure: (any Error)?
        do {
            Interruption.trap()
            if conditions.syncTime > .zero { try SyncTime(cluster).add(conditions.syncTime) }
            if conditions.latency > 0 {
                try relay.delay(NetworkScope(cluster, isRing: false), by: NetworkCondition(delay: conditions.latency))
            }
            try await LocalLoad(cluster).pausing(measurement)
        } catch {
            failure = error
        }
        try SyncTime(cluster).end()
        if conditions.latency > 0 { try relay.endDelays() }
        for node in members where !nodesWithDedicatedDisk.contains(node.number) { try await node.disk.remove() }
        if let failure { throw failure }
    }
}

extension FaultKind: ExpressibleByArgument {
    package init?(argument: String) {
        guard let kind = Self.ofTrials.first(where: { $0.trialName == argument }) else { return nil }
        self = kind
    }
}

/// The `--prepare-command` of `warren failover` for the local cluster.
struct PrepareFaultCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "prepare", abstract: "Readies the cluster for a fault of the failover probe.", shouldDisplay: false
    )

    @Argument var fault: FaultKind

    func run(on cluster: Cluster) async throws {
        guard fault != .stallDisk && fault != .power || Privileges.hasRoot else {
            Output.say("the fault '\(fault.trialName)' needs root")
            throw ExitCode.failure
        }
        if fault == .cutNode { try await Partitioner(cluster).prepare() }
        if fault == .power { try await PowerCut(cluster.members).prepare() }
        guard fault == .stallDisk else { return }
        for node in cluster.members { try node.disk.check() }
        for node in cluster.members { try await node.disk.create() }
    }
}

/// The `--fault-command` of `warren failover` for the local cluster.
struct HoldFaultCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "hold", abstract: "Injects a fault when it reads a line, until its input ends.",
        shouldDisplay: false)

    @Argument var fault: FaultKind
    @Argument var node: String

    func run(on cluster: Cluster) async throws {
        let node = try cluster.node(named: node)
        switch fault {
        case .cutNode:
            let scope = try NetworkScope(node, peer: nil, direction: nil)
            let partitioner = Partitioner(cluster)
            let name = "\(node.number)/failover"
            try await partitioner.prepare()
            try LastingFault.hold("failover", in: cluster) { _ in
                try hold(try partitioner.arm(scope, name: name))
            } cleanUp: { _ in
                try partitioner.heal(scope, name: name)
            }
        case .stallDisk:
            try Privileges.requireRoot("a disk can be frozen")
            guard node.disk.isMounted else {
                let command = Invocation.chaos("slow-disk \(node.number) --prepare")
                throw LocalFailure.failed("node \(node.number) does not have its own file system; run \(command)")
            }
            try LastingFault.hold("failover", in: cluster) { _ in
                try node.disk.thaw()
                try hold(node.disk.freeze)
            } cleanUp: { _ in
                try node.disk.thaw()
            }
        case .zone:
            guard let name = node.zone else { throw LocalFailure.failed("node \(node.number) has no zone") }
            let zone = try cluster.zone(named: name)
            try LastingFault.hold("failover", in: cluster) { _ in
                try hold(zone.prepareKill())
            } cleanUp: { _ in
                for node in zone.nodes where node.state == .killed { try node.launch() }
            }
        case .power:
            let cut = PowerCut([node])
            try await cut.prepare()
            try LastingFault.hold("failover", in: cluster) { _ in
                try hold(cut.inject)
            } cleanUp: { _ in
                try cut.restore()
                try node.launch()
            }
        default: throw LocalFailure.failed("the fault '\(fault.trialName)' does not use a command")
        }
    }

    private func hold(_ inject: () throws -> Void) throws {
        Output.say("armed")
        guard try Interruption.awaitLine() else { return }
        try inject()
        Output.say("struck")
        while try Interruption.awaitLine() {}
    }
}
