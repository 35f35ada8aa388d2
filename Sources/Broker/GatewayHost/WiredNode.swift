package import Gateway
package import Logging
package import NodeTypes
package import Primitives
package import QueueClient
package import QueueHost
package import Replication
package import Topology

/// A ``Gateway/BrokerNode`` that runs on a real shard. A conforming type adds only the clocks, the timers, the
/// entropy and the calls of its driver, so the server and the simulator share everything else.
package protocol WiredNode: BrokerNode {
    /// The node's main shard.
    var shard: Shard { get }
    /// `shard.queues`, stored because the lookup is too slow for the message path.
    var queues: QueueService { get }
    /// Set once, by the initializer, because the wiring refers to the node.
    var wiring: NodeWiring! { get }
    /// See `NodeDriver.setDiskAlarm`.
    func setDiskAlarm(_ isRaised: Bool)
}

extension WiredNode {
    package var nodeID: NodeID { shard.node }
    package var incarnation: Incarnation { shard.incarnation }
    package var members: [NodeID] { shard.clusterMembers }
    package var topology: Topology { shard.topology }

    package func flush() { wiring.flush() }
    package func flushed() { wiring.flushed() }

    package func setAlarmedNodes(_ nodes: [NodeID]) { shard.healer.alarmedNodes = nodes }
    package func relieveMemory(limit: UInt64, logger: Logger) { KeyRelief(limit: limit, logger: logger).run(on: self) }

    package func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool) {
        shard.note(alarm, isRaised: isRaised)
        if alarm == .disk { setDiskAlarm(isRaised) }
    }

    package func leader(of group: GroupID) -> (node: NodeID?, term: Term) { shard.leader(of: group) }
    package func commandBudget(to node: NodeID) -> Int? { shard.commandBudget(to: node) }
    package func isUp(_ node: NodeID) -> Bool { shard.isUp(node) }
    package func hasEnded(_ node: NodeID) -> Bool { shard.hasEnded(node) }
    package func isLinked(_ node: NodeID) -> Bool { shard.isLinked(node) }
    package func confirmMetadata(_ completion: @escaping (Bool) -> Void) { wiring.requests.confirm(completion) }

    package func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        wiring.requests.propose(command) { [weak self, lease = wiring.brokers.main.lease] result in
            switch result {
            case .success(.queue(let record, _)):
                lease.whenFenced(record) { completion($0 ? result : .failure(.unavailable)) }
            case .success(.locked(.queue(let name, let vhost))):
                guard let self else { return }
                whenOwnerIsKnown(of: name, in: vhost, until: instant + Takeover.delay) { completion(result) }
            default: completion(result)
            }
        }
    }

    /// A node can count as up although its clients are gone: it has restarted and its start is not committed yet, or
    /// its last heartbeats outlive its connections. Such a client must not be told that its own queue is locked.
    private func whenOwnerIsKnown(
        of queue: String, in vhost: String, until deadline: Instant, _ answer: @escaping () -> Void
    ) {
        guard case .transient(let owner, _, _)? = topology.queue(queue, vhost: vhost)?.placement, owner != nodeID,
            isUp(owner), !shard.metadataQueries.mayServeClients(owner), instant < deadline
        else { return answer() }
        schedule(after: .milliseconds(20)) { [weak self] in
            self?.whenOwnerIsKnown(of: queue, in: vhost, until: deadline, answer)
        }
    }

    package func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        queues.send(message, group: group, to: node, now: instant)
        setNeedsFlush()
    }

    package func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        if gateway.node == nodeID {
            wiring.brokers.receive(.gatewayMessage(payload, from: nodeID, loop: gateway.loop))
        } else {
            shard.sendToGateway(of: gateway.node, loop: gateway.loop, payload)
        }
        setNeedsFlush()
    }

    package func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        setNeedsFlush()
        try shard.receive(fromGateway: frame, on: sender, for: .mqttStore, group: group, now: instant)
    }

    package func expediteElection(of group: GroupID) {
        shard.campaigns.expedite(group)
        setNeedsFlush()
    }

    package func wakeQueue(_ group: GroupID) {
        if shard.idle.mayDelayElection(of: group) { expediteElection(of: group) }
    }

    package func trace(_ trace: String, in group: GroupID) {
        shard.tracer.trace(trace, in: group)
        setNeedsFlush()
    }
}
