import Primitives

// Conditional deletion. A log command checks if-empty and if-unused and *seals* (freezes) the queue, so they stay true.
extension QueueMachine {
    /// Seals the queue if the conditions hold. It then accepts no new session commands, and awaits deletion.
    mutating func seal(_ conditions: SealConditions) -> Outcome {
        let requiresEmpty = conditions.contains(.ifEmpty)
        let isFutile = conditions.contains(.ignoringUnroutable) && hasOnlyUnroutableDeadLetters
        let unforwardedCount = conditions.contains(.ifDeadLettersForwarded) && !isFutile ? unconfirmedDeadLetters : 0
        let unreadyCount = conditions.contains(.ignoringHeld) ? unheldCount : otherCount
        let readyCount = behaviour.sealsOnlyEmptyStreams ? reportedReadyCount : messagesReady
        let (blockingReady, blockingOthers) = requiresEmpty ? (readyCount, unreadyCount) : (0, unforwardedCount)
        let blockingConsumers = conditions.contains(.ifUnused) ? attachedConsumerCount : 0
        guard blockingReady + blockingOthers + blockingConsumers == 0 else {
            return .inUse(
                ready: UInt64(blockingReady), others: UInt64(blockingOthers), consumers: UInt64(blockingConsumers))
        }
        isSealed = true
        return .sealed(ready: UInt64(messagesReady))
    }

    /// Whether the queue has had consumers, and has none now.
    public var hasLostLastConsumer: Bool { hasHadConsumer && attachedConsumerCount == 0 }

    var sealingFlags: UInt8 { (isSealed ? 1 : 0) | (behaviour.snapshotsAbandonment && hasLostLastConsumer ? 2 : 0) }

    /// Call it after the consumers are restored.
    mutating func restoreSealingFlags(_ reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.readFlags(below: behaviour.snapshotsAbandonment && !hasHadConsumer ? 4 : 2)
        isSealed = flags & 1 != 0
        if flags & 2 != 0 { hasHadConsumer = true }
    }

    /// The number of dead letters whose publication to the dead-letter exchange is not yet confirmed.
    public var unconfirmedDeadLetters: Int {
        guard rules.hasDeadLetterExchange else { return 0 }
        var count = backlog.deadLetters.count + deadLettersInFlight
        backlog.reserved.forEach { if $0.state.death != nil { count += 1 } }
        return count
    }

    /// The number of delayed and dead-lettered messages, which are neither ready nor held by a client.
    private var unheldCount: Int { backlog.unreadyCount + deadLettersInFlight }

    /// The number of delayed, dead-lettered and unsettled messages. It includes those in flight to
    /// auto-ack consumers, because deleting the queue would lose them.
    private var otherCount: Int {
        consumers.reduce(backlog.unreadyCount - messagesReservedAhead) {
            $1.options.autoAck && !behaviour.countsAutoAckInFlight ? $0 : $0 + $1.unsettled.count
        }
    }
}
