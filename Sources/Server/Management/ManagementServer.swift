import Gateway
import Hummingbird
package import Logging
import NIOPosix
package import NodeRuntime
import Topology

/// The node's HTTP and HTTPS ports: RabbitMQ's management API and health checks.
package struct ManagementServer: Sendable {
    /// A listener failed, for example because its address is in use.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    /// The routes, such as `GET /api/nodes/{name}`, without the generated answers to other methods.
    package let routes: [String]
    private let view: NodeView
    private let patterns: PatternWatch
    private let applications: [(listener: ManagementListener, isRequired: Bool, application: any ApplicationProtocol)]
    private let logger: Logger
    private let onListening: @Sendable () -> Void

    /// - Parameters:
    ///   - metricsListeners: serve only the metrics, without a login.
    ///   - certificates: all of the node's certificates, for the expiry check.
    ///   - trustedOrigins: the other origins whose pages may make changes.
    ///   - connectionLimit: divided among the listeners. Further clients wait until a connection closes.
    ///   - targetClusterSize: the number of nodes that the cluster size check expects.
    ///   - onListening: called once for each listener, also for a metrics listener that cannot be opened.
    package init(
        view: NodeView, listeners: [ManagementListener], metricsListeners: [ManagementListener] = [],
        certificates: [TLSCertificates], trustedOrigins: [String] = [],
        logins: ManagementLogins, connectionLimit: Int = .max, targetClusterSize: Int, hasPerObjectMetrics: Bool,
        logger: Logger, onListening: @escaping @Sendable () -> Void
    ) {
        (self.view, self.logger, self.onListening) = (view, logger, onListening)
        patterns = PatternWatch(view: view, logger: logger)
        let router = Router(context: ManagementContext.self, options: .autoGenerateHeadEndpoints)
        router.add(middleware: BrowserProtection())
        router.add(middleware: Refusals())
        Console().addRoutes(to: router)
        let origins = TrustedOrigins(trustedOrigins)
        let login = RequestAuthentication(view: view, origins: origins, logins: logins)
        let metrics = Metrics(view: view, isPerObject: hasPerObjectMetrics)
        metrics.addRoutes(to: router, behind: MetricsAccess(listeners: listeners, login: login))
        let api = router.group("api")
        let checks = HealthChecks(view: view, managementListeners: listeners, certificates: certificates)
        checks.addOpenRoutes(to: api)
        StopObstacles(view: view).addOpenRoutes(to: api)
        ClusterSizeCheck(view: view, target: targetClusterSize).addRoutes(to: api)
        LoginRoutes(logins: logins, origins: origins).addRoutes(to: router)
        let restricted = api.add(middleware: login)
        restricted.add(middleware: CurrentMetadata(view: view))
        restricted.add(middleware: ScanAdmission(view: view))
        restricted.add(middleware: BodyAdmission(view: view))
        checks.addRoutes(to: restricted)
        Overview(view: view, managementListeners: listeners).addRoutes(to: restricted)
        Nodes(view: view).addRoutes(to: restricted)
        Recovery(view: view).addRoutes(to: restricted)
        Events(view: view).addRoutes(to: restricted)
        Leaders(view: view).addRoutes(to: restricted)
        ClusterHealth(view: view).addRoutes(to: restricted)
        ReplicaMoves(view: view).addRoutes(to: restricted)
        StopObstacles(view: view).addRoutes(to: restricted)
        Marks(view: view).addRoutes(to: restricted)
        Failovers(view: view).addRoutes(to: restricted)
        RaftRoutes(view: view).addRoutes(to: restricted)
        Latencies(view: view).addRoutes(to: restricted)
        Traces(view: view).addRoutes(to: restricted)
        CompatibilityRoutes(view: view, isOAuthEnabled: !logins.providers.isEmpty).addRoutes(to: restricted)
        VirtualHosts(view: view, sessionMinutes: logins.sessionMinutes).addRoutes(to: restricted)
        Users(view: view, passwordRule: logins.passwordRule).addRoutes(to: restricted)
        LoginTests(view: view).addRoutes(to: restricted)
        AuthAttempts(view: view).addRoutes(to: restricted)
        AccessRights(view: view).addRoutes(to: restricted)
        Policies(view: view, kind: .user).addRoutes(to: restricted)
        Policies(view: view, kind: .operator).addRoutes(to: restricted)
        Parameters(view: view).addRoutes(to: restricted)
        ShovelRoutes(view: view).addRoutes(to: restricted)
        FederationRoutes(view: view).addRoutes(to: restricted)
        Limits(view: view).addRoutes(to: restricted)
        Exchanges(view: view).addRoutes(to: restricted)
        Bindings(view: view).addRoutes(to: restricted)
        Maintenance(view: view).addRoutes(to: restricted)
        Membership(view: view).addRoutes(to: restricted)
        Backups(view: view).addRoutes(to: restricted)
        StreamBackupRoutes(view: view).addRoutes(to: restricted)
        LinkBackupRoutes(view: view).addRoutes(to: restricted)
        MQTTBackupRoutes(view: view).addRoutes(to: restricted)
        FeatureFlags(view: view).addRoutes(to: restricted)
        Queues(view: view).addRoutes(to: restricted)
        QueueDiagnoses(view: view).addRoutes(to: restricted)
        MessageRoutes(view: view).addRoutes(to: restricted)
        MessageMoves(view: view).addRoutes(to: restricted)
        BrowseRoutes(view: view).addRoutes(to: restricted)
        MessageEdits(view: view).addRoutes(to: restricted)
        MessageImports(view: view).addRoutes(to: restricted)
        QueuePauses(view: view).addRoutes(to: restricted)
        Replays(view: view).addRoutes(to: restricted)
        Streams(view: view).addRoutes(to: restricted)
        StreamClients(view: view).addRoutes(to: restricted)
        SuperStreams(view: view).addRoutes(to: restricted)
        MQTTRoutes(view: view).addRoutes(to: restricted)
        ExchangeChanges(view: view).addRoutes(to: restricted)
        BindingChanges(view: view).addRoutes(to: restricted)
        Clients(view: view).addRoutes(to: restricted)
        Protocols(view: view).addRoutes(to: restricted)
        Definitions(view: view, passwordRule: logins.passwordRule).addRoutes(to: restricted)
        routes = router.routes.map(\.description)
        AllowedMethods.addRoutes(to: router)
        let metricsRouter = Router(context: ManagementContext.self, options: .autoGenerateHeadEndpoints)
        metricsRouter.add(middleware: BrowserProtection())
        metricsRouter.add(middleware: Refusals())
        metrics.addRoutes(to: metricsRouter, behind: nil)
        let limit = max(connectionLimit / max(listeners.count + metricsListeners.count, 1), 1)
        func application(
            _ listener: ManagementListener, _ responder: some HTTPResponder<ManagementContext>
        ) -> any ApplicationProtocol {
            Application(
                responder: responder, server: listener.server,
                configuration: .init(
                    address: .hostname(listener.address.host, port: listener.address.port), serverName: "Warren",
                    availableConnectionsDelegate: .maximum(limit, logger: logger)),
                onServerRunning: { _ in onListening() },
                eventLoopGroupProvider: .shared(MultiThreadedEventLoopGroup.singleton), logger: logger)
        }
        let responder = PathRewriter(next: router.buildResponder())
        applications =
            listeners.map { ($0, true, application($0, responder)) }
            + metricsListeners.map { ($0, false, application($0, metricsRouter.buildResponder())) }
    }

    /// Serves until the task is cancelled or the process shuts down gracefully.
    ///
    /// - Throws: `Failure` for the first address that cannot be served; the others end with it.
    package func run() async throws {
        try await view.answerPeers()
        let history = Task { [view] in try await view.metricsHistory.run(view) }
        let failovers = Task { [view] in try await view.metricsHistory.trackFailovers(view) }
        let watch = Task { [patterns] in try await patterns.run() }
        defer {
            history.cancel()
            failovers.cancel()
            watch.cancel()
        }
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            for (listener, isRequired, application) in applications {
                tasks.addTask {
                    do {
                        try await application.run()
                    } catch  where !isRequired {
                        guard !Task.isCancelled else { return }
                        let reason = "the metrics listener on \(listener.address) could not be opened: \(error)"
                        logger.error("\(reason)")
                        try await view.read { $0.bindFailures.append(reason) }
                        onListening()
                    } catch {
                        throw Failure(
                            description: "cannot serve \(listener.protocolName.uppercased()) on \(listener.address): "
                                + "\(error)")
                    }
                }
            }
            try await tasks.waitForAll()
        }
    }
}
