public import Primitives
public import QuorumQueue

extension LeaderPort {
    /// The total size of bodies, in bytes, at which a message to a gateway is sent and a new one is started.
    static let messageSize = 1 << 20
    /// The number of pending `applied` events above which those of each session are coalesced.
    static let reportLimit = 1_024

    /// Buffers the effects of an applied entry for the attached gateways. Other gateways are brought up to date from
    /// the state machine when they resume.
    public mutating func perform(_ effects: [QueueEffect]) {
        guard isCaughtUp, !gateways.isEmpty else { return }
        for effect in effects {
            switch effect {
            case .applied(let id, let through):
                guard let place = streaming(id) else { continue }
                gateways[place].applied.append((id.number, through))
            case .outcome(let id, let sequence, let outcome):
                guard let place = streaming(id) else { continue }
                gateways[place].events.append(.outcome(session: id.number, sequence: sequence, outcome))
            case .refused(let id, let reason):
                guard let place = streaming(id) else { continue }
                gateways[place].events.append(.refused(session: id.number, reason))
            case .outOfSequence(let id, let expected):
                guard let place = streaming(id) else { continue }
                gateways[place].events.append(.outOfSequence(session: id.number, expected: expected))
            case .sessionClosed(let id):
                guard let place = streaming(id) else { continue }
                gateways[place].events.append(.sessionClosed(session: id.number))
            case .consumerGone(let id):
                guard let place = streaming(id.session) else { continue }
                // The gateway must learn that the messages were requeued before it treats a transaction as committed.
                gateways[place].events.append(.consumerGone(session: id.session.number, consumer: id.number))
                gateways[place].replaced.append((id.session.number, id.number))
            case .deliver(let delivery):
                guard let place = streaming(delivery.consumer.session) else { continue }
                gateways[place].deliveries.append(delivery)
            case .activity(let id, let isActive):
                guard let place = streaming(id.session) else { continue }
                gateways[place].events.append(
                    .creditStatus(
                        session: id.session.number, consumer: id.number, skippedThrough: 0, isActive: isActive))
            case .stays: break
            }
        }
    }

    private func streaming(_ session: SessionID) -> Int? {
        let place = place(of: session.gateway)
        guard place < gateways.count, gateways[place].id == session.gateway, gateways[place].phase == .streaming,
            gateways[place].incarnation == session.incarnation
        else { return nil }
        return place
    }

    /// Appends the messages that can be sent now. Call it at the end of a loop tick and when bodies have been read.
    /// - Parameters:
    ///   - isBackedUp: whether the peer link to a node is congested. Deliveries then wait, but answers are sent.
    ///   - byteLimit: the budget for bodies per gateway. The rest waits for another flush; see `isPostponed`.
    public mutating func flush(
        from source: inout some MessageBodySource, isBackedUp: (NodeID) -> Bool, byteLimit: Int = .max,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        for place in gateways.indices where gateways[place].hasNews {
            let isFull = gateways[place].hasDeliveries && isBackedUp(gateways[place].id.node)
            gateways[place].flush(from: &source, isBackedUp: isFull, byteLimit: byteLimit, into: &out)
        }
    }
}

extension Attachment {
    var hasDeliveries: Bool { !deliveries.isEmpty || !waiting.isEmpty }

    /// Sends the resume reply, the outcomes, the deliveries whose bodies are in memory, and then the `applied` events.
    /// A session's `applied` waits for its deliveries, so that a detach is answered after the last delivery.
    mutating func flush(
        from source: inout some MessageBodySource, isBackedUp: Bool, byteLimit: Int,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        if let reply {
            out.append((id, .resumed(reply)))
            self.reply = nil
        }
        var room = ByteRoom(limit: byteLimit)
        if !isBackedUp { deliverWaiting(from: &source, &room, into: &out) }
        deliverFresh(from: &source, isBackedUp: isBackedUp, &room, into: &out)
        isPostponed = room.isFull && !waiting.isEmpty
        report()
        reportReplaced()
        send(into: &out)
    }

