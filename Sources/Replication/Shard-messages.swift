package import Primitives

// What arrives over the peer links.
extension Shard {
    /// A payload of a peer. A malformed message ends the payload; the caller resets the link when false is returned.
    package func receive(_ payload: Bytes, from node: NodeID, now: Instant) -> Bool {
        self.now = now
        guard let peer = peers[node], !peer.isForeign, !peer.isOverruled else { return true }
        var reader = PeerPayloadReader(payload)
        var isAdmitted = peer.history.admitsMessages
        do {
            while let message = try reader.next() {
                guard isAdmitted || message.kind == .storeHistories else { continue }
                try receive(message.kind, message.content, group: message.group, from: node)
                guard message.kind == .storeHistories else { continue }
                guard let peer = peers[node], !peer.isOverruled else { return true }
                isAdmitted = peer.history.admitsMessages
            }
            return true
        } catch {
            output.events.append(.malformedMessage(from: node, "\(error)"))
            return false
        }
    }

    private func receive(
        _ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID
    ) throws(DecodingFailure) {
        switch kind {
        case .raft where stores.histories.isIsolated, .snapshot where stores.histories.isIsolated,
            .repair where stores.histories.isIsolated, .repairRequest where stores.histories.isIsolated:
            break
        case .storeHistories: try received(histories: content, from: node)
        case .raft: try received(raft: content, group: group, from: node)
        case .client, .leader, .leaderToLoop:
            try kind.groupKind.flatMap { service(for: $0) }?.receive(kind, content, group: group, from: node)
        case .topologyCommands: try received(topologyCommands: content, from: node)
        case .leadershipInquiry: try received(inquiry: content, from: node)
        case .leadershipDenial: try received(denial: content, from: node)
        case .leadershipNews: try received(news: content, from: node)
        case .gateway: output.gatewayMessages.append((node, 0, content))
        case .gatewayToLoop:
            let inner = try LoopContent(decoding: content)
            output.gatewayMessages.append((node, inner.shard, inner.content))
        case .snapshot: try received(snapshot: content, group: group, from: node)
        case .repairRequest: try received(repairRequest: content, group: group, from: node)
        case .repair: try received(repair: content, group: group, from: node)
        case .reachableNodes: try received(reachableNodes: content, from: node)
        case .logInquiry: tellLogEnds(to: node)
        case .logEnds: try received(logEnds: content, from: node)
        case .metadataInquiry: try received(metadataInquiry: content, from: node)
        case .absenceInquiry: try received(absenceInquiry: content, from: node)
        case .absenceAnswer: try received(absenceAnswer: content, from: node)
        case .metadataAnswer: try received(metadataAnswer: content, from: node)
        }
    }

    /// Sends bytes to the broker of another node's event loop.
    package func sendToGateway(of peer: NodeID, loop: UInt16, _ payload: Bytes) {
        let isFirst = loop == 0
        peers.outboxes[peer]?.outbox.append(
            isFirst ? .gateway : .gatewayToLoop, group: .topology, sizeHint: payload.count
        ) {
            if !isFirst { $0.write(loop) }
            $0.write(payload)
        }
    }
}
