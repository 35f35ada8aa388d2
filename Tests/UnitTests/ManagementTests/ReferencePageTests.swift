import Foundation
import Gateway
import LogStore
import Logging
import Management
import ManagementFormat
import NIOCore
import NIOPosix
import NodeRuntime
import PeerLink
import Primitives
import QueueHost
import Replication
import Testing
import Topology

/// The manual's tables list the same routes and queue arguments as the code.
@Suite struct ReferencePageTests {
    /// The routes that are not part of the HTTP API.
    private static let otherRoutes: Set = [
        "GET /", "GET /console/{file}", "GET /js/oidc-oauth/login-callback.html", "GET /metrics",
        "GET /metrics/detailed", "GET /metrics/per-object",
    ]
    /// The arguments that the gateway checks individually.
    private static let argumentsWithoutRule: Set = [
        "x-dead-letter-exchange", "x-deliver-ahead", "x-member-placement-tag",
    ]

    @Test func everyRouteIsListed() async throws {
        var documentedNames = Self.otherRoutes
        for cells in rows(of: try page("reference/http-api")) where cells.count > 1 {
            let methods = cells[1].components(separatedBy: ", ")
            guard ["GET", "PUT", "POST", "DELETE"].contains(methods[0]) else { continue }
            for path in codeSpans(in: cells[0]) {
                let pattern = path.replacing(#/:(\w+)/#) { "{\($0.1)}" }
                documentedNames.formUnion(methods.map { "\($0) /api/\(pattern)" })
            }
        }
        let servedRoutes = Set(try await routes())
        #expect(servedRoutes.count > 100)
        compare(documentedNames, with: servedRoutes)
    }

    @Test func everyQueueArgumentIsListed() throws {
        // The later tables of the stream guide have the arguments of consumers.
        let queueGuides = try page("queues") + page("work-queues")
        let text = try queueGuides + page("streams").components(separatedBy: "## Consuming")[0]
        let documentedNames = rows(of: text).compactMap(\.first).filter { $0.hasPrefix("`x-") }.flatMap(codeSpans)
        let policyKeys = WorkQueueKey.allCases.map(\.rawValue) + DeduplicationKey.allCases.map(\.rawValue)
        let implementedNames = Self.argumentsWithoutRule.union(ArgumentRule.all.keys).union(
            ArgumentRule.streamOnly.keys)
        compare(Set(documentedNames), with: implementedNames.union(policyKeys.map { "x-\($0)" }))
    }

    private func compare(_ documentedNames: Set<String>, with implementedNames: Set<String>) {
        for name in implementedNames.subtracting(documentedNames).sorted() {
            Issue.record("\(name) is missing in the manual")
        }
        for name in documentedNames.subtracting(implementedNames).sorted() {
            Issue.record("\(name) is listed, but does not exist")
        }
    }

    private func page(_ name: String) throws -> String {
        let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
        return try String(contentsOf: root.appendingPathComponent("docs/\(name).md"), encoding: .utf8)
    }

    /// The cells of each table row.
    private func rows(of page: String) -> [[String]] {
        page.components(separatedBy: "\n").filter { $0.hasPrefix("|") }.map { line in
            line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
        }
    }

    private func codeSpans(in cell: String) -> [String] { cell.matches(of: #/`(.*?)`/#).map { String($0.1) } }

    /// The routes of a real server. Its node is never started, so it opens no socket.
    private func routes() async throws -> [String] {
        let directory = FileManager.default.temporaryDirectory.appending(path: "routes-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var configuration = NodeConfiguration(
            node: NodeID(1), directory: directory, listen: PeerAddress(host: "127.0.0.1", port: 0), peers: [],
            secrets: [])
        configuration.log = LogConfiguration(segmentSize: 64 << 10, firstSegmentSize: 64 << 10)
        let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let openedDirectory = try OpenedDirectory(configuration: configuration, logger: logger)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let (view, closeStore) = try await loop.submit {
            let node = ReplicationNode(
                directory: openedDirectory, services: [QueueService.self], eventLoop: loop, logger: logger)
            return (Self.view(of: node, logger: logger), node.logCloser)
        }.get()
        let server = ManagementServer(
            view: view, listeners: [], certificates: [],
            logins: ManagementLogins(acceptsBasic: true, hidesPasswordForm: false, providers: []),
            targetClusterSize: 1, hasPerObjectMetrics: false, logger: logger, onListening: {})
        try await NIOThreadPool.singleton.runIfActive(closeStore)
        try await group.shutdownGracefully()
        return server.routes
    }

    private static func view(of node: ReplicationNode, logger: Logger) -> NodeView {
        let record = NodeRecord(
            id: NodeID(1), name: "node", directoryID: node.shard.directoryID, peerAddress: "", clientAddress: "",
            managementAddress: "")
        let broker = NodeBroker(
            replication: node, configuration: BrokerConfiguration(), record: record,
            defaults: TopologyBootstrap(user: UserRecord(name: "guest", passwordHash: nil)), loops: node.eventLoop,
            logger: logger, onFailure: { _ in }, onRestart: { _ in })
        let faults = ConfigurationFaults(listeners: [], closed: [], ignored: [])
        return NodeView(broker, eventLoop: node.eventLoop, historyMemory: 0, faults: faults, settings: .null)
    }
}
