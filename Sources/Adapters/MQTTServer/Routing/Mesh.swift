import Gateway
import MQTT
import MQTTStore
import NodeTypes
import Primitives
import Topology

/// Connects this gateway to all others of the cluster, for the in-memory state of MQTT clients: their filters, their
/// client identifiers, and the messages for them.
///
/// A *barrier* is a point in the outgoing streams that all reachable gateways must acknowledge. An unreachable gateway
/// is *skipped*: barriers and publishers do not wait for it.
///
/// It sends nothing until this gateway has a client or hears from another gateway.
final class Mesh {
    /// The unacknowledged bytes of a reachable gateway at which publishers wait.
    private static let window = 4 << 20
    /// The unacknowledged bytes of an unreachable gateway at which its stream is suspended.
    private static let maxRetainedBytes = 8 << 20
    /// A gateway that acknowledges nothing for this long counts as unreachable, although its node is up.
    private static let stallTimeout = Interval.seconds(3)
    private static let probeInterval = Interval.milliseconds(100)
    /// The probe interval for a gateway that has been unreachable for `stallTimeout`, and whose node is down.
    private static let slowProbeInterval = Interval.milliseconds(500)
    /// How long a gateway counts as running after its last frame, although its node counts as down.
    private static let silenceTimeout = Interval.seconds(1)
    /// The longest delay of an acknowledgement; see `MeshPeer.HeldAck`.
    static let holdLimit = Interval.seconds(1)

    private unowned let router: MQTTRouter
    private unowned let gateway: GatewayLoop
    private(set) var isActive = false
    /// Ascending by gateway.
    private(set) var peers: [MeshPeer] = []
    let processes: MeshProcesses
    private let relay: MeshRelay
    /// The number of local subscriptions that get all of their messages through the mesh.
    private var subscriptionCount = 0
    private var nextRenewal = Instant.zero
    private var lastBarrier: UInt64 = 0
    private var isBarrierOpen = false
    private var waiters = Ring<(barrier: UInt64, done: () -> Void)>()
    private var isDirty = false
    private var lastUnreachableAt: Instant?

    init(_ router: MQTTRouter, _ gateway: GatewayLoop) {
        self.router = router
        self.gateway = gateway
        processes = MeshProcesses(router, gateway)
        relay = MeshRelay(gateway)
    }

    var isCongested: Bool { peers.contains { $0.isReachable && $0.unacknowledgedBytes > Mesh.window } }

    // MARK: Sending

    /// Starts the streams to all gateways. Idempotent.
    func activate() {
        guard !isActive else { return }
        isActive = true
        gateway.invalidateRoutes()
        _ = processes.classifySender(gateway.node.incarnation, of: gateway.id.node)
        addPeers(of: gateway.id.node, loops: UInt16(clamping: gateway.configuration.eventLoops))
        syncPeersWithMembers()
    }

    func broadcast(_ record: MeshRecord) {
        for peer in peers { peer.append(record, now: gateway.now) }
        markDirty()
    }

    func send(_ record: MeshRecord, to peer: MeshPeer, isReliable: Bool) {
        guard isReliable || peer.isReachable else { return }
        peer.append(record, isReliable: isReliable, now: gateway.now)
        markDirty()
    }

    /// Calls `done` once every reachable gateway has processed all records sent so far, and this gateway has their
    /// state. `done` is never called synchronously.
    func afterBarrier(_ done: @escaping () -> Void) {
        activate()
        if !isBarrierOpen {
            lastBarrier += 1
            isBarrierOpen = true
        }
        waiters.append((lastBarrier, done))
        markDirty()
    }

    /// Like `afterBarrier`, but it also waits until the gateways that were skipped must have noticed their isolation.
    func afterBarrierAndLossDetection(_ done: @escaping () -> Void) {
        afterBarrier { [self] in
            guard let due = lastUnreachableAt.map({ $0 + FilterFreshness.lossDetectionTime }), due > gateway.now else {
                return done()
            }
            gateway.node.schedule(after: due - gateway.now) { [self] in afterBarrier(done) }
        }
    }

