package import Logging
package import Primitives
import QueueClient
package import QuorumQueue
package import Replication
import Topology

/// The AMQP front door of one event loop: its clients' connections and the queue clients that serve them.
///
/// Everything happens on the event loop. The node pushes what it learns (`take`); the broker
/// answers through `BrokerNode`. Output is gathered and leaves in `flush`, once per tick of the loop.
package final class BrokerLoop {
    unowned let node: any BrokerNode
    let configuration: BrokerConfiguration
    let logger: Logger
    /// This loop as the queues know it.
    package let gateway: GatewayID

    /// The time of the last tick; a few milliseconds old at most.
    private(set) var now: Instant
    /// The same for deliveries, which are many, in units of `deliveryTimeUnit`. It wraps around after years.
    var deliveryTime: UInt32 { UInt32(truncatingIfNeeded: now.nanoseconds / (BrokerLoop.deliveryTimeUnit * 1_000_000)) }
    /// Milliseconds.
    static let deliveryTimeUnit: UInt64 = 100
    private var lastSweep = Instant.zero
    private var random: SeededRandom
    private var lastNumber: UInt64 = 0
    /// Grows whenever the topology has changed: cached routes hold for one value.
    var topologyGeneration: UInt64 = 1
    /// All nodes take messages whose key and properties are any bytes; see `ClientChannel.checkText`.
    var takesAnyBytes = false
    /// How far the copy of the topology is known to be current.
    var certainty = MetadataCertainty()

    /// Why publishers have to wait.
    private(set) var alarm: String?
    /// This node's memory and disk.
    var monitor: ResourceMonitor
    /// What the nodes that can be reached have told of theirs.
    var peerResources: [NodeID: NodeResources] = [:]
    /// What large messages may take.
    var largeBodies: LargeBodies
    /// When the other nodes were last told of this one's.
    var lastReport = Instant.zero

    /// Of all event loops of the node.
    let connectionCount: ConnectionCount
    /// What the limits of users and virtual hosts are held against.
    var usage: UsageCount { connectionCount.usage }
    /// What has a limit, as of an access generation of the topology.
    var limitedUsages: [Usage] = []
    var limitsGeneration: UInt64?
    /// What the other nodes were told, and when.
    var toldUsage: [Usage: Int] = [:]
    var lastUsageReport = Instant.zero
    /// By id.
    var connections: [UInt64: ClientConnection] = [:]
    /// By serial number.
    var channels: [UInt64: ClientChannel] = [:]
    /// The queues in use.
    var queues: [GroupID: QueueHandle] = [:]
    private(set) lazy var deadLetters = DeadLetterPublisher(self)
    private(set) lazy var notices = NoticePublisher(self)
    var tracing = Tracing()
    /// What was lately seen here of traced messages.
    package internal(set) var traces = TraceJournal()
    /// Only in tests of the checkers.
    let sabotage: Sabotage?
    /// Only in simulations.
    package var bug: BrokerBug?
    private var nextClientGeneration: UInt32 = 0
    /// Messages to other brokers, to leave with the next flush.
    var outboxes: [GatewayID: GatewayOutbox] = [:]
    /// Who waits to hear whether a requester is there, by request.
    var requesterQueries: [UInt64: RequesterQuery] = [:]
    /// What other nodes were asked, by number.
    var questions: [UInt64: OpenQuestion] = [:]
    /// Answers what another node asks; the answer may be given later, on the event loop.
    package var onQuestion: ((Bytes, _ answer: @escaping (Bytes) -> Void) -> Void)?
    /// Changes of the topology that must happen and could not be proposed yet.
    var cleanups: [TopologyCommand] = []

    private var dirtyConnections: [ClientConnection] = []
    private var dirtyQueues: [QueueHandle] = []
    /// Queues whose commands wait until the link to the leader has drained.
    private var heldUp: [QueueHandle] = []
    /// Connections that sent direct replies elsewhere and are not read until a link has drained.
    private var waitingForLink: [ClientConnection] = []
    /// Queues whose commands wait for others.
    var deferring = PerDeferral<[QueueHandle]>([])
    private var hasAskedForFlush = false
    private var spareEvents: [QueueClientEvent] = []
    private var spareMessages: [(NodeID, ClientMessage)] = []
    var listeners: [Listener] = []
    /// The node stops: no client is taken any more.
    var isShuttingDown = false
    /// What came and went.
    package internal(set) var churn = Churn()
    /// Taken every few seconds.
    var samples = (older: TrafficSample(), newer: TrafficSample())
    /// Of channels that have ended.
    var endedTraffic = MessageTraffic()
    /// Bytes of the bodies that clients published, as RabbitMQ groups them.
    package internal(set) var messageSizes = BucketHistogram(
        bounds: [100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000])
    /// From the arrival of a publish to its confirm, of one publish of each channel at a time.
    package internal(set) var confirmTimes = BucketHistogram.times

    /// - Parameters:
    ///   - node: must outlive the broker.
    ///   - shard: the loop's number within the node.
    ///   - connectionCount: shared by all loops of the node.
    ///   - seed: entropy for generated names.
    ///   - now: the present; clients may come before the first tick.
    package init(
        node: any BrokerNode, configuration: BrokerConfiguration, logger: Logger, shard: UInt16 = 0,
        connectionCount: ConnectionCount = ConnectionCount(), seed: UInt64, now: Instant
    ) {
        self.node = node
        self.configuration = configuration
        self.logger = logger
        gateway = GatewayID(node: node.nodeID, shard: shard)
        monitor = ResourceMonitor(configuration.resourceLimits)
        largeBodies = LargeBodies(memory: configuration.resourceLimits.memory, loops: configuration.eventLoops)
        self.connectionCount = connectionCount
        sabotage = configuration.sabotage.map { Sabotage($0) }
        random = SeededRandom(seed: seed)
        self.now = now
    }

    // MARK: What the node pushes

    /// Takes what the node has learned. Ticks have to come every 10 to 100 ms.
    package func take(_ news: NodeNews) {
        switch news {
        case .tick(let now): tick(now: now)
        case .leaderChanged(let group, let leader, let term): leaderChanged(group, node: leader, term: term)
        case .leaderMessage(let message, let group, let sender, _): received(message, group: group, from: sender)
        case .topologyApplied(let applied):
            for one in applied where !one.changes.isEmpty { topologyChanged(one.changes) }
        case .gatewayMessage(let payload, let sender, _): takeGateway(payload, from: sender)
        case .deadLettersWait(let group): deadLetters.serve(group)
        case .nodeUp(let node): nodeUp(node)
        case .nodeDown(let node), .linkReset(let node): linkReset(node)
        case .linkDrained: linkDrained()
        case .logSpaceChanged(let space): observe(logSpace: space)
        case .topologyStepped, .topologyExpired, .metadataAnswer: break
        }
    }

    private func leaderChanged(_ group: GroupID, node: NodeID?, term: Term) {
        guard let handle = queues[group] else { return }
        handle.client.leaderChanged(to: node, term: term)
        if term == .zero { turn(handle, to: node) }
        handle.markDirty()
    }

    private func received(_ message: LeaderMessage, group: GroupID, from node: NodeID) {
        guard let handle = queues[group] else { return }
        var events: [QueueClientEvent] = []
        swap(&events, &spareEvents)
        handle.client.receive(message, from: node, into: &events)
        for event in events { handle.handle(event) }
        events.removeAll(keepingCapacity: true)
        swap(&events, &spareEvents)
        handle.settle()
        handle.markDirty()
    }

    /// Raises or lowers the alarm that keeps publishers away: a connection that publishes under the alarm is not read
    /// any further and told why, if it wants to know.
    ///
    /// - Parameter reason: nil when publishing may go on.
    func setAlarm(_ reason: String?) {
        guard alarm != reason else { return }
        alarm = reason
        guard reason == nil else { return }
        for connection in connections.values.sorted(by: { $0.id < $1.id }) { connection.alarmCleared() }
    }

    private func nodeUp(_ node: NodeID) {
        for handle in handles {
            handle.client.nodeUp(node)
            askAnother(handle)
            handle.markDirty()
        }
        if isHome && node != self.node.nodeID { reportResources(to: node) }
    }

    /// In order, so that the same things happen in the same way again.
    private var handles: [QueueHandle] { queues.values.sorted { $0.group < $1.group } }

    private func linkReset(_ node: NodeID) {
        for handle in handles {
            handle.client.linkReset(node)
            askAnother(handle)
            handle.markDirty()
        }
        gatewayLost(node)
        forgetRequesterQueries(at: node)
        endQuestions(of: node)
        forgetResources(of: node)
    }

    private func linkDrained() {
        var held: [QueueHandle] = []
        swap(&held, &heldUp)
        for handle in held {
            handle.isHeldUp = false
            handle.markDirty()
        }
        readOn()
    }

    func waitForLink(_ connection: ClientConnection) { waitingForLink.append(connection) }

    /// Lets those go on that sent direct replies elsewhere; where there is no room yet, their next one is the last.
    private func readOn() {
        guard !waitingForLink.isEmpty else { return }
        let waiting = waitingForLink
        waitingForLink = []
        for connection in waiting { connection.linkDrained() }
    }

    /// The end of a tick of the event loop: everything gathered leaves.
    package func flush() {
        hasAskedForFlush = false
        var connections: [ClientConnection] = []
        swap(&connections, &dirtyConnections)
        for connection in connections { connection.flush() }
        var handles: [QueueHandle] = []
        swap(&handles, &dirtyQueues)
        var messages: [(NodeID, ClientMessage)] = []
        swap(&messages, &spareMessages)
        for handle in handles {
            handle.isDirty = false
            flush(handle, &messages)
            handle.noteUnanswered()
            // What a new leader knows to be applied leaves the client here.
            handle.settle()
        }
        admitBodies()
        swap(&messages, &spareMessages)
        connections.removeAll(keepingCapacity: true)
        if dirtyConnections.isEmpty { swap(&connections, &dirtyConnections) }
        handles.removeAll(keepingCapacity: true)
        if dirtyQueues.isEmpty { swap(&handles, &dirtyQueues) }
        flushGateways()
    }

    /// Sends what the queue's client has, as far as the way to the leader takes it: after an outage many queues have
    /// all that they keep to send at once.
    private func flush(_ handle: QueueHandle, _ messages: inout [(NodeID, ClientMessage)]) {
        guard let leader = handle.client.leader else { return }
        handle.withdrawUnawaited()
        let room = node.commandRoom(to: leader)
        let isPatient = !handle.isDeferralOver
        handle.client.flush(room: room ?? 0, isPatient: isPatient, into: &messages)
        handle.isDeferralOver = false
        for (node, message) in messages { self.node.send(message, group: handle.group, to: node) }
        messages.removeAll(keepingCapacity: true)
        if !handle.followed.isEmpty { handle.tellTraces() }
        guard handle.client.needsFlush else { return }
        if isPatient, let deferral = handle.client.deferral {
            wait(handle, deferral)
        } else if room != nil {
            handle.markDirty()
        } else if !handle.isHeldUp {
            handle.isHeldUp = true
            heldUp.append(handle)
        }
    }

    /// A tick that comes so late finds a process that did not run.
    private static let stall = Interval.seconds(1)

    private func tick(now: Instant) {
        // What clients sent while the loop stood still is not read yet: their silence says nothing.
        if now - self.now > BrokerLoop.stall { for connection in connections.values { connection.excuseSilence(now) } }
        self.now = now
        guard now - lastSweep >= Interval.milliseconds(100) else { return }
        let isHalfSecond = now.nanoseconds / 500_000_000 != lastSweep.nanoseconds / 500_000_000
        lastSweep = now
        if isHome { tellUsage() }
        endQuestions()
        takeSample()
        admitBodies()
        // A link that was lost with what it had too much does not drain.
        readOn()
        var idle: [QueueHandle] = []
        let due = queues.values.filter { $0.hasCountRequests || $0.client.needsTick || $0.client.isIdle }
        for handle in due.sorted(by: { $0.group < $1.group }) {
            if handle.hasCountRequests { handle.expireCounts(now: now) }
            if handle.client.needsTick {
                handle.client.tick(now: now)
                askAnother(handle)
                handle.markDirty()
            } else if handle.client.isIdle {
                idle.append(handle)
            }
        }
        // What waited behind the counts of another queue may have begun to use it.
        for handle in idle where handle.client.isIdle { forget(handle) }
        deadLetters.tick(now: now)
        notices.tick(now: now)
        guard isHalfSecond else { return }
        tracing.follow(node.topology)
        for connection in connections.values.sorted(by: { $0.id < $1.id }) { connection.tick(now: now) }
        retryCleanups()
    }

    // MARK: Connections

    /// Connections beyond the limit that get as far as `connection.open`, and are refused there.
    private static let connectionSpare = 100

    /// Whether the node serves as many connections as it is to.
    package var hasReachedConnectionLimit: Bool { connectionCount.isAbove(configuration.connectionLimit - 1) }

    /// Whether the node has more connections than it is to serve.
    var isOverConnectionLimit: Bool { connectionCount.isAbove(configuration.connectionLimit) }

    /// Takes a client's connection, whose bytes will come through `ClientConnection.receive`.
    package func accept(
        transport: any ConnectionTransport, endpoints: ConnectionEndpoints
    ) -> ClientConnection? {
        if isShuttingDown { return nil }
        // Some more than the limit are let in to be told so.
        guard connectionCount.admit(limit: configuration.connectionLimit + BrokerLoop.connectionSpare) else {
            logger.warning("connection refused: connection limit", metadata: ["connection": "\(endpoints.name)"])
            return nil
        }
        let connection = ClientConnection(
            id: nextSerial(), broker: self, transport: transport, endpoints: endpoints, now: now)
        connections[connection.id] = connection
        churn.connectionsOpened += 1
        return connection
    }

    func forget(_ connection: ClientConnection) {
        guard connections.removeValue(forKey: connection.id) != nil else { return }
        churn.connectionsClosed += 1
        connectionCount.leave()
    }

    func register(_ channel: ClientChannel) {
        channels[channel.serial] = channel
        churn.channelsOpened += 1
        announce("channel.created", channel)
    }

    func unregister(_ channel: ClientChannel) {
        guard channels.removeValue(forKey: channel.serial) != nil else { return }
        churn.channelsClosed += 1
        announce("channel.closed", channel)
    }

    /// A number that this loop never gave before.
    func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// A number never given before on this node in this incarnation; see `GatewayID.init(of:on:)`.
    func nextSerial() -> UInt64 { gateway.serial(nextNumber()) }

    /// For choices that nobody foresees.
    func randomNumber() -> UInt64 { random.next() }

    /// A name nobody has, as RabbitMQ generates them: the prefix and 22 letters or digits.
    func uniqueName(_ prefix: String) -> String {
        let letters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")
        return prefix + String((0..<22).map { _ in letters[Int(random.next(below: 64))] })
    }

    // MARK: Flushing

    func enlist(_ connection: ClientConnection) {
        connection.isDirty = true
        dirtyConnections.append(connection)
        askForFlush()
    }

    func enlist(_ handle: QueueHandle) {
        handle.isDirty = true
        dirtyQueues.append(handle)
        askForFlush()
    }

    func askForFlush() {
        guard !hasAskedForFlush else { return }
        hasAskedForFlush = true
        node.setNeedsFlush()
    }

    // MARK: Queues

    /// The queue's client on this loop, made when it is first needed.
    func handle(for group: GroupID) -> QueueHandle {
        if let known = queues[group] { return known }
        nextClientGeneration += 1
        let handle = QueueHandle(group: group, broker: self, generation: nextClientGeneration)
        queues[group] = handle
        let (leader, term) = node.leader(of: group)
        handle.client.leaderChanged(to: leader, term: term)
        return handle
    }

    /// Where this node has no replica of the queue, nobody tells it of a new leader: when the one it knows is not heard
    /// any more, a member that is knows. Nor is it told again of one that was not heard for a while.
    private func askAnother(_ handle: QueueHandle) {
        guard handle.client.mustAskAnother(isUp: node.isUp) else { return }
        let (member, _) = node.leader(of: handle.group)
        if let member, node.isUp(member) { handle.client.turn(to: member) }
    }

    /// A node without a replica of the queue names a member that may know its leader.
    private func turn(_ handle: QueueHandle, to member: NodeID?) {
        guard let member, handle.client.mustAskAnother(isUp: node.isUp) else { return }
        handle.client.turn(to: member)
    }

    func forget(_ handle: QueueHandle) {
        guard queues[handle.group] === handle else { return }
        handle.noteUnanswered()
        queues[handle.group] = nil
    }
}
