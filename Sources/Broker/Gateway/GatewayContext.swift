package import Logging
package import Primitives
package import Topology

/// The lower half of a ``GatewayLoop``: its node, clock and counters, and its queue clients. It knows no connection,
/// channel or publisher, so code that holds only this cannot affect a client directly.
package class GatewayContext {
    package final unowned let node: any BrokerNode
    package final let configuration: BrokerConfiguration
    package final let logger: Logger
    /// The ID by which queues address this event loop.
    package final let id: GatewayID
    /// Shared by all event loops of the node.
    package final let connectionCount: ConnectionCount
    /// The time of the last timer tick; see `GatewayLoop.receive` for the interval.
    package final private(set) var now: Instant
    private var identifiers: IdentifierSource
    private var hasAskedForFlush = false

    var freshness = MetadataFreshness()
    /// `LoopLease` keeps this up to date.
    var leaseStatus = LeaseStatus()
    private var argumentsByQueue: [GroupID: TopologyArguments] = [:]
    /// When cached routes will be dropped, because answers of a login backend expire.
    private var routeRefreshes: Set<Instant> = []

    package final private(set) lazy var queues = QueueHandles(self)
    package final private(set) lazy var deleter = QueueDeleter(self)
    package final private(set) lazy var messaging = GatewayMessaging(self)
    package final internal(set) var largeBodies: LargeBodies
    package final var tracing = Tracing()
    package final var statistics = Statistics()
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package final var planted = BugSwitch()

    init(
        _ node: any BrokerNode, _ configuration: BrokerConfiguration, _ logger: Logger, loop: UInt16,
        _ connectionCount: ConnectionCount, seed: UInt64, now: Instant
    ) {
        self.node = node
        (self.configuration, self.logger, self.connectionCount, self.now) = (
            configuration, logger, connectionCount, now
        )
        id = GatewayID(node: node.nodeID, loop: loop)
        largeBodies = LargeBodies(configuration.resourceLimits, loops: configuration.eventLoops)
        identifiers = IdentifierSource(seed: seed)
    }

    /// Whether this is the main event loop, which monitors the node's resources.
    package final var isMainLoop: Bool { id.loop == 0 }
    package final var topologyGeneration: UInt64 { freshness.topologyGeneration }
    var clientMemory: ClientMemory { connectionCount.memory }
    package final var isShortOfMemory: Bool { clientMemory.hasMemoryAlarm }
    /// The counts that are checked against the limits of users and virtual hosts.
    var usage: UsageCount { connectionCount.usage }

    func advance(to now: Instant) { self.now = now }
    func flushBegan() { hasAskedForFlush = false }

    package final func requestFlush() {
        guard !hasAskedForFlush else { return }
        hasAskedForFlush = true
        node.setNeedsFlush()
    }

    // MARK: Metadata

    /// Cached for the message path, because the topology's own method matches the queue against every policy.
    package final func effectiveArguments(of queue: QueueRecord) -> TopologyArguments {
        if let cached = argumentsByQueue[queue.group] { return cached }
        let arguments = node.topology.effectiveArguments(of: queue)
        if node.topology.queue(group: queue.group) != nil { argumentsByQueue[queue.group] = arguments }
        return arguments
    }

    /// Whether a length limit on the queue or its message groups refuses messages instead of dropping older ones.
    func refusesWhenFull(_ queue: QueueRecord) -> Bool {
        let arguments = effectiveArguments(of: queue)
        if arguments[WorkQueueKey.groupMaxLength.rawValue] != nil { return true }
        return arguments["overflow"].map { $0 != .string("drop-head") } ?? false
    }

    func invalidateCaches(after changes: [TopologyChange]) {
        invalidateRoutes()
        if changes.contains(where: \.mayChangeEffectiveArguments) {
            for handle in queues.byGroup.values { handle.forgetTraits() }
            argumentsByQueue = [:]
        }
        for case .queueDeleted(let record) in changes { argumentsByQueue[record.group] = nil }
    }

    /// Makes all publishers route their next messages again.
    package final func invalidateRoutes() { freshness.topologyGeneration += 1 }

    /// Invalidates the cached routes soon after a login backend's answer expires, because they may depend on it.
    func refreshRoutes(at expiry: Instant) {
        // Rounding up lets any number of answers share a few timers.
        let step = Authorization.recheckInterval.nanoseconds
        let time = Instant(nanoseconds: (expiry.nanoseconds / step + 1) * step)
        guard routeRefreshes.insert(time).inserted else { return }
        node.schedule(after: max(max(time, now) - now, .milliseconds(100))) { [weak self] in
            guard let self else { return }
            routeRefreshes.remove(time)
            // Checks use `now`, which can lag behind a timer. An early refresh would cache the route indefinitely.
            if now >= time { invalidateRoutes() } else { refreshRoutes(at: expiry) }
        }
    }

    // MARK: Identifiers

    package final func nextNumber() -> UInt64 { identifiers.nextNumber() }

    /// Returns a number that is unique on this node in this incarnation; see `GatewayID.init(of:on:)`.
    func nextSerial() -> UInt64 { id.serial(nextNumber()) }

    func nextClientGeneration() -> UInt32 { identifiers.nextClientGeneration() }

    package final func randomNumber() -> UInt64 { identifiers.randomNumber() }

    /// Generates a name in RabbitMQ's format: the prefix and 22 random base64url characters.
    package final func uniqueName(_ prefix: String) -> String { prefix + identifiers.randomName() }
}
