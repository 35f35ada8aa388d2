import AMQP10Server
import AMQPServer
import Authentication
import CPlatform
import Discovery
import Foundation
import Gateway
import GatewayHost
import Links
import LogStore
import Logging
import MQTTHost
import MQTTServer
import Management
import NIOCore
import NIOPosix
import NodeRuntime
import PeerLink
import Primitives
import QueueHost
import Replication
import ServiceLifecycle
import Settings
import Topology
import UnixSignals

/// Wires the modules into a node, and runs it from startup to shutdown.
struct Server: Service {
    let configuration: ServerConfiguration
    let logger: Logger
    private let managementConnectionLimit: Int

    init(_ configuration: ServerConfiguration, logger: Logger) {
        var configuration = configuration
        let memory = SystemMemory.available(readText) ?? Server.assumedMemory
        let processors = ControlGroup.processors(online: System.coreCount, readText)
        configuration.resolveThreads(processors: processors, memory: memory)
        configuration.resolveLimits(memory: memory)
        configuration.broker.build = .current
        configuration.broker.serverName += "/\(Release.version)"
        managementConnectionLimit = configuration.fitToOpenFileLimit(logger: logger)
        self.configuration = configuration
        self.logger = logger
    }

    /// The bytes of memory to assume if the system does not report them.
    private static let assumedMemory: UInt64 = 1 << 30

    func run() async throws {
        warren_keep_free_memory(1)
        if let file = configuration.storage.syncDelayFile { SyncDelay.follow(file) }
        var configuration = try self.configuration.withLoginBackends(logger: logger)
        let discovery = try PeerDiscovery.start(configuration, logger: logger)
        if let discovery {
            let record = try await discovery.findCluster { Task.isCancelled || Task.isShuttingDownGracefully }
            guard let record else { return logger.info("stopped") }
            configuration.adopt(record)
        }
        try await run(configuration, discovery: discovery)
    }

