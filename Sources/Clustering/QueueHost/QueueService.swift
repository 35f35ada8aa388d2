package import Primitives
package import QueueClient
package import QuorumQueue
package import Replication
import StreamLog
package import Topology

/// Runs the queues of a shard: routes the messages of queue clients to the leaders, and holds the timers, counters and
/// output that all queues share.
package final class QueueService: MachineService {
    package static let kind = GroupKind.queue
    package static var stateType: any GroupState.Type { QueueMachine.self }

    let host: MachineHost
    let configuration: ShardConfiguration
    /// The queues whose replica on this node has a state machine. No behaviour may depend on the iteration order.
    private(set) var queues: [GroupID: HostedQueue] = [:]
    /// The one dormant queue whose machine may be cached in expanded form.
    var lastExpanded: GroupID?
    /// The queues that were used or began to lead since `takeChangedQueues`.
    var changed: Set<GroupID> = []
    var timers = QueueTimers()
    var output = QueueOutput()
    /// The effects of the entry that was applied last. All queues share the buffer.
    var effects: [QueueEffect] = []
    var scanChunkReads: [UInt64: ScanChunkRead] = [:]
    private var rulePass = PolicyRefreshPass()
    /// The event loops of this node that are behind on their deliveries, and the queues that wait for each.
    private var backedUpLoops: [UInt16: Set<GroupID>] = [:]
    package private(set) lazy var streams = StreamService(self)
    /// Counts of the messages that left the queues led by this node without being acknowledged.
    private(set) var departures = RemovalsByQueueType()

    package struct RemovalsByQueueType: Sendable {
        package var quorum = RemovalCounts()
        package var classic = RemovalCounts()
    }

    /// The bug that the simulator has planted. `planted(…)` is always false in a server.
    var planted = BugSwitch()

    package init(host: MachineHost) {
        self.host = host
        configuration = host.configuration
    }

    package func makeMachine(for replica: ReplicaHandle) -> any HostedMachine {
        let queue = HostedQueue(replica, service: self)
        queues[replica.group] = queue
        return queue
    }

    func remove(_ group: GroupID) {
        queues[group] = nil
        changed.remove(group)
    }

    package func replicaRemoved(_ group: GroupID) { streams.remove(group) }

    package func prepareToInstall(_ state: any GroupState, in group: GroupID, then done: @escaping (Bool) -> Void) {
        guard let snapshot = (state as? QueueMachine)?.stream, !streams.planted(.installWithoutRecords) else {
            return done(true)
        }
        streams.replica(of: group).repair.fetch(snapshot, then: done)
    }

    package func machine(of group: GroupID) -> QueueMachine? { queues[group]?.machine }

    /// Returns what the queues have produced since the last call. To be called after each `Shard.flush`.
    #if TEST_HOOKS
        package func plant(_ bug: PlantedBug) { planted.activeBug = bug }
        package func plantInMachines(_ bug: BugSwitch) { for queue in queues.values { queue.machine.planted = bug } }
    #endif

    package var monitor: QueueMonitor { QueueMonitor(service: self) }

    package func takeOutput() -> QueueOutput {
        defer { output = QueueOutput() }
        return output
    }

    package func takeWorkerOutput() -> (output: any Sendable, bytes: Int)? {
        let bytes = output.leaderMessages.reduce(0) { $0 + $1.message.sizeHint }
        return output.isEmpty ? nil : (takeOutput(), bytes)
    }

    // MARK: Clients

    /// Passes a message of this node's queue client to the leader, on this node or another.
    package func send(_ message: ClientMessage, group: GroupID, to leader: NodeID, now: @autoclosure () -> Instant) {
        guard host.hosts(group) else { return sendOnWorker(message, group: group, to: leader) }
        guard leader == host.node else {
            return host.send(.client, group: group, to: leader, sizeHint: message.sizeHint) {
                message.encode(into: &$0)
            }
        }
        host.advance(to: now())
        receive(message, group: group)
    }

    private func sendOnWorker(_ message: ClientMessage, group: GroupID, to leader: NodeID) {
        host.workers.run(for: group, commands: (message.sizeHint, leader)) { worker in
            worker.queues.send(message, group: group, to: leader, now: worker.now)
        }
    }

    package func receive(
        _ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID
    ) throws(DecodingFailure) {
        switch kind {
        case .client: receive(try ClientMessage(decoding: content, from: node), group: group)
        case .leader: output.leaderMessages.append((group, node, 0, try LeaderMessage(decoding: content)))
        case .leaderToLoop:
            let inner = try LoopContent(decoding: content)
            let message = try LeaderMessage(decoding: inner.content)
            if inner.loop != StreamRepair.loop {
                output.leaderMessages.append((group, node, inner.loop, message))
            } else if case .stream(let answer) = message {
                streams.replicas[group]?.repair.receive(answer, from: node)
                streams.replicas[group]?.lag.receive(answer)
            }
        default: throw .invalid("peer message kind")
        }
    }

    private func receive(_ message: ClientMessage, group: GroupID) {
        if case .stream(let request) = message { return streams.receive(request, group: group) }
        guard let queue = queues[group] else { return refuse(message, group: group) }
        queue.replica.wake()
        guard !queue.holdForCandidacy(message) else { return }
        pass(message, to: queue)
    }

    func pass(_ message: ClientMessage, to queue: HostedQueue) {
        guard let leadership = queue.leadership else { return refuse(message, group: queue.replica.group) }
        queue.proposeClockLead(leadership)
        if case .resume = message { queue.prepareHold(forHandshakeOf: message.gateway) }
        queue.receive(message, leadership)
    }

    /// Tells a client that this node does not lead the queue, or that the queue has been deleted.
    func refuse(_ message: ClientMessage, group: GroupID) {
        var answers: [(GatewayID, LeaderMessage)] = []
        if !host.hasReplica(of: group) && host.topology.isDeleted(group) {
            answers.append((message.gateway, .groupGone))
        } else {
            // A handshake alone may come from a consumer that only waits for messages.
            if case .resume = message {} else { host.expediteElection(of: group) }
            let leader = host.leaderHint(for: group)
            LeaderPort.replyNotLeader(message, term: leader.term, hint: leader.node, into: &answers)
        }
        deliver(answers, group: group)
    }

    /// Sets whether an event loop of this node is behind. Deliveries to it wait while it is.
    package func setBackedUp(loop: UInt16, _ isBackedUp: Bool) {
        guard !isBackedUp else {
            backedUpLoops[loop] = backedUpLoops[loop] ?? []
            return
        }
        for group in backedUpLoops.removeValue(forKey: loop)?.sorted() ?? [] { queues[group]?.replica.setNeedsFlush() }
    }

    /// Returns whether a congested gateway's deliveries must wait. The queue is flushed again when the congestion ends.
    func holdsBack(_ group: GroupID, from gateway: GatewayID) -> Bool {
        guard gateway.node == host.node else { return host.isBackedUp(gateway.node) }
        return !backedUpLoops.isEmpty && backedUpLoops[gateway.loop]?.insert(group) != nil
    }

    /// Passes messages to the gateways: directly to those of this node, and over the peer links to the others.
    func deliver(_ messages: [(GatewayID, LeaderMessage)], group: GroupID) {
        for (gateway, message) in messages {
            if gateway.node == host.node {
                output.leaderMessages.append((group, gateway.node, gateway.loop, message))
            } else {
                let isFirstLoop = gateway.loop == 0
                host.send(
                    isFirstLoop ? .leader : .leaderToLoop, group: group, to: gateway.node, sizeHint: message.sizeHint
                ) {
                    if !isFirstLoop { $0.write(gateway.loop) }
                    message.encode(into: &$0)
                }
            }
        }
    }

    func countRemovals(of replica: ReplicaHandle, _ change: (inout RemovalCounts) -> Void) {
        // Skip archives and delay queues: they hold copies, which are counted in the queues that receive them.
        if let record = host.topology.queue(group: replica.group), record.isHistory || record.isDelayQueue { return }
        if replica.isVolatile { change(&departures.classic) } else { change(&departures.quorum) }
    }

    // MARK: Metadata

    package func metadataChanged(_ change: TopologyChange) {
        streams.startScrub()
        switch change {
        // After a start, a queue may have a leader before the metadata has replayed its declaration.
        case .queueCreated(let record): queues[record.group]?.refreshAutoDeletion()
        // The main shard notifies the gateways, so that `groupGone` reaches them together with the metadata change.
        case .queueDeleted(let record) where host.hosts(.topology):
            output.leaderMessages.append((record.group, host.node, nil, .groupGone))
        case .policySet(let policy), .policyCleared(let policy): policiesChanged(in: policy.vhost)
        case .queueDefaultsChanged(let record):
            guard let queue = queues[record.group], queue.replica.isServing else { break }
            queue.proposeVersionAndRules()
            queue.refreshAutoDeletion()
        case .featureLevelRaised: policiesChanged()
        case .spoolOrphaned(let group): queues[group]?.replaySpools()
        case .replaced:
            policiesChanged()
            for group in host.topology.spools.queues { queues[group]?.replaySpools() }
        case .nodeIncarnation(host.node, let incarnation) where incarnation == host.incarnation(of: host.node):
            policiesChanged()
            streams.removeOrphans()
        default: break
        }
    }

    /// Starts applying changed policies to the queues that this node leads, over several ticks if there are many.
    ///
    /// - Parameter vhost: the virtual host whose policies have changed; nil when any queue may be affected.
    private func policiesChanged(in vhost: String? = nil) {
        let wasUnderWay = rulePass.isUnderWay
        rulePass.noteChange(in: vhost)
        if !wasUnderWay { continuePolicyPass() }
    }

    private func continuePolicyPass() {
        while let cursor = rulePass.cursor, rulePass.hasWorkLeft(at: host.now) {
            guard let group = host.firstGroup(from: cursor) else {
                rulePass.endRound()
                continue
            }
            let work = queues[group].map { refreshRules(of: $0) } ?? 0
            rulePass.advance(past: group, work: 1 + work)
        }
    }

    /// Applies changed policies to a queue, if the current `PolicyRefreshPass` has not reached it yet.
    ///
    /// - Returns: the work done, in the units of `PolicyRefreshPass`.
    @discardableResult
    func refreshRules(of queue: HostedQueue) -> Int {
        guard rulePass.isUnderWay, queue.replica.isServing, let record = queue.record,
            rulePass.takeStale(queue.replica.group, in: record.vhost)
        else { return 0 }
        queue.proposeVersionAndRules()
        queue.refreshAutoDeletion()
        return PolicyRefreshPass.refreshCost + host.topology.policyCount(vhost: record.vhost)
    }

    // MARK: Timers

    package var nextDeadline: Instant { min(timers.next, rulePass.next) }

    package func runTimers() {
        let now = host.now
        while timers.next <= now, let expiry = timers.sessions.pop(due: now) {
            queues[expiry.group]?.sessionTimerFired(of: expiry.node)
        }
        while timers.next <= now, let group = timers.images.pop(due: now) { queues[group]?.imageTimerFired() }
        while timers.next <= now, let hold = timers.holds.pop(due: now) { holdTimerFired(hold.id, of: hold.group) }
        while timers.next <= now, let group = timers.streams.pop(due: now) { streams.timerFired(group) }
        continuePolicyPass()
    }

    package func runLateTimers() {
        let now = host.now
        while timers.next <= now, let group = timers.autoDeletions.pop(due: now) {
            guard let queue = queues[group] else { continue }
            refreshRules(of: queue)
            queue.deletionTimerFired()
        }
    }
}

extension ShardOutput {
    package var workerQueues: QueueOutput {
        serviceOutputs.lazy.compactMap { $0 as? QueueOutput }.first ?? QueueOutput()
    }
}

extension Shard {
    /// The shard's queues. `QueueService` must have been registered with the shard.
    package var queues: QueueService {
        guard let queues = service(for: .queue) as? QueueService else {
            preconditionFailure("the shard was created without QueueService")
        }
        return queues
    }
}
