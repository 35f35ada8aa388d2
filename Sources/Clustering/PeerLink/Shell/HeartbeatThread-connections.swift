import Logging
import Primitives

extension HeartbeatThread {
    // MARK: - Opening

    func expiry(of connection: HeartbeatConnection) -> Instant {
        if case .connecting = connection.phase { return connection.since + configuration.limits.connectTimeout }
        return connection.since + configuration.limits.handshakeTimeout
    }

    /// Dials the peers whose backoff has expired, and redials those that have been silent too long. TCP retransmission
    /// backs off for seconds, so an old connection would be slow to notice that a partition has healed.
    func dialDuePeers(now: Instant) {
        for index in peers.indices {
            if let connection = peers[index].outbound, connection.peer != nil {
                let timeout = configuration.limits.silentLinkTimeout
                guard now - connection.since >= timeout, silence(of: peers[index].node, now: now) >= timeout else {
                    continue
                }
                drop(&peers[index].outbound, .closing)
                peers[index].dialAt = now
            }
            if peers[index].outbound == nil && now >= peers[index].dialAt { dial(index, now: now) }
        }
    }

    private func dial(_ index: Int, now: Instant) {
        let node = peers[index].node
        guard let candidate = service.nextAddress(of: node, for: .heartbeat) else {
            peers[index].dialAt = now + peers[index].backoff.pause()
            return
        }
        guard let address = SocketAddressBytes(resolving: candidate, numericOnly: true) else {
            return handleFailedDial(index, "\(candidate.host) is not an IP address", now: now)
        }
        do throws(SocketFailure) {
            let descriptor = try SystemSocket.connect(to: address, from: local)
            peers[index].outbound = HeartbeatConnection(
                descriptor: descriptor, target: node, phase: .connecting, since: now)
        } catch {
            handleFailedDial(index, error.description, now: now)
        }
    }

    private func silence(of node: NodeID, now: Instant) -> Interval {
        service.withShared { $0.liveness.silence(of: node, now: now) }
    }

    /// Skips the dial backoff for a peer that is known to be alive.
    func dialNow(_ node: NodeID) {
        guard let index = peers.firstIndex(where: { $0.node == node }), peers[index].outbound == nil else { return }
        peers[index].backoff.reset()
        peers[index].dialAt = MonotonicClock.now()
    }

    func expire(now: Instant) {
        for index in peers.indices {
            guard let connection = peers[index].outbound, connection.peer == nil else { continue }
            if now >= expiry(of: connection) {
                let wasConnecting = if case .connecting = connection.phase { true } else { false }
                connection.lastError = "no answer"
                connectionLost(connection, isSilent: !wasConnecting, now: now)
                // Redial at once, because the timeout has replaced the backoff. An initial member that returns with an
                // empty disk waits only one redial interval before it bootstraps a second cluster.
                if wasConnecting { peers[index].dialAt = now }
            }
        }
        for connection in unauthenticated where now >= expiry(of: connection) { connection.close() }
        unauthenticated.removeAll { $0.isClosed }
    }

    /// Accepts only a few connections, so that their preambles are read before the next ones count against the limit.
    /// Hundreds arrive at once when a node of a large cluster starts.
    func acceptBatch() {
        do throws(SocketFailure) {
            for _ in 0..<16 {
                guard let descriptor = try SystemSocket.accept(listener) else { return }
                if unauthenticated.count >= configuration.limits.unauthenticatedConnections {
                    SystemSocket.close(descriptor)
                    continue
                }
                unauthenticated.append(
                    HeartbeatConnection(
                        descriptor: descriptor, target: nil, phase: .preamble([]), since: MonotonicClock.now()))
            }
        } catch {
            // Out of descriptors or memory. The connection stays in the listen backlog, so try again shortly.
            listenerMutedUntil = MonotonicClock.now() + .milliseconds(100)
            service.logger.error("cannot accept peer connections: \(error)")
        }
    }

    /// Numbers a connection whose handshake begins, and returns this node's side of that handshake.
    private func beginHandshake(_ connection: HeartbeatConnection) -> PeerHandshake.Parameters {
        connection.number = order.begin()
        return configuration.parameters(.heartbeat, cluster: cluster, attempt: connection.number, using: &randomness)
    }

