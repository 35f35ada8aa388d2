public import Primitives
public import QuorumQueue

extension LeaderPort {
    /// The total size of bodies, in bytes, at which a message to a queue client is sent and a new one is started.
    static let messageSize = 1 << 20
    /// When more command confirmations than this wait to be sent, only the newest of each session is kept.
    static let pendingConfirmationLimit = 1_024

    /// Buffers the effects of an applied entry for the connected queue clients. Other clients are brought up to date
    /// from the state machine at their next handshake.
    public mutating func perform(_ effects: [QueueEffect]) {
        guard isCaughtUp, !gateways.isEmpty else { return }
        for effect in effects {
            switch effect {
            case .applied(let id, let through):
                guard let index = streamingClientIndex(id) else { continue }
                gateways[index].applied.append((id.number, through))
            case .outcome(let id, let sequence, let outcome):
                guard let index = streamingClientIndex(id) else { continue }
                gateways[index].events.append(.outcome(session: id.number, sequence: sequence, outcome))
            case .refused(let id, let reason):
                guard let index = streamingClientIndex(id) else { continue }
                gateways[index].events.append(.refused(session: id.number, reason))
            case .outOfSequence(let id, let expected):
                guard let index = streamingClientIndex(id) else { continue }
                gateways[index].events.append(.outOfSequence(session: id.number, expected: expected))
            case .sessionClosed(let id):
                guard let index = streamingClientIndex(id) else { continue }
                gateways[index].events.append(.sessionClosed(session: id.number))
            case .consumerGone(let id):
                guard let index = streamingClientIndex(id.session) else { continue }
                // Report the removal first, or the client could confirm a transaction that acked requeued messages.
                gateways[index].events.append(.consumerGone(session: id.session.number, consumer: id.number))
                gateways[index].replaced.append((id.session.number, id.number))
            case .recalled(let id, let numbers):
                guard let index = streamingClientIndex(id) else { continue }
                gateways[index].events.append(.recalled(session: id.number, numbers))
            case .reclaimed(let id, let through):
                guard let index = streamingClientIndex(id.session) else { continue }
                gateways[index].events.append(
                    .reclaimed(session: id.session.number, consumer: id.number, through: through))
            case .deliver(let delivery):
                guard let index = streamingClientIndex(delivery.consumer.session) else { continue }
                gateways[index].deliveries.append(delivery)
            case .activity(let id, let isActive):
                guard let index = streamingClientIndex(id.session) else { continue }
                gateways[index].events.append(
                    .creditStatus(
                        session: id.session.number, consumer: id.number, skippedThrough: 0, isActive: isActive))
            case .stays: break
            }
        }
    }

    private func streamingClientIndex(_ session: SessionID) -> Int? {
        let index = gatewayIndex(of: session.gateway)
        guard index < gateways.count, gateways[index].id == session.gateway, gateways[index].phase == .streaming,
            gateways[index].incarnation == session.incarnation
        else { return nil }
        return index
    }

    /// Appends the messages for clients to `out`. Call it after each event loop iteration and each read of bodies.
    /// - Parameters:
    /// - isBackedUp: whether the connection to a gateway is congested. Deliveries then wait, but results are sent.
    ///   - byteLimit: the budget for bodies per client. The rest waits for another flush; see `isPostponed`.
    public mutating func flush(
        from source: inout some MessageBodySource, isBackedUp: (GatewayID) -> Bool, byteLimit: Int = .max,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        for index in gateways.indices where gateways[index].hasOutput {
            let isCongested = gateways[index].hasDeliveries && isBackedUp(gateways[index].id)
            gateways[index].flush(from: &source, isBackedUp: isCongested, byteLimit: byteLimit, into: &out)
        }
    }
}

extension Attachment {
    var hasDeliveries: Bool { !deliveries.isEmpty || !waiting.isEmpty }

    /// Sends a client its handshake reply, command results, deliveries whose bodies are in memory, and confirmations. A
    /// confirmation waits for its session's deliveries, so that no delivery follows a confirmed consumer cancel.
    mutating func flush(
        from source: inout some MessageBodySource, isBackedUp: Bool, byteLimit: Int,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        invariant(phase == .streaming, "only a client whose handshake is answered gets events")
        invariant(reply == nil || nextNumber == 1, "the handshake's answer precedes all events")
        if let reply {
            out.append((id, .resumed(reply)))
            self.reply = nil
        }
        var budget = ByteBudget(limit: byteLimit)
        if !isBackedUp { deliverWaiting(from: &source, &budget, into: &out) }
        deliverNew(from: &source, isBackedUp: isBackedUp, &budget, into: &out)
        if !waiting.isEmpty && !isBackedUp && !budget.isFull { source.prefetch(waiting, for: id) }
        isPostponed = budget.isFull && !waiting.isEmpty
        reportApplied()
        reportReplaced()
        send(into: &out)
    }