    /// Notes the gateways that the barrier of a new subscription has just skipped.
    func noteSkippedNodes(for session: MQTTSession) {
        for peer in peers where !peer.isReachable && router.voters.contains(peer.gatewayID.node) {
            processes.skipped(peer.gatewayID.node, for: session)
        }
    }

    /// Called when an MQTT store has applied commands, which may release held acknowledgements.
    func recheckHeldAcks() { if peers.contains(where: { !$0.heldAcks.isEmpty }) { markDirty() } }

    private func markDirty() {
        guard isActive && !isDirty else { return }
        isDirty = true
        gateway.requestFlush()
    }

    func flush() {
        guard isDirty else { return }
        isDirty = false
        isBarrierOpen = false
        renewLeases()
        var lowestConfirmedBarrier = lastBarrier
        for peer in peers {
            peer.seal(barrier: lastBarrier, now: gateway.now)
            // Drop the backlog: its publishers no longer wait, so later messages could overtake it via other gateways.
            if !peer.isReachable && (peer.hasReliableMessages || peer.unacknowledgedBytes > Mesh.maxRetainedBytes) {
                peer.suspend()
            }
            if peer.isReachable {
                lowestConfirmedBarrier = min(lowestConfirmedBarrier, peer.isSynchronized ? peer.confirmedBarrier : 0)
            }
            while let hold = peer.heldAcks.first, hold.store.hasApplied(hold.sequence) || hold.deadline <= gateway.now {
                peer.heldAcks.popFirst()
            }
            while peer.transmitted < peer.unacknowledged.count {
                let batch = peer.unacknowledged[peer.transmitted]
                peer.transmitted += 1
                transmit(.batch, to: peer, number: batch.number, batch.records)
            }
            if let kind = peer.pendingControlFrame.take()
                ?? (peer.processed != peer.acknowledged ? .acknowledgement : nil)
            {
                transmit(kind, to: peer, number: peer.sent.number)
            }
        }
        while let first = waiters.first, first.barrier <= lowestConfirmedBarrier {
            waiters.popFirst()
            first.done()
        }
        if waiters.isEmpty { waiters.removeAll() }
    }

    private func transmit(_ kind: MeshHeader.Kind, to peer: MeshPeer, number: UInt64, _ records: Bytes = Bytes()) {
        peer.acknowledged = peer.processed
        var frame = ByteWriter(capacity: 64 + records.count)
        frame.write(GatewayPayload.bridge.rawValue)
        MeshHeader(
            kind: kind, senderLoop: gateway.id.loop, senderProcess: gateway.node.incarnation,
            loops: UInt16(clamping: gateway.configuration.eventLoops), receiverLoop: peer.gatewayID.loop,
            receiverProcess: processes.incarnation(of: peer.gatewayID.node) ?? Incarnation(0),
            acknowledged: peer.acknowledged, position: MeshHeader.Position(epoch: peer.sent.epoch, number: number)
        ).encode(into: &frame)
        frame.write(records)
        relay.send(frame.take(), to: peer.gatewayID, triesAllRelays: kind == .probe)
    }

    // MARK: Leases

    func countSubscriptions(_ change: Int) {
        if subscriptionCount == 0 && change > 0 {
            for peer in peers { peer.lease.neededSince = gateway.node.instant }
            nextRenewal = .zero
        }
        subscriptionCount += change
    }

    private var isRenewalDue: Bool { subscriptionCount > 0 && gateway.now >= nextRenewal }

    private func renewLeases() {
        guard isRenewalDue else { return }
        let now = gateway.node.instant
        nextRenewal = gateway.now + MeshLease.renewalInterval
        for peer in peers where peer.gatewayID.node != gateway.id.node && isResponsive(peer) {
            transmit(.leaseRequest, to: peer, number: now.nanoseconds)
        }
    }