    // MARK: - Events

    func handlePollEvent(_ connection: HeartbeatConnection) {
        switch connection.phase {
        case .connecting: finishConnect(connection)
        case .preamble(let bytes): readPreamble(connection, bytes)
        case .handshake, .open: readFrames(connection)
        case .closed: break
        }
    }

    private func finishConnect(_ connection: HeartbeatConnection) {
        guard let target = connection.target else { return }
        let now = MonotonicClock.now()
        if let failure = SystemSocket.connectFailure(connection.descriptor) {
            connection.lastError = failure.description
            return connectionLost(connection, now: now)
        }
        service.withShared { _ = $0.listening.insert(target) }
        var handshake = PeerHandshake(dialling: target, beginHandshake(connection))
        let step = handshake.start()
        connection.phase = .handshake(handshake)
        connection.since = now
        guard connection.send(Bytes(PeerPreamble.bytes(.heartbeat))), connection.send(step.output) else {
            return connectionLost(connection, now: now)
        }
    }

    private func readPreamble(_ connection: HeartbeatConnection, _ bytes: [UInt8]) {
        let remainingCount = PeerPreamble.size - bytes.count
        let result = SystemSocket.read(
            connection.descriptor, into: UnsafeMutableRawBufferPointer(rebasing: buffer[0..<remainingCount]))
        guard case .bytes(let count) = result else {
            if case .wouldBlock = result { return }
            return connection.close()
        }
        let all = bytes + buffer[0..<count]
        guard all.count == PeerPreamble.size else {
            connection.phase = .preamble(all)
            return
        }
        switch all.withUnsafeBytes({ PeerPreamble.parse($0) }) {
        case .data: handOver(connection, toWorker: 0)
        case .worker:
            let worker = PeerPreamble.worker(in: all)
            guard worker <= configuration.workers else { return connection.close() }
            handOver(connection, toWorker: worker)
        case .heartbeat:
            var handshake = PeerHandshake(accepting: beginHandshake(connection))
            _ = handshake.start()
            connection.phase = .handshake(handshake)
        case nil:
            service.logger.warning("closed a connection to the peer port that did not use the peer protocol")
            connection.close()
        }
    }

    /// Passes an accepted data connection to a worker, or with 0 to the main loop.
    private func handOver(_ connection: HeartbeatConnection, toWorker worker: Int) {
        connection.phase = .closed
        guard let descriptors else { return handlers.adopt(connection.descriptor, worker: worker) }
        descriptors.share(connection.descriptor, tag: worker) { [handlers, service] result in
            switch result {
            case .success(let shared): handlers.adopt(shared.descriptor, worker: shared.tag)
            case .failure(let error): service.logger.error("cannot accept a peer connection: \(error)")
            }
        }
    }

    private func readFrames(_ connection: HeartbeatConnection) {
        // Limit the number of reads, so that one peer cannot monopolize the thread.
        for _ in 0..<16 {
            switch SystemSocket.read(connection.descriptor, into: buffer) {
            case .wouldBlock: return
            case .end:
                connection.lastError = "closed by the peer"
                return connectionLost(connection, now: MonotonicClock.now())
            case .failed(let failure):
                connection.recordFailure(failure)
                return connectionLost(connection, now: MonotonicClock.now())
            case .bytes(let count):
                process(connection, UnsafeRawBufferPointer(rebasing: buffer[0..<count]))
                if connection.isClosed || count < buffer.count { return }
            }
        }
    }

    private func process(_ connection: HeartbeatConnection, _ input: UnsafeRawBufferPointer) {
        do throws(PeerFrameFailure) {
            var offset = 0
            while !connection.isClosed, let frame = try connection.reader.next(input, at: &offset) {
                switch connection.phase {
                case .handshake(var handshake):
                    let step = handshake.receive(frame)
                    connection.phase = .handshake(handshake)
                    advanceHandshake(connection, step)
                case .open(let peer):
                    guard let verified = connection.authenticator.verify(frame) else { throw .notAuthentic }
                    try receive(verified, from: peer, connection)
                case .connecting, .preamble, .closed:
                    return
                }
            }
        } catch {
            service.logger.warning("closing a heartbeat connection: \(error)")
            connection.sendClose(.closing)
            dropLocally(connection, "\(error)")
        }
    }