    private func run(_ configuration: ServerConfiguration, discovery: PeerDiscovery?) async throws {
        var managementLogins = try configuration.managementLogins()
        let localNode = try configuration.ownNode()
        let certificates = try ServerCertificates(configuration)
        let definitions = try configuration.bootDefinitions()
        var nodeConfiguration = try nodeConfiguration(localNode, among: configuration.nodes)
        nodeConfiguration.encryption =
            certificates.peers?.peerEncryption
            ?? .generated(exempting: configuration.peers.allowsUnencrypted ? .loopbackAndOlderReleases : .loopback)
        let openedDirectory = try OpenedDirectory(configuration: nodeConfiguration, logger: logger)
        let limits = configuration.broker.resourceLimits
        logger.info(
            "memory and disk alarm thresholds",
            metadata: ["memory": "\(limits.memory)", "disk_free": "\(limits.diskFree)"])
        logger.info(
            "threads and failure detection",
            metadata: [
                "shards": "\(configuration.shard.shards)", "event_loops": "\(configuration.broker.eventLoops)",
                "failure_timeout_ms": "\(configuration.failureTimeout.nanoseconds / 1_000_000)",
            ])
        let workers = ShardLayout(shards: configuration.shard.shards).workers
        let group = MultiThreadedEventLoopGroup(numberOfThreads: configuration.broker.eventLoops)
        let workerGroup = workers == 0 ? nil : MultiThreadedEventLoopGroup(numberOfThreads: workers)
        let workerLoops = workerGroup.map { Array($0.makeIterator()) } ?? []
        for (index, worker) in workerLoops.enumerated() {
            worker.execute { warren_set_thread_name("shard \(index + 1)") }
        }
        let loop = group.next()
        let (exitReasons, exitSink) = AsyncStream.makeStream(of: NodeExitReason.self)
        // The stream gets one element when all client listeners are open, and one for each management listener.
        let (listenerEvents, listenerEventSink) = AsyncStream.makeStream(of: Void.self)
        let node = try await loop.submit {
            NIOLoopBound(
                try RunningNode(
                    configuration: configuration, localNode: localNode, openedDirectory: openedDirectory,
                    certificates: certificates,
                    definitions: definitions, loops: group, main: loop, workerLoops: workerLoops, logger: logger,
                    onListening: { listenerEventSink.yield() }, onExit: { exitSink.yield($0) }
                ), eventLoop: loop)
        }.get()
        managementLogins.toolToken = ToolToken.issue(for: configuration)
        let view = try await loop.submit { [options = configuration.managementOptions] in
            NodeView(
                node.value.broker, eventLoop: loop, historyMemory: options.historyMemory, faults: configuration.faults,
                settings: options.settings.json)
        }.get()
        let managementListeners = certificates.managementListeners(configuration)
        let metricsListeners = certificates.metricsListeners(configuration)
        let management = ManagementServer(
            view: view, listeners: managementListeners, metricsListeners: metricsListeners,
            certificates: certificates.all, trustedOrigins: configuration.managementOptions.trustedOrigins,
            logins: managementLogins, connectionLimit: managementConnectionLimit,
            targetClusterSize: configuration.managementOptions.targetClusterSize,
            hasPerObjectMetrics: configuration.managementOptions.hasPerObjectMetrics, logger: logger,
            onListening: { listenerEventSink.yield() })
        // SIGHUP is trapped before the node can restart itself: a restart ignores the signal, and a handler that was
        // installed later would undo that.
        let hangups = await UnixSignalsSequence(trapping: .sighup)
        let restarts = await UnixSignalsSequence(trapping: .sigusr2)
        let resources = ResourceWatch(
            directory: configuration.dataDirectory, memoryLimit: limits.memory,
            loops: Array(group.makeIterator()) + workerLoops
        ) { reading in loop.execute { node.value.broker.loop?.alarms.observe(reading) } }
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask {
                do {
                    try await management.run()
                } catch {
                    guard !Task.isCancelled && !Task.isShuttingDownGracefully else { return }
                    exitSink.yield(.failure("\(error)"))
                }
            }
            tasks.addTask {
                for await reason in exitReasons { reason.perform(logger) }
            }
            tasks.addTask {
                for await _ in restarts { exitSink.yield(.restart("it received SIGUSR2")) }
            }
            tasks.addTask { [count = managementListeners.count + metricsListeners.count] in
                // Testcontainers waits for RabbitMQ's text.
                for await _ in listenerEvents.dropFirst(count).prefix(1) { logger.info("Server startup complete") }
                listenerEventSink.finish()
            }
            if let definitions {
                tasks.addTask {
                    await load(
                        definitions, view, nodes: configuration.nodes.count, onFailure: { exitSink.yield(.failure($0)) }
                    )
                }
            }
            tasks.addTask { await certificates.watch(hangups, on: loop, logger: logger) }
            tasks.addTask { await discovery?.trackMembers(of: node, view: view, configuration: configuration) }
            try await gracefulShutdown()
            logger.info("stopping")
            try await resources.stop()
            try await stop(node, on: loop)
            exitSink.finish()
            tasks.cancelAll()
        }
        try await workerGroup?.shutdownGracefully()
        try await group.shutdownGracefully()
        logger.info("stopped")
    }

    /// Imports the definitions of `load_definitions` if this node has to, and then admits clients.
    private func load(
        _ definitions: BootDefinitions, _ view: NodeView, nodes: Int, onFailure: @Sendable (String) -> Void
    ) async {
        do {
            try await definitions.load(
                into: view, nodes: nodes, skipsKnown: configuration.definitions.skipsKnown,
                skipsUnsupported: configuration.definitions.skipsUnsupported,
                logger: logger)
        } catch {
            guard !Task.isCancelled && !Task.isShuttingDownGracefully else { return }
            onFailure("\(error)")
        }
    }

    private func stop(_ node: NIOLoopBound<RunningNode>, on loop: any EventLoop) async throws {
        try await loop.submit { node.value.broker.isStopping = true }.get()
        // Shovels and federation links stop first, because they need the broker to settle their messages in flight.
        try await loop.flatSubmit { node.value.stopLinks(on: loop) }.get()
        try await loop.flatSubmit { node.value.replication.handOver() }.get()
        try await loop.flatSubmit { node.value.broker.stop() }.get()
        try await loop.flatSubmit { node.value.broker.closeStreamFiles() }.get()
        let close = try await loop.submit { node.value.replication.logCloser }.get()
        try await loop.flatSubmit { node.value.replication.stop() }.get()
        try await NIOThreadPool.singleton.runIfActive { close() }
    }

    private func nodeConfiguration(_ localNode: ConfiguredNode, among nodes: [ConfiguredNode]) throws
        -> NodeConfiguration
    {
        let endpoints = nodes.filter { $0.id != localNode.id }.map {
            PeerEndpoint(node: $0.id, address: $0.peerAddress)
        }
        let listen = configuration.peers.interface.map { PeerAddress(host: $0, port: localNode.peerAddress.port) }
        var result = NodeConfiguration(
            node: localNode.id, directory: configuration.dataDirectory,
            listen: configuration.discovery?.listenAddress(for: localNode) ?? listen ?? localNode.peerAddress,
            peers: endpoints,
            secrets: try configuration.peerSecrets())
        result.ownsProcess = true
        result.bindPort = configuration.peers.bindPort
        result.mayHaveUnlistedPeers = endpoints.isEmpty && configuration.hasPeerSecret
        result.shard = configuration.shard
        result.shard.fit(failureTimeout: configuration.failureTimeout)
        result.log = configuration.storage.log
        result.scrub = configuration.storage.scrub
        result.liveness = LivenessConfiguration(timeout: configuration.failureTimeout)
        return result
    }
}

