import Bench
import FaultProbes
import Glibc
import HTTPTypes
import Hummingbird
import HummingbirdCore
import LocalCluster
import Logging
import Management
import ManagementFormat
import NIOCore
import NIOPosix
import Primitives

/// The HTTP server of `warren local ui`: the page, the cluster's state, and the actions.
struct UIServer: Sendable {
    private static let bodyLimit = 1_024
    private static let connectionLimit = 128

    private let cluster: Cluster
    private let faults: FaultWatch
    private let raft: RaftReadings
    private let actions = ActionQueue()

    init(_ cluster: Cluster) {
        self.cluster = cluster
        faults = FaultWatch(cluster)
        raft = RaftReadings(cluster)
    }

    /// Serves until the process is stopped or its files are deleted.
    func run() async throws {
        Interruption.trap()
        Interruption.poll(for: .seconds(5)) { cluster.ui.isThisProcess }
        var logger = Logger(label: "ui")
        logger.logLevel = .warning
        let application = Application(
            router: router, server: .http1(configuration: .init(idleTimeout: .seconds(30))),
            configuration: .init(
                address: .hostname("127.0.0.1", port: cluster.ports.ui), serverName: "Warren",
                availableConnectionsDelegate: .maximum(UIServer.connectionLimit, logger: logger)),
            eventLoopGroupProvider: .shared(MultiThreadedEventLoopGroup(numberOfThreads: 1)), logger: logger)
        Task {
            while Interruption.take() == nil && cluster.ui.isThisProcess {
                faults.observe()
                await actions.reapChildren()
                try? await Task.sleep(for: .milliseconds(200))
            }
            // An action that is cut short could leave a node running without a record of its process.
            await actions.close()
            _exit(0)
        }
        try await application.run()
    }

    private var router: Router<BasicRequestContext> {
        let router = Router()
        router.add(middleware: UIGuard())
        router.get("/") { _, _ in try Console.page("local.html") }
        router.get("console/:file") { _, context in try Console.asset(context.parameters.require("file")) }
        router.get("state") { _, _ in Response.local(await state()) }
        router.post("action") { request, _ in
            let body = try await request.body.collect(upTo: UIServer.bodyLimit)
            let action = try UIAction(Array(body.readableBytesView), members: cluster.members)
            try await actions.run { try await UIControls(cluster: cluster, faults: faults).perform(action) }
            return Response(status: .noContent)
        }
        return router
    }

    private func state() async -> JSON {
        await raft.refresh()
        let (condition, log) = faults.observe()
        let (readings, failovers) = await raft.merged(for: condition)
        func byNode(_ value: (ClusterNode, ClusterNode.State) -> String) -> JSON {
            .object(condition.nodes.reduce(into: [:]) { $0[$1.node.name] = .string(value($1.node, $1.state)) })
        }
        let connections = condition.connections.map { link -> JSON in
            ["a": .string(link.a), "b": .string(link.b), "cut": .bool(link.isCut), "delay_ms": .count(link.delay)]
        }
        let totals = LocalLoad(cluster).totals ?? LoadTotals()
        LoadControlFiles(cluster).recordViewerRequest()
        func node(at port: Int?) -> JSON {
            let matchingNode = condition.nodes.first { cluster.ports[.amqp, $0.node.number] == port }
            return matchingNode.flatMap { cluster.load.isRunning ? .string($0.node.name) : nil } ?? .null
        }
        return [
            "microseconds": .count(WallClock().microseconds(at: .now())), "raft": readings,
            "processes": byNode { $1.rawValue }, "consoles": byNode { node, _ in node.httpURL },
            "connections": .array(connections), "load": load(totals), "faults": .array(log.entries.map(UIServer.json)),
            "clients": ["publisher": node(at: totals.publisherPort), "consumer": node(at: totals.consumerPort)],
            "failovers": .array(failovers), "build": totals.buildRemark.map { .string($0) } ?? .null,
        ]
    }

    private func load(_ totals: LoadTotals) -> JSON {
        let isRunning = cluster.load.isRunning && !LoadControlFiles(cluster).isPaused
        return [
            "running": .bool(isRunning), "confirmed": .count(totals.confirmed), "delivered": .count(totals.delivered),
            "pending": .count(totals.pending), "lost": .count(totals.lost), "redelivered": .count(totals.repeated),
            "longest_wait_microseconds": .count(totals.longestWait),
            "overdue": .count(totals.overdue),
            "newest_confirmed": .count(totals.newestConfirmed),
            "checked_through": .count(totals.checkedThrough),
        ]
    }

    private static func json(_ fault: FaultLog.Entry) -> JSON {
        var members: [String: JSON] = [
            "id": .count(fault.id), "microseconds": .count(fault.date), "text": .string(fault.text),
            "repair": .bool(fault.isRepair), "ongoing": .bool(fault.isOngoing),
        ]
        members["outage_microseconds"] = fault.outage.map { .count($0) }
        return .object(members)
    }
}
