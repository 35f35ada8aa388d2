import AMQP
import Logging
import NodeTypes
package import Primitives
import Topology

/// One event loop's view of the memory and disk alarms. A node's alarm blocks the publishers, on any node, whose
/// messages may be stored on that node.
package final class Alarms {
    /// The interval at which a report is repeated, because one may be lost when a peer link fails.
    private static let reportInterval = Interval.seconds(1)
    /// How long a memory alarm lasts before transactions are aborted, and the interval between further aborts.
    private static let abortDelay = Interval.seconds(10)
    private static let abortInterval = Interval.seconds(2)

    /// Set once, by the gateway's initializer. Creating the alarms lazily would cost every publish a check.
    unowned var gateway: GatewayLoop!
    package private(set) var active = ClusterAlarms()
    /// The bytes that were published to nodes with an alarm during the current alarm; see `QueueAlarms.Verdict`.
    var toleratedBytes = 0
    /// Keeps slow clients from raising a memory alarm.
    let clientBudget: ClientBudget
    private var monitor: ResourceMonitor
    private var peerResources: [NodeID: NodeResources] = [:]
    private var lastReport = Instant.zero
    /// When blocked transactions are next considered; nil while this node has no memory alarm.
    private var nextAbort: Instant?

    init(_ configuration: BrokerConfiguration, clientMemory: ClientMemory) {
        monitor = ResourceMonitor(configuration.resourceLimits)
        clientBudget = ClientBudget(clientMemory, configuration)
    }

    private var node: any BrokerNode { gateway.node }

    /// The reason of the alarm that blocks all publishers on this node; nil if there is none.
    package var reason: String? { active.reason }

    /// Records a measurement of this node, and reports to its peers when due. Call it a few times a second.
    package func observe(_ reading: ResourceReading) {
        let changed = monitor.observe(reading)
        gateway.clientMemory.hasMemoryAlarm = monitor.state.alarms.contains(.memory)
        announce(changed)
        guard !changed.isEmpty || gateway.now - lastReport >= Alarms.reportInterval else { return }
        broadcastResources()
    }

    /// Updates the disk alarm as soon as the node log runs out of space or recovers, without waiting for a measurement.
    func observe(logSpace space: LogSpace) {
        let changed = monitor.observe(logSpace: space)
        guard !changed.isEmpty else { return }
        announce(changed)
        broadcastResources()
    }

    private func announce(_ changed: ResourceAlarms) {
        let raised = monitor.state.alarms.resources
        for alarm in changed.resources {
            let isRaised = raised.contains(alarm)
            switch alarm {
            case .memory: monitor.logMemory(to: gateway.logger)
            case .disk: monitor.logDisk(to: gateway.logger)
            }
            node.alarmChanged(alarm, isRaised: isRaised)
            gateway.announce(isRaised ? "alarm.set" : "alarm.cleared") { ["resource": .string(alarm.rawValue)] }
        }
    }

    private func broadcastResources() {
        lastReport = gateway.now
        for other in node.topology.nodes.map(\.id).sorted() where other != node.nodeID { reportResources(to: other) }
        combineAlarms()
    }

    /// A node's last measurement and its alarms; nil if it has not reported since it became reachable. Only the main
    /// loop knows this and `alarmedNodes`.
    package func resources(of node: NodeID) -> NodeResources? {
        node == self.node.nodeID ? monitor.state : peerResources[node]
    }

    /// The nodes that have an alarm, including this one if it does, sorted by ID.
    package var alarmedNodes: [NodeID] {
        let peers = peerResources.filter { !$0.value.alarms.isEmpty }.map(\.key)
        return (monitor.state.alarms.isEmpty ? peers : peers + [node.nodeID]).sorted()
    }

    func reportResources(to other: NodeID) {
        gateway.messaging.post(.resources(monitor.state), to: GatewayID(node: other, loop: 0))
    }

    func receive(_ resources: NodeResources, of sender: NodeID) {
        let previous = peerResources.updateValue(resources, forKey: sender)
        // The peer has just become reachable, and may not have this node's report yet.
        if previous == nil { reportResources(to: sender) }
        guard previous?.alarms ?? [] != resources.alarms else { return }
        gateway.logger.warning(
            "the resource alarms of another node changed",
            metadata: ["node": "\(sender)", "alarm": "\(resources.alarms.reason ?? "none")"])
        combineAlarms()
    }

    func forgetResources(of lostNode: NodeID) {
        guard let previous = peerResources.removeValue(forKey: lostNode), !previous.alarms.isEmpty else { return }
        gateway.logger.warning("cleared the resource alarms of an unreachable node", metadata: ["node": "\(lostNode)"])
        combineAlarms()
    }

    /// An alarm's reach depends on the cluster's size, which a starting node may learn after the alarm.
    func topologyChanged() {
        if gateway.isMainLoop && !active.isEmpty { applyAlarms() }
    }

    private func combineAlarms() {
        node.setAlarmedNodes(alarmedNodes)
        if monitor.state.alarms.contains(.memory) { DeduplicationKeyLimiter.run(on: gateway) }
        applyAlarms()
    }

    private func applyAlarms() {
        var alarmsByNode = peerResources.mapValues(\.alarms)
        alarmsByNode[node.nodeID] = monitor.state.alarms
        setActive(ClusterAlarms(alarmsByNode, on: node.nodeID, clusterSize: node.members.count))
    }

    /// Raises or clears the alarms that block publishers. A connection that publishes during an alarm has to wait, and
    /// is sent the reason if its client supports that.
    package func setActive(_ next: ClusterAlarms) {
        guard active != next else { return }
        let affectsAll = (reason == nil) != (next.reason == nil)
        if active.perNodeAlarms != next.perNodeAlarms { gateway.invalidateRoutes() }
        if next.perNodeAlarms.isEmpty { toleratedBytes = 0 }
        active = next
        for connection in gateway.connections.values.sorted(by: { $0.id < $1.id })
        where affectsAll || connection.alarmedQueue != nil || connection.output.transport.freesMemoryByPublishing {
            connection.updateAlarmState()
        }
    }

    /// Aborts transactions that may keep this node's memory alarm raised. Their connections are not read, so their
    /// commits cannot arrive. Each round frees a sixteenth of the memory limit, divided among the loops, largest
    /// transaction first. Nothing is aborted if the node's transactions hold less than that sixteenth.
    func abortTransactionsForMemoryAlarm(now: Instant) {
        guard gateway.clientMemory.hasMemoryAlarm else {
            nextAbort = nil
            return
        }
        let abortTime = nextAbort ?? now + Alarms.abortDelay
        nextAbort = now < abortTime ? abortTime : now + Alarms.abortInterval
        guard now >= abortTime else { return }
        func size(_ channel: GatewayChannel) -> Int {
            channel.publisher.transaction.held.countedBytes + channel.namedTransactions.countedBytes
        }
        let blockedChannels = gateway.channels.values.filter {
            ($0.connection.isAlarmed || $0.connection.limitsPublishersByCredit) && size($0) > 0
                && $0.publisher.pacer.distribution == nil && !$0.hasLostClient
        }
        let nodeBytesToFree = gateway.configuration.resourceLimits.transactionAbortBytes
        var bytesToFree = nodeBytesToFree / max(1, gateway.configuration.eventLoops)
        guard gateway.clientMemory.transactionBytes >= nodeBytesToFree,
            blockedChannels.reduce(0, { $0 + size($1) }) >= bytesToFree
        else {
            return
        }
        for channel in blockedChannels.sorted(by: { (size($0), $0.serial) > (size($1), $1.serial) })
        where bytesToFree > 0 {
            bytesToFree -= size(channel)
            channel.connection.log("aborted a transaction to clear the memory alarm", level: .warning)
            channel.adapter?.fail(.invalid("the transaction was aborted because the node is low on memory"))
        }
    }
}

extension ResourceMonitor {
    fileprivate func logMemory(to logger: Logger) {
        logger.warning(
            state.alarms.contains(.memory)
                ? "memory alarm raised: publishers are blocked" : "memory alarm cleared",
            metadata: ["used": "\(state.reading.memoryUsed ?? 0)", "limit": "\(state.limits.memory)"])
    }

    fileprivate func logDisk(to logger: Logger) {
        logger.warning(
            state.alarms.contains(.disk) ? "disk alarm raised: publishers are blocked" : "disk alarm cleared",
            metadata: ["free": "\(state.reading.diskFree ?? 0)", "limit": "\(state.limits.diskFree)"])
    }
}