final class RunningNode {
    let replication: ReplicationNode
    let broker: NodeBroker

    /// The initializer must run on the main event loop.
    init(
        configuration: ServerConfiguration, localNode: ConfiguredNode, openedDirectory: OpenedDirectory,
        certificates: ServerCertificates,
        definitions: BootDefinitions?, loops: any EventLoopGroup, main: any EventLoop, workerLoops: [any EventLoop],
        logger: Logger,
        onListening: @escaping @Sendable () -> Void, onExit: @escaping @Sendable (NodeExitReason) -> Void
    ) throws {
        let otherLoops = loops.makeIterator().filter { $0 !== main }
        replication = ReplicationNode(
            directory: openedDirectory, services: [QueueService.self, MQTTStoreService.self], eventLoop: main,
            otherLoops: otherLoops,
            workerLoops: workerLoops, logger: logger)
        try configuration.checkMembership(initialMembers: replication.shard.initialMembers.count)
        let record = configuration.record(of: localNode, directoryID: replication.shard.directoryID)
        let first = configuration.firstUser
        let hash = PasswordHash(password: first.password, salt: .random(in: .min ... .max))
        let user = UserRecord(name: first.name, passwordHash: first.isLocked ? nil : hash, tags: first.tags.sorted())
        let isDefaultUser = definitions?.initialUser == nil
        var defaults =
            definitions?.initialUser
            ?? TopologyBootstrap(
                vhost: first.virtualHost, user: user, configure: first.configure, write: first.write, read: first.read)
        if let limit = first.guestLimit, defaults.user.name == "guest",
            limit == .hiddenDefaults || isDefaultUser
        {
            defaults.user.tags.append(LoginOptions.loopbackTag)
        }
        var brokerConfiguration = configuration.broker
        brokerConfiguration.failureTimeout = configuration.failureTimeout
        // Even without an MQTT listener, this node's publishers must reach the MQTT clients of other nodes.
        if configuration.admitsGuestFromSubnet { brokerConfiguration.logins.isNeighbour = AttachedSubnets.contain }
        brokerConfiguration.mqtt.hasListener = configuration.clientListeners.contains { $0.clientProtocol == .mqtt }
        broker = NodeBroker(
            replication: replication, configuration: brokerConfiguration, bridge: MQTTRouter.self, record: record,
            defaults: defaults, loops: loops, logger: logger,
            onFailure: { onExit(.failure($0)) }, onRestart: { onExit(.restart($0)) })
        broker.awaitsDefinitions = definitions != nil
        let listeners = certificates.clientListeners(configuration)
        broker.onReady = { [unowned broker] in
            if let limit = first.guestLimit,
                broker.topology.user("guest")?.tags.contains(LoginOptions.loopbackTag) == true
            {
                logger.warning("guest may only connect via loopback, because \(limit.rawValue); see default_user")
            }
            // A node becomes ready again when it is revived, or reopens its listeners after a partition.
            if let loop = broker.loop, loop.linkSupervisor == nil {
                let dialer = NIOLinkDialer(eventLoop: main, authorities: configuration.linkAuthorities)
                LinkSupervisor(
                    on: loop, dialer: dialer,
                    adapters: LocalAdapters(amqp091: ClientConnection.self, amqp10: AMQP10Connection.self))
                let shovels = configuration.staticShovels
                StaticShovelInstaller(shovels.definitions, keepsRemoved: shovels.keepsRemoved, on: loop)
            }
            let listenResults = listeners.map { listener, isRequired in
                broker.listen(listener).map {
                    // Testcontainers for Go waits for RabbitMQ's text.
                    if isRequired && listener.certificates != nil {
                        logger.info("started TLS (SSL) listener on \(listener.address)")
                    }
                }.flatMapErrorThrowing { error in
                    let name = isRequired ? "AMQP" : listener.kind.displayName
                    let problem = "cannot listen for \(name) clients on \(listener.address): \(error)"
                    guard isRequired else { return logger.error("\(problem)") }
                    onExit(.failure(problem))
                    throw error
                }
            }
            EventLoopFuture.andAllSucceed(listenResults, on: main).whenSuccess { onListening() }
        }
        try replication.start()
        // Resources are measured now, so that the alarms already apply to the first client.
        broker.loop?.alarms.observe(ResourceReading(measuring: configuration.dataDirectory))
    }