    private func grantLease(to peer: MeshPeer, request: UInt64) {
        guard isResponsive(peer), peer.isSynchronized, !peer.hasUnreportedGap else { return }
        peer.lease.grant(now: gateway.node.instant)
        transmit(.leaseGrant, to: peer, number: request)
    }

    // MARK: Receiving

    /// - Parameter payload: a payload without its first byte.
    func receive(_ payload: Bytes, from neighbour: NodeID) throws(DecodingFailure) {
        guard let arrival = try relay.receive(payload, from: neighbour) else { return }
        let frame = arrival.frame
        let node = arrival.sender
        let (header, start) = try frame.decode { reader throws(DecodingFailure) in
            (try MeshHeader(decoding: &reader), reader.offset)
        }
        activate()
        switch processes.classifySender(header.senderProcess, of: node) {
        case .current: break
        case .successor: removePeers(of: node)
        case .outdated: return
        }
        addPeers(of: node, loops: header.loops)
        let sender = GatewayID(node: node, loop: header.senderLoop)
        guard let peer = peers.first(where: { $0.gatewayID == sender }) else { return }
        markDirty()
        if !gateway.node.isUp(node) {
            if !peer.isReachable && !isAlive(peer) { peer.lastProgress = gateway.now }
            peer.heardWhileDownAt = gateway.now
        }
        if peer.isSuspended { beginStream(to: peer) }
        defer { updateReachability(peer) }
        // The frame is for an earlier incarnation of this node. Any reply tells the sender the current one.
        guard header.receiverLoop == gateway.id.loop,
            header.receiverProcess == Incarnation(0) || header.receiverProcess == gateway.node.incarnation
        else {
            peer.pendingControlFrame = peer.pendingControlFrame ?? .acknowledgement
            return
        }
        peer.acknowledge(header.acknowledged, now: gateway.now)
        switch header.kind {
        case .acknowledgement: break
        case .resend: peer.transmitted = 0
        case .leaseRequest: grantLease(to: peer, request: header.position.number)
        case .leaseGrant:
            peer.lease.receiveGrant(
                requestedAt: min(Instant(nanoseconds: header.position.number), gateway.node.instant))
        case .probe:
            peer.pendingControlFrame =
                peer.received < header.position ? .resend : peer.pendingControlFrame ?? .acknowledgement
        case .batch:
            if header.position.epoch > peer.received.epoch && header.position.number == 1 {
                peer.received = MeshHeader.Position(epoch: header.position.epoch)
                // Batches of the previous stream are still processed, but no longer acknowledged.
                for index in 0..<peer.inbox.count { peer.inbox[index].number = 1 }
                peer.heldAcks.removeAll()
            }
            guard header.position.epoch == peer.received.epoch, header.position.number == peer.received.number + 1
            else { return }
            peer.received = header.position
            peer.inbox.append((header.position.number, frame[start..<frame.count]))
            if peer.inbox.count == 1 { process(peer) }
        }
    }

    /// Processes a gateway's batches until the time slice is spent, and continues in a later one.
    private func process(_ peer: MeshPeer) {
        while let (number, records) = peer.inbox.first, peers.contains(where: { $0 === peer }) {
            guard !router.timeSlices.isSpent else { return router.timeSlices.wait { [self] in process(peer) } }
            let end = try? records.decode { reader throws(DecodingFailure) in
                while !reader.isAtEnd && !router.timeSlices.isSpent {
                    handle(try MeshRecord(decoding: &reader, in: records), from: peer, batch: number)
                }
                return reader.offset
            }
            if end == nil { router.logUndecodable(from: peer.gatewayID.node) }
            if let end, end < records.count {
                peer.inbox[0].records = records[end..<records.count]
            } else {
                peer.inbox.popFirst()
            }
            markDirty()
        }
    }

