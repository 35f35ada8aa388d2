import AMQP10
import Gateway
import Primitives
import QuorumQueue

/// The queue settlement and annotations that correspond to a receiver's outcome.
struct ReceiverOutcome {
    let settlement: Settlement
    private(set) var annotations: [Annotation] = []

    /// Returns nil for a state that is not an outcome.
    init?(_ state: DeliveryState, now: @autoclosure () -> WallTime) throws(AMQP10Error) {
        switch state {
        case .accepted: settlement = .settle
        case .rejected: settlement = .discard
        case .released: settlement = .requeue(.unused)
        case .modified(let hasFailed, let isUndeliverableHere, let pairs):
            let reason: ReturnReason = hasFailed ? .refused : .unused
            let delay = pairs[key: "x-opt-delivery-delay"]?.integer.map { now().milliseconds &+ UInt64(clamping: $0) }
            let deliveryTime = pairs[key: "x-opt-delivery-time"]?.integer.map { UInt64(clamping: $0) } ?? delay
            let postponement = deliveryTime.map { Settlement.postpone(reason, until: WallTime(milliseconds: $0)) }
            settlement = isUndeliverableHere ? .discard : postponement ?? .requeue(reason)
            for pair in pairs { try add(pair) }
        case .received, .declared, .transactional: return nil
        }
    }

    private mutating func add(_ pair: AMQP10Value.Pair) throws(AMQP10Error) {
        guard let name = pair.key.text, name.hasPrefix("x-"), name.utf8.count <= 255 else {
            throw AMQP10Error(.invalidField, "the key of an annotation must begin with 'x-' and have at most 255 bytes")
        }
        var value = ByteWriter()
        value.writeAMQP10(pair.value)
        let annotation = Annotation(key: Bytes(name), value: value.take())
        annotations.removeAll { $0.key == annotation.key }
        annotations.append(annotation)
        guard annotations.size <= Annotation.sizeLimit else {
            throw AMQP10Error(.resourceLimitExceeded, "the annotations exceed \(Annotation.sizeLimit) bytes")
        }
    }
}

extension Session {
    func settle(_ disposition: Performative.Disposition) throws(AMQP10Error) {
        // Ignore a sender's dispositions, because the server keeps no state for incoming deliveries that it answered.
        guard disposition.role == .receiver, let tags = tags(disposition.first, disposition.last) else { return }
        var (state, transaction) = (disposition.state, Bytes?.none)
        if case .transactional(let id, let outcome)? = state { (state, transaction) = (outcome, id) }
        var outcome: ReceiverOutcome?
        do throws(AMQP10Error) {
            if let state { outcome = try ReceiverOutcome(state, now: gateway.node.clusterTime) }
        } catch {
            if let transaction { connection.transactions.fail(transaction, because: error.text) }
            guard let link = link(ofDelivery: tags.lowerBound) else { throw error }
            return link.fail(error)
        }
        if let transaction {
            return try transactions.enlist(tags, outcome, isSettled: disposition.isSettled, in: transaction)
        }
        guard let outcome else {
            // Every source announces `released` as its default outcome.
            if disposition.isSettled { transactions.settleByDefault(tags) }
            return
        }
        let needsAnswer = !disposition.isSettled && channel.subscriptions.hasUnsettled(in: tags)
        channel.subscriptions.settle(tags: tags, outcome.settlement, annotations: outcome.annotations)
        if needsAnswer { channel.whenCommitted { [self] in confirm(disposition) } }
    }

    /// Settles deliveries whose receiver waits for the sender to settle first.
    func confirm(_ disposition: Performative.Disposition) {
        var answer = disposition
        answer.role = .sender
        answer.isSettled = true
        // Do not echo annotations and errors, which might exceed the receiver's frame size.
        switch disposition.state {
        case .modified(let hasFailed, let isUndeliverableHere, _)?:
            answer.state = .modified(hasFailed: hasFailed, isUndeliverableHere: isUndeliverableHere, annotations: [])
        case .rejected?: answer.state = .rejected(nil)
        default: break
        }
        send(.disposition(answer))
    }

    /// Returns the delivery tags for a range of delivery IDs, without those that have not been used yet. An ID is the
    /// low 32 bits of its tag minus one.
    private func tags(_ first: UInt32, _ last: UInt32) -> ClosedRange<UInt64>? {
        let next = Int64(channel.subscriptions.nextTag)
        let lower = next + Int64(Int32(bitPattern: first &- UInt32(truncatingIfNeeded: next - 1)))
        let upper = min(lower + Int64(Int32(bitPattern: last &- first)), next - 1)
        return max(lower, 1) <= upper ? UInt64(max(lower, 1))...UInt64(upper) : nil
    }

    private func link(ofDelivery tag: UInt64) -> AMQP10Link? {
        guard let subscription = channel.subscriptions.subscription(ofDelivery: tag) else { return nil }
        return links.values.first { ($0 as? ConsumingLink)?.subscription === subscription }
    }
}
