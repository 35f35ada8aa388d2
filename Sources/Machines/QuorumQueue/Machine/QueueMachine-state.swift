public import Primitives
import StreamLog

extension QueueMachine {
    /// The supported machine versions. A queue's leader proposes an upgrade once the cluster's feature level shows that
    /// every node supports the new version.
    public static let versions: ClosedRange<UInt32> = 1...9

    /// A digest of the whole state, the same on every replica that applied the same entries, whether from the log or
    /// on top of a snapshot; costs time in proportion to the snapshot.
    public func stateHash() -> UInt64 {
        var writer = ByteWriter(capacity: 256)
        encodeSnapshot(into: &writer)
        return writer.withUnsafeBytes { bytes in
            // FNV-1a (Fowler, Noll, Vo), 64 bits.
            var hash: UInt64 = 0xcbf2_9ce4_8422_2325
            for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01b3 }
            return hash
        }
    }

    /// Writes a snapshot, without message bodies, in the format that the module's documentation describes. Equal states
    /// give equal bytes. Time and size grow with the number of runs of consecutive messages, not of messages.
    public func encodeSnapshot(into writer: inout ByteWriter) {
        summary.encode(into: &writer)
        writer.writeVarint(ignoredCount)
        rules.encode(into: &writer)
        writer.writeVarint(rulesIndex.rawValue)
        writer.writeVarint(UInt64(nodes.count))
        for node in nodes {
            writer.write(node.id.rawValue)
            writer.write(node.incarnation.rawValue)
        }
        writer.writeVarint(UInt64(gateways.count))
        for gateway in gateways {
            SessionID(gateway: gateway.id, incarnation: gateway.incarnation, number: gateway.number)
                .encode(into: &writer)
        }
        for session in sessions { encode(session, into: &writer) }
        encodeRoundRobin(into: &writer)
        backlog.encode(version: version, into: &writer)
        publishers.encode(version: version, into: &writer)
        if behaviour.snapshotsSealedFlag { writer.write(sealingFlags) }
        if behaviour.numbersDeadLetters { writer.writeVarint(deadLetterNumbers.next) }
        deadLetterNumbers.encodeSection(into: &writer)
        publishers.links.encode(into: &writer)
        backlog.annotations.encode(into: &writer)
        backlog.deadLetters.encodeSections(into: &writer)
        rotation.throttle.encodeSection(into: &writer)
        encodeClockLead(into: &writer)
        backlog.encodeSections(into: &writer)
        publishers.receipts.encodeSection(.receipts, into: &writer)
        if backlog.ready.hasGroups { backlog.ready.groups.encodeSection(into: &writer) }
        for transaction in stagedTransactions { transaction.encode(into: &writer) }
        encodeStream(into: &writer)
    }

    private func encode(_ session: Session, into writer: inout ByteWriter) {
        session.id.encode(into: &writer)
        writer.writeVarint(session.lastApplied)
        writer.writeVarint(session.lowWater)
        let hasReclaims = session.consumers.contains { consumers[Int($0.slot)].reclaimedThrough > 0 }
        let suspension: UInt8 = session.isOverdue ? 3 : session.isSuspended ? 1 : 0
        writer.write(suspension | (hasReclaims ? 4 : 0))
        writer.writeVarint(UInt64(session.outcomes.count))
        var last = session.lowWater
        for recordedOutcome in session.outcomes {
            writer.writeVarint(recordedOutcome.sequence - last)
            last = recordedOutcome.sequence
            recordedOutcome.outcome.encode(into: &writer)
        }
        writer.writeVarint(UInt64(session.consumers.count))
        for sessionConsumer in session.consumers {
            encode(consumers[Int(sessionConsumer.slot)], into: &writer)
            guard hasReclaims else { continue }
            writer.writeVarint(consumers[Int(sessionConsumer.slot)].reclaimedThrough)
            writer.writeVarint(UInt64(consumers[Int(sessionConsumer.slot)].reclaimedCount))
        }
    }

    /// Writes a consumer to the snapshot, without the state that can be derived from its session and its options.
    private func encode(_ consumer: Consumer, into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(consumer.id.number))
        if consumer.id.number != 0 {
            let options = consumer.options
            let isActive = activeSlot.map { consumers[$0].id == consumer.id } ?? false
            let looksAhead = consumer.lookahead != Lookahead()
            let state: UInt8 = (consumer.isAttached ? 8 : 0) | (isActive ? 16 : 0)
            writer.write(options.flags | state | (looksAhead ? 128 : 0))
            writer.writeVarint(UInt64(options.prefetch))
            writer.writeVarint(UInt64(consumer.prefetch))
            writer.write(options.priority)
            writer.writeLengthPrefixed(options.tag)
            if options.link != 0 { writer.write(options.link) }
            if options.usesCredit { writer.writeVarint(consumer.creditLimit) }
            if looksAhead { consumer.lookahead.encode(into: &writer) }
        }
        if behaviour.isolatesPoisonMessages {
            writer.writeVarint(consumer.poisonCandidate)
            writer.writeVarint(consumer.pausedUntil)
        }
        writer.writeVarint(consumer.nextNumber)
        writer.writeVarint(UInt64(consumer.unsettled.runCount))
        var number: UInt64 = 1
        var index: UInt64 = 0
        consumer.unsettled.forEach { run in
            writer.writeVarint(run.number - number)
            number = run.end
            // A redelivered message may have a lower log index than the previous delivery, so the difference is signed.
            run.messages.encode(after: &index, into: &writer)
        }
    }

    /// Writes the consumers' round-robin order. Indices into `consumers` and empty priority levels differ between
    /// replicas, so consumers are identified by session and number, and empty levels are omitted.
    private func encodeRoundRobin(into writer: inout ByteWriter) {
        var count: UInt64 = 0
        for level in rotation.levels where !level.slots.isEmpty { count += 1 }
        writer.writeVarint(count)
        for level in rotation.levels where !level.slots.isEmpty {
            writer.write(level.priority)
            writer.writeVarint(UInt64(level.slots.count))
            for position in 0..<level.slots.count {
                let id = consumers[Int(level.slots[position])].id
                writer.writeVarint(UInt64(sessionIndex(of: id.session)))
                writer.writeVarint(UInt64(id.number))
            }
        }
    }

    /// The uncompressed snapshot size in bytes, within a factor of four, for deciding when a snapshot is worthwhile.
    /// Costs time in proportion to sessions and consumers.
    public var approximateSnapshotSize: Int {
        var size = 48 + nodes.count * 6 + gateways.count * 11 + publishers.approximateSnapshotSize
        size += (stream?.approximateSnapshotSize ?? 0) + publishers.links.approximateSnapshotSize
        size += backlog.approximateSnapshotSize + publishers.receipts.approximateSnapshotSize
        for transaction in stagedTransactions { size += transaction.approximateSnapshotSize }
        for session in sessions {
            size += 18 + session.outcomes.count * 4
            for sessionConsumer in session.consumers {
                let consumer = consumers[Int(sessionConsumer.slot)]
                size += 16 + consumer.options.tag.utf8.count + consumer.unsettled.runCount * 7
            }
        }
        return size
    }
}

extension MessageRun {
    /// Writes a run of consecutive messages: log index (zigzag delta), first number in the entry, count and state.
    func encode(after index: inout UInt64, into writer: inout ByteWriter) {
        let indexDelta = Int64(bitPattern: first.index.rawValue &- index)
        writer.writeVarint(UInt64(bitPattern: indexDelta << 1 ^ indexDelta >> 63))
        index = first.index.rawValue
        writer.writeVarint(UInt64(first.ordinal))
        writer.writeVarint(UInt64(count))
        state.encode(into: &writer)
    }
}