    private func handle(_ record: MeshRecord, from peer: MeshPeer, batch: UInt64) {
        func hold(for store: MQTTStoreClient, _ sequence: UInt64) {
            guard !store.hasApplied(sequence) else { return }
            if let last = peer.heldAcks.last, last.batch == batch, last.store === store, last.sequence >= sequence {
                return
            }
            let deadline = gateway.node.instant + Mesh.holdLimit
            peer.heldAcks.append(MeshPeer.HeldAck(batch: batch, store: store, sequence: sequence, deadline: deadline))
        }
        router.timeSlices.charge(1)
        switch record {
        case .stateBegins(let hasMissed):
            for host in router.hostsInOrder {
                host.interests.markStale(peer)
                if hasMissed { host.closeReliableSubscribers(among: nil) }
            }
        case .stateEnds:
            for host in router.hostsInOrder { host.interests.remove(peer, onlyStale: true) }
            // The peer's subscribers may have missed messages that this process routed before it knew them.
            if !peer.isSynchronized && peer.hasSubscribed && router.hasRouted {
                sendState(to: peer, reportingGap: true)
            }
            peer.isSynchronized = true
        case .interest(let vhost, let filter, let interest):
            let host = router.host(vhost)
            host.interests.set(interest, in: filter, of: peer)
            router.timeSlices.charge(TimeSliceScheduler.filterChangeCost)
            peer.hasSubscribed = true
            // Delay the acknowledgement, or the subscriber's read could miss retained messages that are not stored yet.
            if !interest.isEmpty { hold(for: host.store, host.store.lastRetained) }
        case .claim(let vhost, let clientID, let stamp):
            let host = router.host(vhost)
            host.handleRemoteClaim(clientID, stamp: stamp, by: peer.gatewayID)
            // Delay the acknowledgement until the store has the old connection's acknowledgements and its disconnect.
            hold(for: host.store, host.store.lastDisconnect)
        case .storeFilters(let vhost, let store, let version):
            router.host(vhost).store.freshness.require(.init(store: store, number: version))
        case .message(let vhost, let origin, let message):
            let mayBeLate =
                origin != nil && peer.gatewayID.node != gateway.id.node && subscriptionCount > 0
                && peer.lease.hasLapsed(at: gateway.node.instant)
            router.host(vhost).receive(message.compacted(), origin: origin, mayBeLate: mayBeLate)
        case .forwarded(let origin): _ = router.forwarded.admit(origin)
        }
    }

    // MARK: Peers

    private func addPeers(of node: NodeID, loops: UInt16) {
        guard peers.count(where: { $0.gatewayID.node == node }) < Int(loops) - (node == gateway.id.node ? 1 : 0)
        else {
            return
        }
        for gatewayID in (0..<loops).map({ GatewayID(node: node, loop: $0) }) where gatewayID != gateway.id {
            let position = peers.partitioningIndex { $0.gatewayID >= gatewayID }
            guard position == peers.count || peers[position].gatewayID != gatewayID else { continue }
            let peer = MeshPeer(gatewayID, now: gateway.now)
            peers.insert(peer, at: position)
            beginStream(to: peer)
            peer.isReachable = isResponsive(peer)
            noteReachability(of: peer)
            nextRenewal = .zero
        }
    }

    private func removePeers(of node: NodeID) {
        for peer in peers where peer.gatewayID.node == node {
            for host in router.hostsInOrder { host.interests.remove(peer, onlyStale: false) }
        }
        peers.removeAll { $0.gatewayID.node == node }
        markDirty()
    }

    private func beginStream(to peer: MeshPeer) {
        peer.beginStream(epoch: router.nextEpoch(), now: gateway.now)
        sendState(to: peer, reportingGap: false)
    }

    private func sendState(to peer: MeshPeer, reportingGap: Bool) {
        peer.beginState(reportingGap: reportingGap, now: gateway.now)
        for host in router.hostsInOrder { host.forEachStateRecord { peer.append($0, now: gateway.now) } }
        peer.append(.stateEnds, now: gateway.now)
        markDirty()
    }

