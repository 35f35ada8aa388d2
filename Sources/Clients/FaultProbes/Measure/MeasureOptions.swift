import AMQP
package import AMQPClient
package import Bench
package import LocalCluster
import ManagementFormat
package import Primitives

package struct MeasureOptions: Sendable {
    /// How long a queue outlives its last consumer, so that the broker cleans up after a killed measurement.
    static let expiry = Interval.seconds(600)

    package let addresses: [ClientSettings]
    /// The local cluster, if that is what the addresses lead to.
    package private(set) var cluster: Cluster?
    /// The names of its nodes, by `host:port`.
    private var names: [String: String] = [:]
    /// Messages per second; nil for the default of each lane.
    package var rate: Double?
    package var bodySize = 64
    /// The number of messages kept in the second queue; nil for 1,000, or fewer if they are large.
    package var backlog: Int?
    /// `--patience`: how long a client waits for a confirm or a delivery before it tries the next address.
    package var patience = Interval.seconds(5)
    package var minimumOutage = OutageLog.defaultMinimumOutage
    /// A longer failover time fails the run, and likewise a longer wait of a client.
    package var maximumOutage: Interval?
    package var maximumClientWait: Interval?
    /// After this long without a confirm at the end, the verdict is unknown.
    package var drainTimeout = Interval.seconds(30)
    var holdTime = CheckedQueue.defaultHoldTime

    package init(addresses: [ClientSettings], localCluster: Cluster? = nil) {
        self.addresses = addresses
        for node in localCluster?.members ?? [] { names[node.address(.amqp)] = "node \(node.number)" }
        if addresses.contains(where: { name(of: "\($0)") != "\($0)" }) { cluster = localCluster }
    }

    /// One address is probably that of a load balancer, which spreads the lanes over its nodes.
    var lanes: Int { addresses.count > 1 ? addresses.count : 3 }
    var totalRate: Double { rate ?? min(LoadShape.light.rate * Double(lanes), Double((64 << 20) / max(1, bodySize))) }
    var backlogCount: Int { backlog ?? LoadShape.backlog(bodySize: bodySize) }

    /// Those of the measured queue and of the backlog's.
    var shapes: [LoadShape] {
        // Without a backlog, the measured queue stays short too, so that it fits below a length limit.
        let flow = LoadShape.steadyFlow(at: totalRate, lanes: lanes, lag: backlog == 0 ? 1 / Double(lanes) : 1)
        return [flow, .fixedBacklog(backlogCount)].filter { $0.backlog > 0 }.map {
            var shape = $0
            shape.patience = patience
            return shape
        }
    }

    /// - Parameter names: the measured queue, that of the backlog, and the one that takes their dead letters.
    func queueSet(_ names: [String]) -> QueueSet {
        var set = QueueSet(names: backlogCount > 0 ? names : [names[0], names[2]], addresses: addresses)
        for name in names {
            // Each lost connection counts against the delivery limit, and the default would drop held messages. The
            // dead letter route overrides that of a policy, which may lead to an application's queue.
            set.arguments[name] = [
                "x-expires": .int32(Int32(Self.expiry.inMilliseconds)), "x-delivery-limit": .int32(1_000_000),
                "x-queue-leader-locator": "client-local", "x-dead-letter-exchange": "",
                "x-dead-letter-routing-key": .string(name == names[2] ? name + ".nowhere" : names[2]),
            ]
        }
        set.timeout = .seconds(15)
        return set
    }

    /// The name of the node at `host:port`.
    func name(of address: String) -> String { names[address.replacing("localhost", with: "127.0.0.1")] ?? address }

    var loadDescription: String {
        "\(totalRate.withCommas) messages of \(bodySize.withCommas) bytes per second on \(lanes) lanes"
            + (backlogCount > 0 ? ", and a backlog of \(backlogCount.withCommas)" : "")
    }

    package func validate() throws(BenchError) {
        try require((1...20_000).contains(totalRate), "--rate must be between 1 and 20000 messages per second")
        try require((32...1 << 20).contains(bodySize), "--size must be between 32 bytes and 1 MiB")
        try require(
            totalRate * Double(bodySize) <= Double(64 << 20), "--rate times --size must be at most 64 MiB per second")
        try require((0...1_000_000).contains(backlog ?? 0), "--backlog must be between 0 and 1000000")
        try require(
            (.milliseconds(50) ... .seconds(3_600)).contains(patience),
            "--patience must be between 0.05 and 3600 seconds")
        for case let limit? in [maximumOutage, maximumClientWait] where !addresses.isEmpty {
            try require(
                limit >= shapes[0].interval,
                "a lane sends every \(shapes[0].interval.phrase), so a limit of \(limit.phrase) needs a higher --rate")
        }
    }

    /// Logs in at every address, and returns those that do not answer.
    ///
    /// - Throws: `setupFailed` if a node refuses the login or speaks another protocol, or if none answers.
    package func unreachableAddresses() async throws -> Set<String> {
        let failures = await withTaskGroup(of: (String, ClientError?).self) { tasks in
            for address in addresses {
                tasks.addTask {
                    do { try await address.named("address check").withChannel(timeout: .seconds(5)) { _ in } } catch {
                        return ("\(address)", error as? ClientError)
                    }
                    return ("\(address)", nil)
                }
            }
            return await tasks.reduce(into: [String: ClientError]()) { $0[$1.0] = $1.1 }
        }
        for address in addresses.map(\.description) {
            switch failures[address] {
            case nil: continue
            case .protocolViolation:
                throw BenchError.setupFailed("\(address) does not speak AMQP 0-9-1; is it another port of the node?")
            case .connectFailed, .connectionLost, .timedOut, .heartbeatMissed, .closed, .connectionClosed:
                if addresses.contains(where: { failures["\($0)"] == nil }) { continue }
                fallthrough
            default: throw BenchError.setupFailed("cannot use \(address): \(failures[address] ?? .closed)")
            }
        }
        return Set(failures.keys)
    }
}