    private mutating func deliverWaiting(
        from source: inout some MessageBodySource, _ budget: inout ByteBudget,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        while !budget.isFull, let next = waiting.first {
            var bodies: MessageBodies?
            if !withholdIfPaused(next) {
                bodies = source.bodies(of: next)
                guard bodies != nil || source.isGone(next) else { return }
            }
            waiting.popFirst()
            let session = next.consumer.session.number
            invariant(waitingSessions[session] != nil, "each waiting delivery is counted for its session")
            let remainingCount = (waitingSessions[session] ?? 1) - 1
            waitingSessions[session] = remainingCount == 0 ? nil : remainingCount
            if let bodies { deliver(next, bodies, &budget, into: &out) }
        }
    }

    private mutating func deliverNew(
        from source: inout some MessageBodySource, isBackedUp: Bool, _ budget: inout ByteBudget,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        for delivery in deliveries {
            if waiting.isEmpty && withholdIfPaused(delivery) { continue }
            if waiting.isEmpty, !isBackedUp, !budget.isFull, let bodies = source.bodies(of: delivery) {
                deliver(delivery, bodies, &budget, into: &out)
            } else {
                waiting.append(delivery)
                waitingSessions[delivery.consumer.session.number, default: 0] += 1
            }
        }
        deliveries.removeAll(keepingCapacity: deliveries.count <= 1_024)
    }

    private mutating func deliver(
        _ delivery: Delivery, _ bodies: MessageBodies, _ budget: inout ByteBudget,
        into out: inout [(GatewayID, LeaderMessage)]
    ) {
        precondition(bodies.count == Int(delivery.count))
        invariant(paused[delivery.consumer] == nil, "a paused consumer gets no deliveries")
        budget.total += bodies.bytes.count
        budget.message += bodies.bytes.count
        if delivery.isForShovelOrFederation || delivery.deadLetterOffset != 0 {
            let first = Position(index: delivery.index, ordinal: Int(delivery.firstOrdinal)).rawValue
            events.append(
                .positions(
                    session: delivery.consumer.session.number, consumer: delivery.consumer.number,
                    offset: first &+ delivery.deadLetterOffset &- delivery.firstNumber))
        }
        events.append(
            .deliver(
                session: delivery.consumer.session.number, consumer: delivery.consumer.number,
                firstNumber: delivery.firstNumber, delivery.deliveryRecord, bodies: bodies))
        if budget.message >= LeaderPort.messageSize {
            send(into: &out)
            budget.message = 0
        }
    }

    /// Confirms the applied commands of each session whose deliveries have all been sent.
    private mutating func reportApplied() {
        precondition(waiting.isEmpty == waitingSessions.isEmpty, "waiting deliveries are miscounted")
        if waiting.isEmpty {
            for (session, through) in applied { events.append(.applied(session: session, through: through)) }
            applied.removeAll(keepingCapacity: applied.count <= 1_024)
            return
        }
        var keptCount = 0
        for index in applied.indices {
            let next = applied[index]
            if waitingSessions[next.session] == nil {
                events.append(.applied(session: next.session, through: next.through))
            } else {
                applied[keptCount] = next
                keptCount += 1
            }
        }
        applied.removeLast(applied.count - keptCount)
        if keptCount > LeaderPort.pendingConfirmationLimit { coalesceApplied() }
    }

    /// Reports removed consumers a second time, after the command confirmations. The client ignored the first report if
    /// the consumer's registration was still unconfirmed.
    private mutating func reportReplaced() {
        guard !replaced.isEmpty else { return }
        let pendingReports = replaced
        replaced.removeAll { waitingSessions[$0.session] == nil }
        for (session, consumer) in pendingReports where waitingSessions[session] == nil {
            events.append(.consumerGone(session: session, consumer: consumer))
        }
    }

    /// Keeps only each session's newest confirmation, which covers the earlier ones, to bound the memory use.
    private mutating func coalesceApplied() {
        applied.sort { ($0.session, $0.through) < ($1.session, $1.through) }
        var lastKept = 0
        for index in 1..<applied.count {
            if applied[index].session != applied[lastKept].session { lastKept += 1 }
            applied[lastKept] = applied[index]
        }
        applied.removeLast(applied.count - lastKept - 1)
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

/// Counts and limits the bytes of message bodies that one flush sends to one queue client.
private struct ByteBudget {
    let limit: Int
    var total = 0
    /// The body bytes in the `LeaderEvents` message that is being built.
    var message = 0

    var isFull: Bool { total >= limit }
}