    /// Adds the nodes that have joined the cluster, and removes those that have left it. Only a node's main event loop
    /// is added here; its frames report the number of loops.
    private func syncPeersWithMembers() {
        let members = gateway.node.members
        for node in members where node != gateway.id.node { addPeers(of: node, loops: 1) }
        // Do not use `members`, which is incomplete while a restarted node replays its metadata. A stream that only one
        // end has dropped would never restart.
        for node in Set(peers.map(\.gatewayID.node)).sorted()
        where node != gateway.id.node && gateway.node.topology.isForgotten(node) && !gateway.node.isUp(node) {
            processes.remove(node)
            removePeers(of: node)
        }
    }

    private func isAlive(_ peer: MeshPeer) -> Bool {
        if gateway.node.isUp(peer.gatewayID.node) { return true }
        return peer.heardWhileDownAt.map { gateway.now < $0 + Mesh.silenceTimeout } == true
            && !processes.hasEnded(peer.gatewayID.node)
    }

    private func isResponsive(_ peer: MeshPeer) -> Bool {
        let isStalled = peer.awaitsResponse && gateway.now - peer.lastProgress > Mesh.stallTimeout
        return isAlive(peer) && !isStalled && !peer.isSuspended
    }

    /// Whether a gateway that does not respond may be skipped. The fault may also be this node's own.
    private func maySkip(_ peer: MeshPeer) -> Bool {
        processes.hasEnded(peer.gatewayID.node)
            || !peer.lease.isEitherValid(at: gateway.now) && !router.isBrieflyIsolated
    }

    private func updateReachability(_ peer: MeshPeer) {
        let isReachable = isResponsive(peer) || peer.isReachable && !maySkip(peer)
        guard isReachable != peer.isReachable else { return }
        peer.isReachable = isReachable
        noteReachability(of: peer)
        markDirty()
    }

    private func noteReachability(of peer: MeshPeer) {
        if !peer.isReachable { lastUnreachableAt = gateway.now }
        peer.giveUpDeadline = peer.isReachable ? nil : gateway.now + MeshProcesses.giveUpTimeout
    }

    func peerLinkChanged(_ node: NodeID) {
        guard isActive else { return }
        syncPeersWithMembers()
        processes.checkForEnd(node)
        for peer in peers where peer.gatewayID.node == node {
            if gateway.node.isUp(node) && !peer.isReachable { peer.lastProgress = gateway.now }
            probe(peer)
            updateReachability(peer)
        }
    }

    func tick() {
        guard isActive else { return }
        syncPeersWithMembers()
        for node in gateway.node.members { processes.checkForEnd(node) }
        for peer in peers {
            if isProbeDue(peer) { probe(peer) }
            updateReachability(peer)
            guard let due = peer.giveUpDeadline, due <= gateway.now else { continue }
            peer.giveUpDeadline = nil
            if peer.gatewayID.node != gateway.id.node { processes.giveUp(on: peer.gatewayID.node) }
        }
        if isRenewalDue { markDirty() }
        recheckHeldAcks()
    }

    /// Probes also find a relay to a node that is down, and keep it in use.
    private func isProbeDue(_ peer: MeshPeer) -> Bool {
        let idleTime = gateway.now - max(peer.lastProgress, peer.lastProbe)
        guard !gateway.node.isUp(peer.gatewayID.node) else {
            return peer.awaitsResponse && idleTime >= Mesh.probeInterval
        }
        let isLongGone = !peer.isReachable && lastUnreachableAt.map { gateway.now - $0 > Mesh.stallTimeout } == true
        return processes.mayBeRunning(peer.gatewayID.node)
            && idleTime >= (isLongGone ? Mesh.slowProbeInterval : Mesh.probeInterval)
    }

    private func probe(_ peer: MeshPeer) {
        peer.lastProbe = gateway.now
        peer.pendingControlFrame = peer.pendingControlFrame == .resend ? .resend : .probe
        markDirty()
    }
}
