package import AMQPClient
package import Bench
import ManagementFormat
package import Primitives

package enum ClientPlacement: String, CaseIterable, Sendable {
    /// The publisher connects to one surviving node, and the consumer to another.
    case survivor
    /// Both connect to the leader's node. After the fault they move to the next node and resend unconfirmed messages.
    case leader
}

/// The options of one series of failover trials. Durations are in seconds.
package struct FailoverOptions: Sendable {
    /// The nodes' AMQP addresses, starting with node 1.
    package var addresses: [ClientSettings]
    /// The nodes' stream protocol addresses, in the same order.
    package var streamAddresses: [ClientSettings] = []
    /// The nodes' MQTT addresses, in the same order.
    package var mqttAddresses: [ClientSettings] = []
    /// The nodes' zones, in the same order. Empty unless the cluster is the local one.
    package var zones: [String?] = []
    package var target = FailoverTarget.queue
    package var fault = FaultKind.kill
    package var clients = ClientPlacement.survivor
    /// 1 to 1,000.
    package var trials = 1
    /// Additional idle queues, whose elections run concurrently; 0 to 100,000.
    package var idleQueues = 0
    /// Takes a queue name as its last argument, and prints `N PID`: the leader's node number and process ID.
    package var leaderCommand: [String]
    /// Restarts a node, and returns once it accepts clients. The node's number and `start` are appended.
    package var restartCommand: [String]
    /// Injects the faults that are not signals. The fault's name and the node's number are appended. The command
    /// prepares, prints `armed`, injects the fault when it reads a line, prints `struck`, and undoes the fault at EOF.
    package var faultCommand: [String] = []
    /// Nil for a broker that does not report its internal events.
    package var observer: ClusterObserver?
    /// Finds the leader in place of `leaderCommand`, through the management API that RabbitMQ and Warren share.
    package var directory: ClusterObserver?
    /// Returns the faults that other commands have injected since the last call.
    package var disturbances: @Sendable () -> [String] = { [] }
    /// Nil unless the cluster is the local one.
    package var network: ProbeNetwork?
    /// Whether this is the `--compare` cluster. Its restart command runs only for a node whose process has exited.
    package var isCompared = false
    /// Whether two clusters are measured. Reports then use the longest outage, which needs no observer.
    package var isInComparison = false

    package var interval = Interval.milliseconds(1)
    /// The body size in bytes; at least 32.
    package var bodySize = 64
    /// The number of confirmed messages kept in a second queue; nil for 1,000, or fewer if they are large.
    package var backlog: Int?
    /// The delay added to each disk sync of the nodes. Used only in the report.
    package var syncTime = Interval.zero
    /// How long traffic runs before the fault, and after the node's return.
    package var warmup = 2.0
    /// The minimum duration of the fault. A node with a stalled disk keeps serving until its peers take over.
    package var hold = 0.0
    /// Clients on the leader move to the next address if they receive nothing for this long while messages are due.
    package var silenceTimeout = 1.0
    /// A longer outage fails the trial.
    package var maximumOutage = 60.0

    package init(addresses: [ClientSettings], leaderCommand: [String], restartCommand: [String]) {
        self.addresses = addresses
        self.leaderCommand = leaderCommand
        self.restartCommand = restartCommand
    }

    /// Requires three zones: with fewer, one zone holds the majority of a queue's replicas.
    var canLoseZone: Bool { zones.count == addresses.count && !zones.contains(nil) && Set(zones).count >= 3 }

    /// Only the local cluster's fault command is known to support power cuts, so `all` omits them elsewhere.
    var canCutPower: Bool { network != nil }

    var backlogCount: Int { backlog ?? LoadShape.backlog(bodySize: bodySize) }

    func faultedNodes(leader: Int) -> [Int] {
        fault == .zone ? zones.indices.filter { zones[$0] == zones[leader - 1] }.map { $0 + 1 } : [leader]
    }

    /// The nodes that the fault does not hit, starting with the one after the leader.
    func survivors(leader: Int) -> [Int] {
        let faultedNodes = faultedNodes(leader: leader)
        return addresses.indices.map { (leader + $0) % addresses.count + 1 }.filter { !faultedNodes.contains($0) }
    }

    func flag(_ name: String) -> String { (isCompared ? "--compare-" : "--") + name }

    var clientAddresses: [ClientSettings] {
        target == .mqtt ? mqttAddresses : target == .streamProtocol ? streamAddresses : addresses
    }

    /// The name of this series of trials in reports: the fault, and the target unless it is a queue.
    var title: String { fault.trialName + (target == .queue ? "" : " (\(target.rawValue))") }

    /// Clients on the failing node add their own reconnection, so their figure is no failover time.
    var figureName: String { clients == .leader ? "client wait" : "failover time" }
    /// The trial is abandoned after an outage of this length.
    var recoveryTimeout: Double { max(60, maximumOutage) }

    var conditions: String {
        let rate = 1 / interval.inSeconds
        let syncs = syncTime > .zero ? ["syncs that take \(syncTime.phrase) longer"] : []
        let parts = [
            "\(rate < 10 ? rate.fixed(2) : rate.withCommas) messages of \(bodySize.withCommas) bytes per second",
            "a backlog of \(backlogCount.withCommas)",
        ]
        return "Measured with \((parts + syncs).listed())."
    }

    var loadDescription: String {
        let idle = idleQueues > 0 ? ", beside \(idleQueues.counted("idle queue"))" : ""
        let placement = clients == .leader ? "the leader" : "surviving nodes"
        guard target != .mqtt else {
            return """
                One QoS 2 message of \(bodySize.withCommas) bytes every \(interval.phrase)\(idle). One publisher and \
                one subscriber with persistent MQTT sessions, connected to \(placement).
                """
        }
        let destination = target == .queue ? "quorum queue" : "stream"
        let consumer = target == .streamProtocol ? "over the stream protocol" : "with manual acknowledgements"
        return """
            One persistent message of \(bodySize.withCommas) bytes every \(interval.phrase) to one \
            \(destination)\(idle). \
            One publisher with confirms and one consumer \(consumer), connected to \(placement).
            """
    }

    package func validate() throws(BenchError) {
        try require(!addresses.isEmpty, "no AMQP address was given")
        try require(clients == .leader || addresses.count >= 2, "--clients survivor needs at least two AMQP addresses")
        try require(fault != .zone || !isCompared, "the fault 'zone' cannot be compared")
        try require(
            fault != .zone || canLoseZone,
            "the fault 'zone' needs a local cluster with at least three zones; see 'warren local up --zones'")
        try require(target != .mqtt || !isCompared, "the target 'mqtt' cannot be compared: RabbitMQ has no QoS 2")
        try require(
            clientAddresses.count == addresses.count,
            "the target '\(target.rawValue)' needs the address of every node in \(flag(target.rawValue))")
        try require(
            target != .streamProtocol || bodySize <= WireProtocol.maximumStreamBodySize,
            "--size must be at most \(WireProtocol.maximumStreamBodySize) bytes for the stream protocol")
        try require(!leaderCommand.isEmpty || directory != nil, "\(flag("leader-command")) is missing")
        try require(
            !restartCommand.isEmpty || isCompared && !fault.endsProcess, "\(flag("restart-command")) is missing")
        try require(
            !fault.takesCommand || !faultCommand.isEmpty,
            "the fault '\(fault.trialName)' needs \(flag("fault-command"))"
        )
        try require((1...1_000).contains(trials), "--trials must be between 1 and 1000")
        try require((0...100_000).contains(idleQueues), "--queues must be between 1 and 100000")
        try require(interval.nanoseconds >= 10_000, "--interval must be at least 0.01 ms")
        try require(
            (MessageBody.fullSize...16 << 20).contains(bodySize),
            "--size must be between \(MessageBody.fullSize) bytes and 16 MiB")
        try require((0...10_000_000).contains(backlog ?? 0), "--backlog must be between 0 and 10000000")
        try require((0...86_400).contains(hold), "--hold must be between 0 and 86400 seconds")
        try require(
            silenceTimeout >= 0.05 && silenceTimeout <= 3_600, "--patience must be between 0.05 and 3600 seconds")
    }
}