    private func receive(
        _ frame: PeerFrame, from peer: AuthenticatedPeer, _ connection: HeartbeatConnection
    ) throws(PeerFrameFailure) {
        switch frame.kind {
        case .heartbeat where connection.target == nil:
            let heartbeat: Heartbeat
            do throws(DecodingFailure) {
                heartbeat = try frame.payload.withUnsafeBytes { buffer throws(DecodingFailure) in
                    var reader = ByteReader(buffer)
                    return try Heartbeat(decoding: &reader)
                }
            } catch {
                throw .payload(error)
            }
            invariant(
                peers.contains { $0.inbound === connection },
                "heartbeats are read only from a peer's current connection, or they could look like a rollback")
            guard heartbeat.node == peer.identity.node, heartbeat.incarnation == peer.identity.incarnation else {
                throw .payload(.invalid("the heartbeat came from another process"))
            }
            let now = MonotonicClock.now()
            service.withShared { shared in
                shared.logPositionTracker.heard(frame: heartbeat.frame, from: peer.identity)
                shared.liveness.heartbeat(heartbeat, now: now, into: &shared.verdicts)
            }
        case .farewell:
            let closeReason: PeerCloseReason
            do throws(DecodingFailure) {
                closeReason = try PeerCloseReason(decoding: frame.payload)
            } catch {
                throw .payload(error)
            }
            if closeReason == .stopping { service.stopping(peer.identity.node, peer.identity.incarnation) }
            dropLocally(connection, "the peer closed the connection: \(closeReason)")
        default:
            throw .unexpected(frame.kind)
        }
    }

    // MARK: - Handshake

    private func advanceHandshake(_ connection: HeartbeatConnection, _ step: HandshakeStep) {
        var step = step
        if case .authenticated(let peer) = step.outcome, case .handshake(var handshake) = connection.phase {
            if let refusal = refusal(of: peer, connection) {
                step = handshake.refuse(refusal)
            } else {
                step = handshake.accept(bootstrap: Bytes())
                connection.reader.limit = handshake.frameLimit
            }
            connection.phase = .handshake(handshake)
        }
        let isSent = connection.send(step.output)
        switch step.outcome {
        case .pending, .authenticated:
            if !isSent { connectionLost(connection, now: MonotonicClock.now()) }
        case .established(let peer, _): opened(connection, peer)
        case .refused(let refusal): dropLocally(connection, "refused: \(refusal)")
        case .refusedByPeer(let refusal):
            service.withShared { $0.recordRefusal(refusal) }
            dropLocally(connection, "refused by the peer: \(refusal)")
        }
    }

    /// Returns why an authenticated connection is refused, such as an unknown node or a stale process; nil to accept.
    private func refusal(of peer: AuthenticatedPeer, _ connection: HeartbeatConnection) -> PeerRefusal? {
        let node = peer.identity.node
        let isPeer = peers.contains { $0.node == node }
        let storedRefusal = service.withShared { shared in
            let refusal = shared.refusal(of: peer.identity)
            // Ask the delegate whether to admit an unknown node, or whether an earlier refusal still applies.
            if !isPeer || refusal != nil { shared.queueForAdmission(unknownPeer: peer) }
            return refusal
        }
        if let storedRefusal { return storedRefusal }
        guard isPeer else {
            return PeerRefusal(.unknownNode, "\(node) is not a peer of \(configuration.identity.node)")
        }
        if let current = peers.first(where: { $0.node == node })?.inbound?.peer?.identity,
            current.directoryID != peer.identity.directoryID, case .up = service.status(of: node)
        {
            return .duplicateNode(node)
        }
        if let knownIncarnation = service.incarnation(of: node), knownIncarnation > peer.identity.incarnation {
            return .staleIncarnation(peer.identity, by: knownIncarnation)
        }
        guard connection.target == nil, let index = peers.firstIndex(where: { $0.node == node }) else { return nil }
        if let current = peers[index].inbound?.peer, current.identity.incarnation == peer.identity.incarnation,
            current.attempt >= peer.attempt
        {
            return PeerRefusal(.stale, "a newer connection from \(node) is open")
        }
        return nil
    }