    private mutating func deliverWaiting(
        from source: inout some MessageBodySource, _ room: inout ByteRoom, into out: inout [(GatewayID, LeaderMessage)]
    ) {
        while !room.isFull, let next = waiting.first {
            var bodies: MessageBodies?
            if !holdIfPaused(next) {
                bodies = source.bodies(of: next)
                guard bodies != nil || source.isGone(next) else { return }
            }
            waiting.popFirst()
            let session = next.consumer.session.number
            let left = (waitingSessions[session] ?? 1) - 1
            waitingSessions[session] = left == 0 ? nil : left
            if let bodies { deliver(next, bodies, &room, into: &out) }
        }
    }

    private mutating func deliverFresh(
        from source: inout some MessageBodySource, isBackedUp: Bool, _ room: inout ByteRoom,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        for delivery in deliveries {
            if waiting.isEmpty && holdIfPaused(delivery) { continue }
            if waiting.isEmpty, !isBackedUp, !room.isFull, let bodies = source.bodies(of: delivery) {
                deliver(delivery, bodies, &room, into: &out)
            } else {
                waiting.append(delivery)
                waitingSessions[delivery.consumer.session.number, default: 0] += 1
            }
        }
        deliveries.removeAll(keepingCapacity: deliveries.count <= 1_024)
    }

    private mutating func deliver(
        _ delivery: Delivery, _ bodies: MessageBodies, _ room: inout ByteRoom,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        precondition(bodies.count == Int(delivery.count))
        room.total += bodies.bytes.count
        room.message += bodies.bytes.count
        if delivery.isForLink {
            let first = Position(index: delivery.index, ordinal: Int(delivery.firstOrdinal)).rawValue
            events.append(
                .positions(
                    session: delivery.consumer.session.number, consumer: delivery.consumer.number,
                    offset: first &- delivery.firstNumber))
        }
        events.append(
            .deliver(
                session: delivery.consumer.session.number, consumer: delivery.consumer.number,
                firstNumber: delivery.firstNumber, delivery.history, bodies: bodies))
        if room.message >= LeaderPort.messageSize {
            send(into: &out)
            room.message = 0
        }
    }

    /// Emits the `applied` events of sessions that have no waiting deliveries.
    private mutating func report() {
        if waiting.isEmpty {
            for (session, through) in applied { events.append(.applied(session: session, through: through)) }
            applied.removeAll(keepingCapacity: applied.count <= 1_024)
            return
        }
        var kept = 0
        for place in applied.indices {
            let next = applied[place]
            if waitingSessions[next.session] == nil {
                events.append(.applied(session: next.session, through: next.through))
            } else {
                applied[kept] = next
                kept += 1
            }
        }
        applied.removeLast(applied.count - kept)
        if kept > LeaderPort.reportLimit { coalesceApplied() }
    }

    /// Repeats `consumerGone` for replaced consumers once their session's `applied` events have been emitted.
    private mutating func reportReplaced() {
        guard !replaced.isEmpty else { return }
        let due = replaced
        replaced.removeAll { waitingSessions[$0.session] == nil }
        for (session, consumer) in due where waitingSessions[session] == nil {
            events.append(.consumerGone(session: session, consumer: consumer))
        }
    }

    /// Keeps only each session's newest `applied` event, which bounds the list by the number of sessions.
    private mutating func coalesceApplied() {
        applied.sort { ($0.session, $0.through) < ($1.session, $1.through) }
        var kept = 0
        for place in 1..<applied.count {
            if applied[place].session != applied[kept].session { kept += 1 }
            applied[kept] = applied[place]
        }
        applied.removeLast(applied.count - kept - 1)
    }

    private mutating func send(into out: inout [(GatewayID, LeaderMessage)]) {
        var start = 0
        while start < events.count {
            let end = min(events.count, start + LeaderEvents.limit)
            let part = start == 0 && end == events.count ? events : Array(events[start..<end])
            out.append(
                (
                    id,
                    .events(
                        LeaderEvents(
                            epoch: epoch, number: nextNumber, gateway: id, incarnation: incarnation, events: part))
                ))
            nextNumber += 1
            start = end
        }
        events = []
    }
}

/// The bytes of bodies that one flush sends to one gateway.
private struct ByteRoom {
    let limit: Int
    var total = 0
    /// The part of `total` that is in the message under construction.
    var message = 0

    var isFull: Bool { total >= limit }
}
