package import LogStore
package import PeerLink
package import Primitives
import Topology

/// The work that the main event loop has to perform for a worker shard's report.
package struct WorkerEffects {
    /// The worker's events, its output for this node's clients, and its payloads to relay to peers.
    package var output: ShardOutput
    package var resets: [(peer: NodeID, reason: PeerLinkDownReason)] = []
    /// The peers to which commands can be sent again.
    package var drained: [NodeID] = []
}

/// The main shard's interface to its workers: collects their inputs during a tick, and handles their reports.
///
/// There are no workers to manage on a worker shard, or on a node whose main shard hosts all groups.
package final class WorkerShards {
    private struct PeerLinkState {
        let number: UInt64
        /// Whether each worker has a connection of its own.
        let isDirect: Bool
        var marks = PeerLinkMarks()
        /// For each worker with a congested connection, the bytes of client commands given to it during the congestion.
        var backedUp: [Int: Int] = [:]
        /// For each worker shard, the bytes that the main shard has relayed to the peer and not yet reported back.
        var relayed: [Int: Int] = [:]
        var commandBytes = 0
    }

    private struct LiveEntriesRequest {
        var isLive: [Bool]
        var pendingReplies: Int
        let answer: ([Bool]) -> Void
    }

    private unowned let shard: Shard
    private let layout: ShardLayout
    /// The worker shards. Worker N is at index N - 1, here and in `batches`.
    private var ports: [any WorkerPort] = []
    private var batches: [WorkerBatch]
    package let isEmpty: Bool
    private var mainState: MainShardState?
    private var peerLinks = NodeMap<PeerLinkState>()
    private var lastPeerLink: UInt64 = 0
    private var hasNewMarks = false
    private var liveRequests: [UInt64: LiveEntriesRequest] = [:]
    private(set) var leaders = WorkerLeaders()

    init(_ shard: Shard) {
        self.shard = shard
        layout = shard.layout
        batches = Array(repeating: WorkerBatch(), count: shard.isMain ? layout.workers : 0)
        isEmpty = batches.isEmpty
    }

    /// Creates the workers from the recovered node log. It must be called right after the main shard was created.
    ///
    /// - Parameter port: gives a worker its thread, which must not run before the first batch is posted.
    package func start(_ recovered: RecoveredDirectory, port: (Shard) -> any WorkerPort) {
        let workers = batches.indices.map { Shard(worker: $0 + 1, of: shard, recovered: recovered) }
        for worker in workers { shard.lossRecovery.addLosses(of: worker.lossRecovery) }
        for worker in workers {
            worker.lossRecovery.addLosses(of: shard.lossRecovery)
            worker.finishRestoring()
            leaders.add(worker.groups)
            if worker.readiness.isRejoining { shard.readiness.beginRejoining() }
        }
        ports = workers.map(port)
    }

    // MARK: Synchronous access

    /// Runs `body` with the shard that a group is assigned to. If that is a worker, it is paused during the call.
    package func withShard<Value>(of group: GroupID, _ body: (Shard) throws -> Value) rethrows -> Value {
        shard.hosts(group) ? try body(shard) : try ports[layout.shard(of: group) - 1].withShard(body)
    }

    package func fromAll<Value>(_ body: (Shard) -> Value) -> [Value] {
        whileStopped { [body(shard)] + ports.map { $0.withShard(body) } }
    }

    package func sum(_ count: (Shard) -> Int) -> Int { fromAll(count).reduce(0, +) }

    /// Pauses all worker shards at once while `body` runs, so that accessing each in turn waits for one tick at most.
    package func whileStopped<Value>(_ body: () throws -> Value) rethrows -> Value {
        for port in ports { port.pause() }
        defer { for port in ports { port.resume() } }
        return try body()
    }

    // MARK: Inputs

    func enqueue(_ input: @autoclosure () -> WorkerInput) {
        for position in batches.indices { batches[position].inputs.append(input()) }
    }

    private func enqueue(_ input: WorkerInput, to worker: Int, bytes: Int = 0) {
        batches[worker - 1].inputs.append(input)
        batches[worker - 1].byteCount += bytes
    }

    /// Runs a task on a shard: at once on the calling shard, or after this tick on a worker. A flush follows.
    package func run(on number: Int, _ task: @escaping @Sendable (Shard) -> Void) {
        if number == shard.number { task(shard) } else { enqueue(.task(task), to: number) }
    }

    /// Runs a task on the shard of a group, like `run(on:_:)`.
    ///
    /// - Parameter commands: the size of the commands that the task sends, and their receiver.
    package func run(
        for group: GroupID, commands: (bytes: Int, to: NodeID)? = nil, _ task: @escaping @Sendable (Shard) -> Void
    ) {
        guard !shard.hosts(group) else { return task(shard) }
        let worker = layout.shard(of: group)
        if let (bytes, peer) = commands {
            peerLinks[peer]?.commandBytes += bytes
            peerLinks[peer]?.backedUp[worker]? += bytes
        }
        enqueue(.task(task), to: worker, bytes: commands?.bytes ?? 0)
    }

    /// Passes a message of the main connection on to the workers that it concerns.
    ///
    /// - Returns: whether the main shard has nothing more to do with it.
    func forward(
        _ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from peer: NodeID
    ) throws(DecodingFailure) -> Bool {
        switch kind {
        case .raft, .snapshot, .repairRequest, .repair:
            if !shard.trust.mayReplicate { return true }
            fallthrough
        case .client, .leader, .leaderToLoop:
            guard !shard.hosts(group) else { return false }
            enqueue(
                .message(kind, content, group: group, from: peer), to: layout.shard(of: group), bytes: content.count)
            return true
        case .workerConnection:
            let worker = try PeerLinkMarks.decode(content)
            guard worker >= 1, worker <= UInt64(batches.count) else { throw .invalid("worker number") }
            enqueue(.connectionWanted(peer), to: Int(worker))
            return true
        case .mark:
            peerLinks[peer]?.marks.received = try PeerLinkMarks.decode(content)
            hasNewMarks = true
            return true
        // Do not forward "which groups do you lead?" to workers with their own connections: they are asked directly.
        case .leadershipRequest where peerLinks[peer]?.isDirect ?? false: return false
        case .leadershipRequest, .leadershipDenial, .leaderAnnouncement, .reachableNodes, .logEnds:
            enqueue(.message(kind, content, group: group, from: peer))
            return false
        default: return false
        }
    }

    /// Asks all shards which entries are still needed; see `ReplicaLifecycle.isLive`.
    package func isLive(_ locations: [EntryLocation], answer: @escaping ([Bool]) -> Void) {
        let mainShardAnswers = shard.lifecycle.isLive(locations)
        guard !isEmpty else { return answer(mainShardAnswers) }
        let requestID = shard.nextRequestID()
        liveRequests[requestID] = LiveEntriesRequest(
            isLive: mainShardAnswers, pendingReplies: ports.count, answer: answer)
        enqueue(.isLive(locations, requestID: requestID))
    }

    // MARK: Peer links

    /// Tells the workers that a peer link has opened. Must be called before `Shard.peerLinkUp`.
    ///
    /// - Parameter route: the target of the workers' own connections; nil if the peer has a different shard layout.
    package func peerLinkOpened(to peer: NodeID, route: PeerRoute?) {
        guard !isEmpty else { return }
        lastPeerLink += 1
        peerLinks[peer] = PeerLinkState(number: lastPeerLink, isDirect: route != nil)
        enqueue(.peerLink(peer, number: lastPeerLink, route))
    }

    package func peerLinkClosed(to peer: NodeID) {
        peerLinks[peer] = nil
        enqueue(.peerLink(peer, number: nil, nil))
    }

    func mainConnectionBackedUp(_ peer: NodeID, _ isBackedUp: Bool) {
        if peerLinks[peer]?.isDirect == false { enqueue(.backedUp(peer, isBackedUp)) }
    }

    /// Returns how many more bytes of client commands workers may forward to a peer in this tick; nil if congested.
    ///
    /// A backed-up connection still accepts one tick's worth of commands, so that appends cannot starve them.
    func commandBudget(to peer: NodeID) -> Int? {
        guard let link = peerLinks[peer] else { return .max }
        let limit = shard.configuration.tickBytesLimit
        let excess = link.backedUp.values.max() ?? 0
        return excess < limit ? max(0, limit - max(link.commandBytes, excess)) : nil
    }

    // MARK: The end of a tick

    /// Whether inputs have been collected that were not passed to the worker shards yet.
    var hasUnposted: Bool { batches.contains { !$0.inputs.isEmpty } }

    /// Sends each peer a sequence number after this tick's messages on the main connection. Workers quote it on their
    /// own connections, so that the peer handles their messages after the main shard's.
    func writeMarks() {
        for peer in shard.peerNodes {
            guard let link = peerLinks[peer], link.isDirect,
                shard.peers.hasShardMessages(for: peer) || link.marks.sent == 0
            else { continue }
            peerLinks[peer]?.marks.sent += 1
            shard.peers.send(.mark, group: .topology, to: peer) { $0.write(link.marks.sent + 1) }
        }
    }

    /// Passes the tick's inputs to the worker shards. Call this after submitting the main shard's log records and
    /// sending its messages, so that the workers' records and messages come later.
    package func post(after output: ShardOutput) {
        guard !isEmpty else { return }
        let currentState = shard.stateForWorkers
        let changedState = currentState == mainState ? nil : currentState
        mainState = currentState
        let concernsAllWorkers = changedState != nil || hasNewMarks || !output.topologySteps.isEmpty
        hasNewMarks = false
        var marks: [(peer: NodeID, marks: PeerLinkMarks)] = []
        for peer in shard.peerNodes {
            peerLinks[peer]?.commandBytes = 0
            if let link = peerLinks[peer], link.isDirect { marks.append((peer, link.marks)) }
        }
        for position in batches.indices where concernsAllWorkers || !batches[position].inputs.isEmpty {
            var batch = batches[position]
            batches[position] = WorkerBatch()
            batch.mainState = changedState
            batch.steps = output.topologySteps
            batch.byteCount += batch.steps.count * TopologyVersion.approximateSize
            batch.marks = marks
            ports[position].post(batch)
        }
    }

    // MARK: Reports

    /// Handles a worker's report. The main shard has to be flushed afterwards.
    ///
    /// - Parameter frame: the last durable frame of the node log, which a vote in the report may depend on.
    package func handle(_ report: WorkerReport, frame: UInt64) -> WorkerEffects {
        invariant(report.shard >= 1 && report.shard <= ports.count, "a report comes from one of this node's workers")
        var effects = WorkerEffects(output: report.output)
        leaders.apply(report.output, on: shard.node, shard.topology)
        for request in report.requests { handle(request, of: report.shard, frame: frame, &effects) }
        if !report.output.events.isEmpty { shard.readiness.checkRejoined() }
        return effects
    }

    func groupDeleted(_ group: GroupID) { leaders.forget(group) }

    private func handle(_ request: WorkerRequest, of worker: Int, frame: UInt64, _ effects: inout WorkerEffects) {
        switch request {
        case .propose(let command, let mayDefer): shard.metadataProposer.propose(command, mayDefer: mayDefer)
        case .startHistories(let needs, let id):
            shard.startHistories.noteDurable(frame: frame)
            shard.startHistories.handleRequest(needs)
            enqueue(.startHistoriesDone(id), to: worker)
        case .forgot(let process): shard.rollbacks.handleLostWrites(process)
        case .logEnds: shard.lossRecovery.askForLogEnds()
        case .note(let event, let time): shard.reports.journal.note(event, at: time)
        case .leaderless(let isLeaderless): shard.campaigns.countGroup(isLeaderless: isLeaderless)
        case .recovering(let isRecovering): shard.campaigns.countShard(isRecovering: isRecovering)
        case .digests(let peer, let digests): shard.leaders.setDigests(digests, of: worker, for: peer)
        case .backedUp(let peer, let isBackedUp, let number):
            guard peerLinks[peer]?.number == number else { return }
            peerLinks[peer]?.backedUp[worker] = isBackedUp ? 0 : nil
            if !isBackedUp { effects.drained.append(peer) }
        case .relay(let payload, let peer, let number):
            guard peerLinks[peer]?.number == number else { return }
            effects.output.payloads.append((peer, payload))
            let bytes = (peerLinks[peer]?.relayed[worker] ?? 0) + payload.count
            let isDue = bytes >= shard.configuration.tickBytesLimit / 2
            peerLinks[peer]?.relayed[worker] = isDue ? 0 : bytes
            if isDue { enqueue(.relayed(peer, bytes: bytes), to: worker) }
        case .resetLink(let peer, let number, let reason):
            if peerLinks[peer]?.number == number { effects.resets.append((peer, reason)) }
        case .live(let isLive, let id):
            guard var pending = liveRequests.removeValue(forKey: id) else { return }
            pending.isLive = zip(pending.isLive, isLive).map { $0 || $1 }
            pending.pendingReplies -= 1
            if pending.pendingReplies == 0 { pending.answer(pending.isLive) } else { liveRequests[id] = pending }
        }
    }
}