    private func opened(_ connection: HeartbeatConnection, _ peer: AuthenticatedPeer) {
        let now = MonotonicClock.now()
        let node = peer.identity.node
        guard let index = peers.firstIndex(where: { $0.node == node }) else { return connection.close() }
        // Drop a superseded connection: its old heartbeats would make the peer's log appear to have been rolled back.
        if connection.target == nil && !order.open(connection.number, with: node) { return connection.close() }
        if case .handshake(let handshake) = connection.phase { connection.authenticator = handshake.authenticator }
        connection.phase = .open(peer)
        connection.since = now
        connection.reader.limit = PeerFrame.maximumUnauthenticatedPayload
        if connection.target == nil {
            let host = SocketAddressBytes(connectedTo: connection.descriptor)?.host
            service.opened(.heartbeat, peer, .accepted(from: host))
            drop(&peers[index].inbound, .closing)
            peers[index].inbound = connection
            dialNow(node)
        } else {
            service.opened(.heartbeat, peer, .dialled)
            peers[index].backoff.reset()
            peers[index].lastLoggedError = nil
        }
    }

    /// Closes the connections of processes that have since been refused. They learn the reason when they redial.
    func dropRefused() {
        for index in peers.indices {
            if isRefused(peers[index].inbound) { drop(&peers[index].inbound, .closing) }
            if isRefused(peers[index].outbound) { drop(&peers[index].outbound, .closing) }
        }
    }

    private func isRefused(_ connection: HeartbeatConnection?) -> Bool {
        guard let peer = connection?.peer else { return false }
        return service.withShared { $0.refusal(of: peer.identity) != nil }
    }

    // MARK: - Closing

    /// Handles a failed connection. If it was open and the peer closed or reset it, the peer is suspected.
    func connectionLost(_ connection: HeartbeatConnection, isSilent: Bool = false, now: Instant) {
        if let peer = connection.peer, !connection.failedWithoutReset {
            service.withShared {
                $0.liveness.linkReset(peer.identity.node, peer.identity.incarnation, now: now, into: &$0.verdicts)
            }
            // Publish the verdict first, so that elections do not wait for the closing and logging below.
            notifyOfEvents()
        }
        if let target = connection.target, !isSilent { service.withShared { _ = $0.listening.remove(target) } }
        dropLocally(connection, connection.lastError ?? "lost")
    }

    /// Closes a connection without suspecting the peer, and schedules a redial if it was an outgoing one.
    private func dropLocally(_ connection: HeartbeatConnection, _ reason: String) {
        let wasOpen = connection.peer != nil
        connection.close()
        for index in peers.indices {
            if peers[index].inbound === connection { peers[index].inbound = nil }
            if peers[index].outbound === connection {
                peers[index].outbound = nil
                let now = MonotonicClock.now()
                if wasOpen { dialLater(index, reason, now: now) } else { handleFailedDial(index, reason, now: now) }
            }
        }
    }

    /// Handles a failed dial: tries the peer's next address at once, or backs off if all have failed.
    private func handleFailedDial(_ index: Int, _ reason: String, now: Instant) {
        guard let lastError = service.failed(peers[index].node, .heartbeat, reason) else {
            peers[index].dialAt = now
            return
        }
        dialLater(index, lastError, now: now)
    }

    /// Schedules the next dial, and logs the reason unless it repeats the last one.
    private func dialLater(_ index: Int, _ reason: String, now: Instant) {
        peers[index].dialAt = now + peers[index].backoff.pause()
        guard peers[index].lastLoggedError != reason else { return }
        peers[index].lastLoggedError = reason
        service.logger.info(
            "heartbeat connection to \(peers[index].node) at \(peers[index].endpoint.address): \(reason)")
    }

    func drop(_ connection: inout HeartbeatConnection?, _ closeReason: PeerCloseReason) {
        connection?.sendClose(closeReason)
        connection?.close()
        connection = nil
    }
}
