package import Primitives

extension Shard {
    /// Handles a peer's payload. Stops at a malformed message and returns false; the caller then resets the peer link.
    package func receive(_ payload: Bytes, from node: NodeID, now: Instant) -> Bool {
        advance(to: now)
        guard let peer = peers[node], !peer.standing.isIgnored else { return true }
        var reader = PeerPayloadReader(payload)
        var isAdmitted = peer.startHistoryCheck.admitsMessages
        do {
            while let message = try reader.next() {
                guard isAdmitted || message.kind == .startHistories else { continue }
                try receive(message.kind, message.content, group: message.group, from: node)
                guard message.kind == .startHistories else { continue }
                guard let peer = peers[node], !peer.standing.isDistrusted else { return true }
                isAdmitted = peer.startHistoryCheck.admitsMessages
            }
            return true
        } catch {
            output.events.append(.malformedMessage(from: node, "\(error)"))
            return false
        }
    }

    /// Handles one message from a peer whose data directory has passed the rollback checks.
    func receive(_ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure) {
        if !workers.isEmpty, try workers.forward(kind, content, group: group, from: node) { return }
        switch kind {
        case .mark, .workerConnection: throw .invalid("peer message kind")
        case .raft where !trust.mayReplicate, .snapshot where !trust.mayReplicate,
            .repair where !trust.mayReplicate, .repairRequest where !trust.mayReplicate:
            break
        case .startHistories: try startHistories.receive(startHistories: content, from: node)
        case .counts: try counts.receive(counts: content, from: node)
        case .electionRequest:
            if let leader = try lateLeaders.receive(electionRequest: content, group: group) {
                giveUp(leader, in: group)
            }
        case .raft: try received(raft: content, group: group, from: node)
        case .client, .leader, .leaderToLoop:
            try kind.groupKind.flatMap { service(for: $0) }?.receive(kind, content, group: group, from: node)
        case .topologyCommands: try metadataProposer.receive(topologyCommands: content, from: node)
        case .leadershipRequest: try leaders.receive(request: content, from: node)
        case .leadershipDenial: try leaders.receive(denial: content, from: node)
        case .leaderAnnouncement: try leaders.receive(announcement: content, from: node)
        case .gateway: output.gatewayMessages.append((node, 0, content))
        case .gatewayToLoop:
            let inner = try LoopContent(decoding: content)
            output.gatewayMessages.append((node, inner.loop, inner.content))
        case .snapshot: try received(snapshot: content, group: group, from: node)
        case .repairRequest: try repair.receive(repairRequest: content, group: group, from: node)
        case .repair: try repair.receive(repair: content, group: group, from: node)
        case .reachableNodes: try balancer.receive(reachableNodes: content, from: node)
        case .logEndsRequest: lossRecovery.sendLogEnds(to: node)
        case .logEnds:
            let ends = try LogEnd.decode(content)
            lossRecovery.recordLogEnds(ends, from: node)
            verifier.note(ends, from: node)
        case .metadataRequest: try metadataQueries.receive(metadataRequest: content, from: node)
        case .absenceRequest: try absences.receive(absenceRequest: content, from: node)
        case .absenceAnswer: try absences.receive(absenceAnswer: content, from: node)
        case .metadataAnswer: try metadataQueries.receive(metadataAnswer: content, from: node)
        }
    }

    private func received(snapshot content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure) {
        let message = try SnapshotMessage(decoding: content, group: group)
        guard let replica = replicas[group] else { return }
        idle.wake(replica)
        lossRecovery.skipForgottenTerms(replica)
        switch message {
        case .offer(let offer): snapshotReceiver.receiveOffer(offer, replica, from: node)
        case .request(let snapshotID, let after, let offset):
            guard replicatesTo(node, replica),
                snapshotSender.partRequested(replica, snapshotID, after: after, offset: offset, to: node)
            else { return }
            // A request for a part of the snapshot acknowledges the previous part, which frees its flow-control credit.
            catchUps.enqueue(replica, of: node, from: .zero)
        case .entries(let snapshotID, let after, let through, let entries):
            snapshotReceiver.receiveEntries(entries, snapshotID, after: after, through: through, replica, from: node)
        case .chunk(let snapshotID, let offset, let bytes):
            snapshotReceiver.receiveChunk(bytes, snapshotID, offset: offset, replica, from: node)
        }
    }

    /// Sends a payload to the client-facing layer (gateway) of an event loop on another node.
    package func sendToGateway(of peer: NodeID, loop: UInt16, _ payload: Bytes) {
        let isFirstLoop = loop == 0
        peers.send(
            isFirstLoop ? .gateway : .gatewayToLoop, group: .topology, to: peer, sizeHint: payload.count
        ) {
            if !isFirstLoop { $0.write(loop) }
            $0.write(payload)
        }
    }
}