    func stopLinks(on loop: any EventLoop) -> EventLoopFuture<Void> {
        guard let supervisor = broker.loop?.linkSupervisor else { return loop.makeSucceededVoidFuture() }
        let stopped = loop.makePromise(of: Void.self)
        supervisor.stop { stopped.succeed() }
        return stopped.futureResult
    }
}

extension ConfiguredNode {
    /// The address at which other machines reach a listener. A wildcard host is replaced by the node's peer host.
    fileprivate func advertised(_ listener: ListenAddress?) -> String {
        guard var listener else { return "" }
        if ["0.0.0.0", "::"].contains(listener.host) { listener.host = address.host }
        return "\(listener)"
    }
}

extension ServerConfiguration {
    func record(of localNode: ConfiguredNode, directoryID: DirectoryID) -> NodeRecord {
        NodeRecord(
            id: localNode.id, name: "\(localNode.name)@\(localNode.address.host)", directoryID: directoryID,
            peerAddress: "\(localNode.address)",
            clientAddress: localNode.advertised(clientListeners.first(where: \.isRequired)?.address),
            managementAddress: localNode.advertised(advertisedManagement))
    }

    func managementLogins() throws(ConfigurationError) -> ManagementLogins {
        let console = managementOptions.consoleLogin
        var logins = ManagementLogins(
            acceptsBasic: managementOptions.acceptsBasic, hidesPasswordForm: console.hidesPasswordForm,
            providers: try ConsoleLogin.all(console, backend: loginBackends.options(OAuth2Options.self)))
        logins.sessionMinutes = managementOptions.sessionMinutes
        logins.passwordRule = managementOptions.passwordRule
        return logins
    }

    /// Returns the configuration with its login backends, which read the files that their settings name.
    func withLoginBackends(logger: Logger) throws(ConfigurationError) -> ServerConfiguration {
        var configuration = self
        do { try loginBackends.install(in: &configuration.broker.logins, logger: logger) } catch {
            throw errorWithOrigin(error.description)
        }
        return configuration
    }
}
