package import PeerLink
package import Primitives

/// The work that a worker's thread must perform after a tick, in the order of the properties.
package struct WorkerOutput {
    /// The worker's own connections that have to be opened, or closed if the route is nil.
    package var routes: [(peer: NodeID, route: PeerRoute?)] = []
    /// Log writes, freed log space, disk reads, snapshot work, and payloads for the worker shard's own connections.
    package var work: [ShardOutput] = []
    /// The report to pass to the main shard, which handles it in `WorkerShards.handle`.
    package var report: WorkerReport?
}

/// Connects a worker's `Shard` to the main shard and to its own peer connections. It is pure, like the shard.
package final class WorkerShard {
    /// One tick's output, queued in order. Entries and votes may have to wait until the main shard has written or sent
    /// the lists of past node starts, which expose a disk restored from a backup.
    private struct HeldOutput {
        /// The ID of the request to the main shard that this output waits for; zero if none.
        var awaitedRequestID: UInt64 = 0
        var work = ShardOutput()
        var payloads: [(to: NodeID, link: UInt64, payload: Bytes)] = []
        /// Replies that tell log compaction which entries are still needed. They wait with the held records, because
        /// one of those may be the snapshot or truncation that makes an entry obsolete.
        var livenessReplies: [WorkerRequest] = []
    }

    package let shard: Shard
    private var peerLinks = NodeMap<WorkerPeerLink>()
    private var changedRoutes: [(peer: NodeID, route: PeerRoute?)] = []
    /// The size of `Peers.groupMembers` when the dormant connections were last reviewed; nil after a peer link change.
    private var connectedMemberCount: Int?
    private var heldOutputs = Ring<HeldOutput>()
    private var livenessReplies: [WorkerRequest] = []
    private var lastRequestedID: UInt64 = 0
    private var lastCompletedID: UInt64 = 0

    package init(_ shard: Shard) { self.shard = shard }

    // MARK: From the main shard

    package func handle(_ batch: WorkerBatch, now: Instant) {
        shard.advance(to: now)
        if let mainState = batch.mainState { shard.adopt(mainState) }
        for step in batch.steps { MetadataEffects(shard).follow(step) }
        for input in batch.inputs { handle(input, now: now) }
        for (peer, marks) in batch.marks {
            peerLinks[peer]?.marks = marks
            receiveWaiting(from: peer)
        }
    }

    private func handle(_ input: WorkerInput, now: Instant) {
        switch input {
        case .peerLink(let peer, let number, let route):
            if peerLinks[peer]?.route != nil { changedRoutes.append((peer, nil)) }
            connectedMemberCount = nil
            peerLinks[peer] = number.map { WorkerPeerLink(number: $0, route: route) }
            _ = shard.peers.takePayloads(for: peer)
        case .peerLinkUp(let identity, let level): shard.peerLinkUp(identity, knowing: level, now: now)
        case .peerLinkDown(let peer): shard.peerLinkDown(peer, now: now)
        case .connectionWanted(let peer): openConnection(to: peer)
        case .backedUp(let peer, let isBackedUp):
            peerLinks[peer]?.isBackedUp = isBackedUp
            updateBackpressure(peer)
        case .relayed(let peer, let bytes):
            invariant(
                bytes <= (peerLinks[peer]?.relayedBytes ?? bytes), "relay credit belongs to the current peer link")
            peerLinks[peer]?.relayedBytes -= bytes
            updateBackpressure(peer)
        case .liveness(let verdict): shard.livenessChanged(verdict, now: now)
        case .nodeEnded(let peer): shard.nodeEnded(peer)
        case .peerDistrusted(let peer): shard.distrust(peer)
        case .handOver: shard.balancer.handOver()
        case .revive: shard.balancer.revive()
        case .clock(let peer, let wall, let sequence):
            shard.receive(clock: wall, sequence: sequence, from: peer, now: now)
        case .digestsDiffer(let peer): shard.leaders.compareGroups(with: peer)
        case .message(let kind, let content, let group, let peer):
            do throws(DecodingFailure) {
                try shard.receive(kind, content, group: group, from: peer)
            } catch {
                refuse(peer, error)
            }
        case .startHistoriesDone(let id):
            invariant(
                id > lastCompletedID && id <= lastRequestedID, "the main shard answers a worker's requests in order")
            lastCompletedID = id
        case .isLive(let locations, let requestID):
            livenessReplies.append(.live(shard.lifecycle.isLive(locations), requestID: requestID))
        case .relocated(let relocations): shard.lifecycle.relocated(relocations)
        case .scrubbed(let report): shard.repair.scrubbed(report)
        case .task(let task): task(shard)
        }
    }

    // MARK: Opening connections

    /// Opens a dormant connection and asks the peer's worker to do the same, because only one of them can dial.
    private func openConnection(to peer: NodeID) {
        guard let link = peerLinks[peer], link.isDormant else { return }
        peerLinks[peer]?.isDormant = false
        changedRoutes.append((peer, link.route))
        var outbox = PeerOutbox()
        outbox.append(.workerConnection, group: .topology) { $0.write(UInt64(shard.number)) }
        for payload in outbox.take() { relay(payload, to: peer, link: link.number) }
    }

    /// Opens the connections that an election would need. A small cluster opens all of them.
    private func connectGroupMembers() {
        connectedMemberCount = shard.peers.groupMembers.count
        for peer in shard.peerNodes where !shard.peers.isLargeCluster || shard.peers.groupMembers.contains(peer) {
            openConnection(to: peer)
        }
    }

    private func relay(_ payload: Bytes, to peer: NodeID, link: UInt64) {
        shard.requests.append(.relay(payload, to: peer, link: link))
        peerLinks[peer]?.relayedBytes += payload.count
        updateBackpressure(peer)
    }

    // MARK: From the worker's own connections

    /// Handles a payload from the worker's own connection, after the peer's earlier messages on the main connection.
    package func receive(_ payload: Bytes, over route: PeerRoute, now: Instant) {
        let peer = route.peer.node
        guard peerLinks[peer]?.route == route else { return }
        shard.advance(to: now)
        guard peerLinks[peer]?.add(payload) ?? false else { return reset(peer, .overflow) }
        receiveWaiting(from: peer)
    }

    private func receiveWaiting(from peer: NodeID) {
        do throws(DecodingFailure) {
            while let payload = try peerLinks[peer]?.next() {
                guard shard.receive(payload, from: peer, now: shard.now) else { return reset(peer, .notUnderstood) }
            }
        } catch {
            refuse(peer, error)
        }
    }

    /// Returns whether the connection's backpressure changed, in which case the worker must be flushed.
    package func setBackedUp(_ route: PeerRoute, _ isBackedUp: Bool, now: Instant) -> Bool {
        let peer = route.peer.node
        guard let link = peerLinks[peer], link.route == route, link.isBackedUp != isBackedUp else { return false }
        shard.advance(to: now)
        peerLinks[peer]?.isBackedUp = isBackedUp
        shard.requests.append(.backedUp(peer, isBackedUp, link: link.number))
        updateBackpressure(peer)
        return true
    }

    /// Asks the main shard to reset the whole peer link, because a link that stays up must not lose messages.
    package func connectionLost(_ route: PeerRoute, _ reason: PeerLinkDownReason) {
        if peerLinks[route.peer.node]?.route == route { reset(route.peer.node, reason) }
    }

    private func refuse(_ peer: NodeID, _ failure: DecodingFailure) {
        shard.output.events.append(.malformedMessage(from: peer, "\(failure)"))
        reset(peer, .notUnderstood)
    }

    private func reset(_ peer: NodeID, _ reason: PeerLinkDownReason) {
        guard let link = peerLinks[peer] else { return }
        peerLinks[peer] = nil
        if link.route != nil { changedRoutes.append((peer, nil)) }
        shard.requests.append(.resetLink(peer, link: link.number, reason))
    }

    private func updateBackpressure(_ peer: NodeID) {
        guard let link = peerLinks[peer] else { return }
        let isFull = link.isBackedUp || link.relayedBytes >= shard.configuration.tickBytesLimit
        shard.setBackedUp(peer, isFull, now: shard.now)
    }

    // MARK: The end of a tick

    /// Divides the result of `Shard.flush` between the worker's thread and the main shard.
    package func route(_ tick: ShardOutput) -> WorkerOutput {
        var result = WorkerOutput()
        if connectedMemberCount != shard.peers.groupMembers.count { connectGroupMembers() }
        if !tick.reads.isEmpty || !tick.snapshotWork.isEmpty {
            var work = ShardOutput()
            work.reads = tick.reads
            work.snapshotWork = tick.snapshotWork
            result.work.append(work)
        }
        hold(tick)
        while let first = heldOutputs.first, first.awaitedRequestID <= lastCompletedID {
            heldOutputs.popFirst()
            result.work.append(release(first))
        }
        if shard.leaders.takeDigestChange() {
            for peer in shard.peerNodes { shard.requests.append(.digests(peer, shard.leaders.ownDigests(for: peer))) }
        }
        swap(&result.routes, &changedRoutes)
        result.report = report(tick)
        return result
    }

    private func hold(_ tick: ShardOutput) {
        invariant(tick.records.isEmpty == (tick.ticket == 0), "a tick has a ticket exactly if it writes records")
        var next = HeldOutput(livenessReplies: livenessReplies)
        livenessReplies = []
        next.work.records = tick.records
        next.work.ticket = tick.ticket
        next.work.releases = tick.releases
        for (peer, payload) in tick.payloads {
            if let number = peerLinks[peer]?.number { next.payloads.append((peer, number, payload)) }
        }
        if let needs = shard.startHistories.takeRequest() {
            lastRequestedID += 1
            next.awaitedRequestID = lastRequestedID
            shard.requests.append(.startHistories(needs, id: lastRequestedID))
        }
        if !next.work.isEmpty || !next.payloads.isEmpty || !next.livenessReplies.isEmpty || next.awaitedRequestID > 0 {
            heldOutputs.append(next)
        }
    }

    private func release(_ due: HeldOutput) -> ShardOutput {
        var work = due.work
        for (peer, number, payload) in due.payloads where peerLinks[peer]?.number == number {
            let isDormant = peerLinks[peer]?.isDormant ?? false
            if peerLinks[peer]?.route == nil || isDormant && WorkerPeerLink.onlyAnnouncesLeaders(payload) {
                relay(payload, to: peer, link: number)
            } else {
                if isDormant { openConnection(to: peer) }
                if let announcement = peerLinks[peer]?.takeMarkPayload() { work.payloads.append((peer, announcement)) }
                work.payloads.append((peer, payload))
            }
        }
        shard.requests += due.livenessReplies
        return work
    }

    private func report(_ tick: ShardOutput) -> WorkerReport? {
        var report = WorkerReport(shard: shard.number, requests: shard.requests)
        shard.requests = []
        report.output.shard = shard.number
        report.output.leaderChanges = tick.leaderChanges
        report.output.votes = tick.votes
        report.output.gatewayMessages = tick.gatewayMessages
        report.byteCount = tick.gatewayMessages.reduce(0) { $0 + $1.payload.count }
        report.output.events = tick.events
        for (_, service) in shard.services {
            guard let (output, bytes) = service.takeWorkerOutput() else { continue }
            report.output.serviceOutputs.append(output)
            report.byteCount += bytes
        }
        return report.requests.isEmpty && report.output.isEmpty ? nil : report
    }
}
