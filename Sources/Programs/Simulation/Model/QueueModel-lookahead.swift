import Primitives
import QuorumQueue

/// The model's state of speculative delivery (lookahead): messages that reach a consumer before the log assigns them.
struct LookaheadRecords {
    var limits: [ConsumerID: Int] = [:]
    /// The consumer that has received each waiting or reserved message, by position. The log must agree.
    var speculativeReceiver: [UInt64: ConsumerID] = [:]
    /// The consumer for which a new leader has reserved messages, and the delivery numbers that it has not sent yet.
    var reserved: (consumer: ConsumerID, numbers: Range<UInt64>)?
    var isOvertaken = false

    func countsAsReady(_ number: UInt64, of consumer: ConsumerID) -> Bool {
        reserved?.consumer == consumer && reserved?.numbers.contains(number) == true
    }
}

extension QueueModel {
    /// Records that a client has got a message for the first time.
    ///
    /// - Returns: whether the message is still waiting, and may have been delivered speculatively to this consumer.
    mutating func noteFirstDelivery(of message: UInt64, to tag: String, at receiver: Receiver) -> Bool {
        func isReceivingConsumer(_ id: ConsumerID) -> Bool {
            consumers[id]?.tag == tag && consumers[id]?.isAttached == true
                && Receiver(node: id.session.gateway.node, incarnation: id.session.incarnation) == receiver
        }
        if let (id, numbers) = work.lookahead.reserved, isReceivingConsumer(id) {
            for position in numbers.compactMap({ consumers[id]?.held[$0] })
            where live[position]?.stamp.message == message { work.lookahead.speculativeReceiver[position] = id }
        }
        // A queue for dead letters can get a message more than once, so another process may have had an earlier copy.
        guard !wasDeliveredTo(message, to: receiver.node, receiver.incarnation),
            let (id, limit) = work.lookahead.limits.first(where: {
                isReceivingConsumer($0.key) && (!rules.singleActiveConsumer || active.id == $0.key)
            }),
            rules.singleActiveConsumer || attachedConsumers.count == 1,
            let position = nextWaiting(limit).first(where: {
                live[$0]?.stamp.message == message && live[$0]?.wasDelivered == false
            })
        else { return false }
        work.lookahead.speculativeReceiver[position] = id
        return true
    }

    private func nextWaiting(_ count: Int) -> [UInt64] {
        let waiting = live.compactMap { $1.isHeld || $1.hasEnded ? nil : (UInt8.max - $1.priority, $0) }
        return waiting.sorted(by: <).prefix(count).map(\.1)
    }

    /// Fails if a speculatively delivered message is assigned to anyone but its receiver.
    mutating func checkSpeculativeReceiver(of position: UInt64, to consumer: ConsumerID?) {
        guard let speculativeReceiver = work.lookahead.speculativeReceiver.removeValue(forKey: position),
            speculativeReceiver != consumer
        else { return }
        fail("exclusive assignment", "\(speculativeReceiver) was sent a message ahead that the queue did not give it")
    }

    /// Mirrors how a new leader's first entry reserves the messages that its predecessor may have delivered.
    mutating func reserveAhead() {
        for (id, limit) in work.lookahead.limits {
            let positions = nextWaiting(limit).prefix { wait(of: $0) == .held(id) }
            guard !positions.isEmpty, let first = consumers[id]?.nextNumber else { continue }
            for (number, position) in zip(first..., positions) {
                guard let message = live[position] else { continue }
                live[position]?.location = .held(id, number: number)
                live[position]?.wasDelivered = true
                records.reserved.insert(message.stamp.message)
                consumers[id]?.held[number] = position
                receivers[message.stamp.message, default: []].append(
                    Receiver(node: id.session.gateway.node, incarnation: id.session.incarnation))
            }
            consumers[id]?.nextNumber += UInt64(positions.count)
            work.lookahead.limits[id] = nil
            work.lookahead.reserved = (id, first..<first + UInt64(positions.count))
            work.lookahead.isOvertaken = false
        }
    }

    /// Requires the deliveries of the reserved messages for which a settlement has made room.
    mutating func deliverReserved(_ entryEffects: inout EntryEffects) {
        while let (id, numbers) = work.lookahead.reserved, let consumer = consumers[id],
            consumer.capacity + numbers.count > 0
        {
            guard
                let index = entryEffects.early.firstIndex(where: {
                    $0.delivery.consumer == id && $0.delivery.firstNumber == numbers.first
                }),
                case let delivery = entryEffects.early.remove(at: index).delivery,
                consumer.held[numbers.lowerBound] == delivery.position,
                delivery.count <= consumer.capacity + numbers.count
            else { return fail("credit", "\(id) was not sent as many reserved messages as it has room for") }
            entryEffects.earlyDone += Int(delivery.count)
            for offset in 0..<UInt64(delivery.count) {
                checkSpeculativeReceiver(of: delivery.position + offset, to: id)
            }
            let rest = numbers.dropFirst(Int(delivery.count))
            work.lookahead.reserved = rest.isEmpty ? nil : (id, rest)
        }
    }

    /// Releases the reservation before any command of its session other than a publish or a settlement.
    mutating func releaseReservedIfNeeded(before command: Command, of session: SessionID) {
        if case .settle = command { return }
        if session == work.lookahead.reserved?.consumer.session { releaseReserved(isLost: false) }
    }

    /// - Parameter isLost: whether the consumer is gone, so that it may have received any of the messages.
    mutating func releaseReserved(isLost: Bool) {
        guard let (id, numbers) = work.lookahead.reserved.take() else { return }
        let receiver = Receiver(node: id.session.gateway.node, incarnation: id.session.incarnation)
        for position in numbers.compactMap({ consumers[id]?.held.removeValue(forKey: $0) }) {
            checkSpeculativeReceiver(of: position, to: isLost ? id : nil)
            guard var message = live[position] else { continue }
            (message.location, message.isReturned) = (.waiting, true)
            message.wasDelivered = isLost || work.lookahead.isOvertaken
            live[position] = message
            guard !isLost, let index = receivers[message.stamp.message]?.lastIndex(of: receiver) else { continue }
            receivers[message.stamp.message]?.remove(at: index)
        }
    }
}
