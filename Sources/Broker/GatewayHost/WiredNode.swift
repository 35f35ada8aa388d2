package import Gateway
package import Logging
import Loops
package import NodeTypes
package import Primitives
package import QueueClient
package import QueueHost
package import Replication
package import Topology

/// A ``Gateway/BrokerNode`` that runs on a real shard. A conforming type adds only the clocks, the timers, the
/// entropy and the calls of its driver, so the server and the simulator share everything else.
package protocol WiredNode: BrokerNode {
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
    package var clockCorrection: Int64 { shard.clock.correction }

    package func flush() { wiring.flush() }
    package func flushed() { wiring.flushed() }

    package func setAlarmedNodes(_ nodes: [NodeID]) { shard.healer.alarmedNodes = nodes }
    package func countKeys(_ done: @escaping ([Int]) -> Void) { DeduplicationKeyCounter().run(on: self, done) }

    package func forgetKeys(above ceiling: Int, for node: NodeID, logger: Logger) {
        onEachShard { shard in
            guard case let count = shard.forgetKeys(above: ceiling, for: node), count > 0 else { return }
            logger.warning(
                "forgetting deduplication keys early because of a memory alarm; duplicates may pass",
                metadata: ["keys": "\(count)"])
        }
    }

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
        wiring.requests.propose(command) { [weak self, lease = wiring.gateways.main.lease] result in
            guard let self, case .success(let outcome) = result else { return completion(result) }
            whenOwnerIsKnown(ofQueueFoundBy: outcome, until: instant + Takeover.delay) {
                guard case .queue(let record, _) = outcome else { return completion(result) }
                lease.whenFenced(record) { completion($0 ? result : .failure(.unavailable)) }
            }
        }
    }

    /// Waits until the owner of a node-local queue is known to be the same process. A node can count as up although its
    /// queues are gone: its restart is not committed yet, or its last heartbeats outlive its connections. A client that
    /// redeclares such a queue must get a new one.
    private func whenOwnerIsKnown(
        ofQueueFoundBy outcome: TopologyOutcome, until deadline: Instant, _ answer: @escaping () -> Void
    ) {
        guard case .transient(let owner, let process, _)? = topology.existingQueue(foundBy: outcome)?.placement,
            owner != nodeID, isUp(owner), shard.states.linkedProcess(of: owner) != process, instant < deadline
        else { return answer() }
        schedule(after: .milliseconds(20)) { [weak self] in
            self?.whenOwnerIsKnown(ofQueueFoundBy: outcome, until: deadline, answer)
        }
    }

    package func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        queues.send(message, group: group, to: node, now: instant)
        setNeedsFlush()
    }

    package func whenSent(to node: NodeID, _ done: @escaping () -> Void) { done() }

    package func setBackedUp(loop: UInt16, _ isBackedUp: Bool) {
        onEachShard { $0.setBackedUp(loop: loop, isBackedUp) }
    }

    func onEachShard(_ task: @escaping @Sendable (QueueService) -> Void) {
        for number in queues.shardNumbers { shard.at(instant).workers.run(on: number) { task($0.queues) } }
        setNeedsFlush()
    }

    package func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        if gateway.node == nodeID {
            wiring.gateways.receive(.gatewayMessage(payload, from: nodeID, loop: gateway.loop))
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
        shard.clientWaits(for: group, now: instant)
        shard.campaigns.expedite(group)
        setNeedsFlush()
    }

    package func wakeQueue(_ group: GroupID) {
        if shard.idle.mayDelayElection(of: group) { expediteElection(of: group) }
    }

    package func trace(_ trace: String, in group: GroupID) {
        shard.trace(trace, in: group)
        setNeedsFlush()
    }
}
