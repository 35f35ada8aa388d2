import AMQPClient
import ArgumentParser
import Bench
import FaultProbes
import Foundation
import ManagementClient
import ManagementFormat

/// Kinds of faults, separated by commas.
struct StormFaults: ExpressibleByArgument {
    var kinds: [StormFaultKind]

    init?(argument: String) {
        kinds = []
        for name in argument.split(separator: ",") {
            guard let kind = StormFaultKind(rawValue: String(name)) else { return nil }
            kinds.append(kind)
        }
    }
}

/// Features of queues, separated by commas, or `all`.
struct StormFeatures: ExpressibleByArgument {
    var features: [StormFeature]

    init?(argument: String) {
        features = argument == "all" ? StormFeature.allCases : []
        for name in argument.split(separator: ",") where argument != "all" {
            guard let feature = StormFeature(rawValue: String(name)) else { return nil }
            features.append(feature)
        }
    }
}

struct StormCommand: MeasuringCommand {
    static let configuration = CommandConfiguration(
        commandName: "storm",
        abstract: "Makes random faults on a cluster under load, and checks every message.",
        discussion: """
            Publishers with confirms and consumers with manual acks on all nodes, which reconnect and send again what \
            was not confirmed. Then everything is healed, restarted and drained. Exit 1 on one confirmed message lost, \
            one delivery too many that was not flagged, one out of the order of its publisher's connection, one back \
            after its ack, or a node that ended by itself. Chaos/storm calls this with a local cluster's addresses.

            Meanwhile virtual hosts, policies and bindings are made and unmade, each time through another node. Exit 1 \
            when one is not as the last answer said, or when its messages are gone.
            """)

    @Option(help: ArgumentHelp("AMQP addresses of the nodes in order of their numbers.", valueName: "url[,url…]"))
    var amqp: AMQPAddresses

    @Option(
        name: .customLong("node"),
        help: ArgumentHelp(
            """
            HTTP addresses of the nodes in order of their numbers, for virtual hosts and policies; the first AMQP \
            address's user has to be an administrator.
            """, valueName: "url[,url…]"))
    var nodes: NodeList?

    @Option(help: ArgumentHelp("The directory that holds Cluster/ and Chaos/.", valueName: "directory"))
    var scripts: String

    @Option(name: .customLong("for"), help: "Seconds of faults.")
    var seconds = 60.0

    @Option(help: "What the faults are drawn from; random unless given.")
    var seed: UInt64?

    @Option(
        help: ArgumentHelp(
            "Kinds of faults, all unless given: \(StormFaultKind.allCases.map(\.rawValue).joined(separator: ", ")).",
            valueName: "kind[,kind…]"))
    var faults: StormFaults?

    @Option(
        help: ArgumentHelp(
            """
            Also a queue with each of these, and the checks that go with it: all, or some of \
            \(StormFeature.allCases.map(\.rawValue).joined(separator: ", ")).
            """, valueName: "feature[,feature…]"))
    var features: StormFeatures?

    @Option(help: "Queues, declared for the run and deleted after it.")
    var queues = 4

    @Option(help: "Publishers, each with its connection.")
    var publishers = 6

    @Option(help: "Consumers, each with its connection.")
    var consumers = 6

    @Option(help: "Messages a second of all publishers together.")
    var rate = 2_000.0

    @Option(
        help: """
            Virtual hosts, policies and bindings that are made and unmade meanwhile, 0 for none; bindings only without \
            --node.
            """)
    var metadata = 6

    @Option(help: ArgumentHelp("Writes everything counted to this file.", valueName: "file"))
    var json: String?

    func measure() async throws -> Bool {
        var options = StormOptions(addresses: amqp.addresses, scripts: scripts)
        options.seconds = seconds
        options.seed = seed ?? UInt64.random(in: 1..<1 << 32)
        if let faults { options.faults = faults.kinds }
        if let features { options.features = features.features }
        options.queues = queues
        options.publishers = publishers
        options.consumers = consumers
        options.rate = rate
        options.metadata = metadata
        if let nodes {
            guard nodes.addresses.count == amqp.addresses.count else {
                throw BenchError.invalidOption("--node and --amqp: an address of each node in both")
            }
            options.management = StormManagement(nodes.addresses, as: amqp.addresses[0])
        }
        let storm = try Storm(options: options) { line in
            print(line)
            fflush(nil)
        }
        let report = try await storm.run()
        print(report.text)
        if let json { try ReportFile.write(report.json + "\n", to: json) }
        return report.isClean
    }
}

extension StormManagement {
    /// - Parameter user: has the name and password of an administrator.
    fileprivate init(_ nodes: [NodeAddress], as user: ClientSettings) {
        let clients = nodes.map {
            ManagementClient(nodes: [$0], user: user.user, password: user.password, silenceLimit: .seconds(10))
        }
        self.init(
            change: { try await clients[$1 - 1].make($0) },
            description: { try await clients[$1 - 1].find(["vhosts", $0])?["description"]?.string },
            maxLength: {
                let policy = try await clients[$2 - 1].find(["policies", $1, $0])
                return (policy?["definition"]?["max-length"]?.integer).flatMap { UInt64(exactly: $0) }
            })
    }
}

extension ManagementClient {
    fileprivate func make(_ change: StormManagement.Change) async throws(ManagementFailure) {
        switch change {
        case .putVirtualHost(let name, let description):
            try await put(["vhosts", name], ["description": .string(description)])
        case .deleteVirtualHost(let name): try await delete(["vhosts", name])
        case .permit(let user, let host):
            try await put(["permissions", host, user], ["configure": ".*", "write": ".*", "read": ".*"])
        case .putPolicy(let name, let host, let maxLength):
            try await put(
                ["policies", host, name],
                [
                    "pattern": .string("^\(name)$"), "apply-to": "queues",
                    "definition": ["max-length": .integer(Int64(clamping: maxLength))],
                ])
        case .deletePolicy(let name, let host): try await delete(["policies", host, name])
        }
    }

    /// Nil when there is no such thing.
    fileprivate func find(_ path: [String]) async throws(ManagementFailure) -> JSON? {
        do {
            return try await get(path)
        } catch {
            guard case .refused(404, _) = error else { throw error }
            return nil
        }
    }
}
