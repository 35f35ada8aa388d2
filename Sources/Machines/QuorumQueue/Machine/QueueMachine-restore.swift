public import Primitives

extension QueueMachine {
    /// Restores a machine that behaves exactly like the one that wrote the snapshot. The input is untrusted: the
    /// invariants of `apply(_:into:)` are checked, and counts are validated before memory is allocated.
    /// - Throws: if the bytes are not exactly one snapshot, or describe an impossible state.
    public init(snapshot: Bytes, settings: QueueSettings) throws(DecodingFailure) {
        self.init(settings: settings)
        try snapshot.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            try restore(&reader)
            guard reader.isAtEnd else { throw .invalid("bytes behind the snapshot") }
        }
    }

    private mutating func restore(_ reader: inout ByteReader) throws(DecodingFailure) {
        let header = try QueueSnapshotSummary(decoding: &reader)
        version = header.version
        appliedIndex = header.appliedIndex
        time = header.time
        ignoredCount = try reader.readVarint()
        rules = try QueueRules(decoding: &reader)
        rulesIndex = LogIndex(try reader.readVarint())
        try restoreGateways(&reader)
        for _ in 0..<header.sessionCount { try restoreSession(&reader) }
        try restoreRoundRobin(&reader)
        try backlog.restore(&reader, decoder, version: version)
        try publishers.restore(&reader, version: version, appliedIndex: appliedIndex)
        if behaviour.snapshotsSealedFlag { try restoreSealingFlags(&reader) }
        if behaviour.numbersDeadLetters { deadLetterNumbers.next = try reader.readVarint() }
        try deadLetterNumbers.restoreSection(&reader)
        try publishers.links.restore(&reader)
        try backlog.annotations.restore(&reader)
        try backlog.deadLetters.restoreSections(&reader)
        guard backlog.deadLetters.blocked.count == 0 || deadLetterSlot != nil else { throw .invalid("blocked letters") }
        try rotation.throttle.restoreSection(&reader)
        try restoreClockLead(&reader)
        try backlog.restoreSections(&reader, decoder)
        try publishers.receipts.restoreSection(.receipts, &reader, decoder)
        try restoreGroups(&reader, decoder)
        guard
            !backlog.ready.hasDeliverable || isLimited || rules.singleActiveConsumer || rotation.levels.isEmpty
                || backlog.delayed.backOffCount > 0
        else {
            throw .invalid("messages and consumers in wait")
        }
        try restoreStagedTransactions(&reader, decoder)
        try restoreStream(&reader)
        try checkPositions()
        backlog.ready.restorePlaces()
        guard summary == header else { throw .invalid("totals") }
    }

    private var decoder: RunDecoder { RunDecoder(appliedIndex: appliedIndex) }

    // MARK: Gateways and sessions

    private mutating func restoreGateways(_ reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount(ofSize: 6)) {
            let node = NodeRecord(id: NodeID(try reader.read()), incarnation: Incarnation(try reader.read()))
            if let last = nodes.last, last.id >= node.id { throw .invalid("order of nodes") }
            nodes.append(node)
        }
        for _ in 0..<(try reader.readCount(ofSize: 9)) {
            let id = try SessionID(decoding: &reader)
            if let last = gateways.last, last.id >= id.gateway { throw .invalid("order of gateways") }
            guard let nodeRecord = nodes.first(where: { $0.id == id.gateway.node }),
                nodeRecord.incarnation >= id.incarnation
            else { throw .invalid("gateway's incarnation") }
            gateways.append(GatewayRecord(id: id.gateway, incarnation: id.incarnation, number: id.number))
        }
    }

    private mutating func restoreSession(_ reader: inout ByteReader) throws(DecodingFailure) {
        let id = try SessionID(decoding: &reader)
        if let last = sessions.last, last.id >= id { throw .invalid("order of sessions") }
        try validateSessionID(id)
        var session = Session(id: id, lastApplied: try reader.readVarint())
        // 2⁶³ is twice the largest valid sequence number, and low enough that additions cannot overflow.
        guard session.lastApplied >= 1 && session.lastApplied < 1 << 63 else { throw .invalid("sequence") }
        session.lowWater = try reader.readVarint()
        guard session.lowWater <= session.lastApplied else { throw .invalid("low-water mark") }
        let flags = try reader.readFlags(below: 8)
        (session.isSuspended, session.isOverdue) = (flags & 1 != 0, flags & 2 != 0)
        guard session.isSuspended || !session.isOverdue else { throw .invalid("overdue session") }
        if session.isOverdue { rotation.mayHaveOverdueSession = true }
        var hasReclaims = false
        var sequence = session.lowWater
        for _ in 0..<(try reader.readCount(ofSize: 2)) {
            let sequenceDelta = try reader.readVarint()
            guard sequenceDelta >= 1 && sequenceDelta <= session.lastApplied - sequence else {
                throw .invalid("outcome's sequence")
            }
            sequence += sequenceDelta
            session.outcomes.append(
                Session.RecordedOutcome(sequence: sequence, outcome: try Outcome(decoding: &reader)))
        }
        for _ in 0..<(try reader.readCount(ofSize: 3)) {
            var consumer = try restoreConsumer(of: session, &reader)
            if flags & 4 != 0 {
                consumer.reclaimedThrough = try reader.readVarint()
                consumer.reclaimedCount = try reader.readVarint32("reclaimed deliveries")
            }
            guard consumer.reclaimedThrough < consumer.nextNumber, consumer.reclaimedCount <= consumer.reclaimedThrough
            else { throw .invalid("reclaimed delivery") }
            if consumer.reclaimedThrough > 0 {
                hasReclaims = true
            } else if !consumer.isAttached && consumer.id.number != 0 && consumer.unsettled.count == 0 {
                throw .invalid("consumer without a purpose")
            }
            if let last = session.consumers.last, last.number >= consumer.id.number {
                throw .invalid("order of consumers")
            }
            session.consumers.append(Session.Consumer(number: consumer.id.number, slot: UInt32(consumers.count)))
            try addRestoredConsumer(consumer)
        }
        guard hasReclaims == (flags & 4 != 0) else { throw .invalid("reclaimed delivery") }
        sessions.append(session)
    }

    /// Checks that a restored session dates from its node's latest start, and is not above the highest ID opened.
    private func validateSessionID(_ id: SessionID) throws(DecodingFailure) {
        guard let node = nodes.first(where: { $0.id == id.gateway.node }), node.incarnation == id.incarnation,
            let gateway = gateways.first(where: { $0.id == id.gateway }), gateway.incarnation == id.incarnation,
            gateway.number >= id.number
        else { throw .invalid("session's gateway") }
    }

    // MARK: Consumers

    private mutating func restoreConsumer(
        of session: Session, _ reader: inout ByteReader
    ) throws(DecodingFailure) -> Consumer {
        let id = ConsumerID(session: session.id, number: try reader.readVarint32("consumer number"))
        var consumer = Consumer(id: id, options: ConsumerOptions(), prefetch: 1, isAttached: false)
        if id.number != 0 {
            let flags = try reader.read(UInt8.self)
            consumer.options.autoAck = flags & 1 != 0
            consumer.options.exclusive = flags & 2 != 0
            consumer.options.takesDeadLetters = flags & 4 != 0
            consumer.isAttached = flags & 8 != 0
            if flags & 16 != 0 {
                guard activeSlot == nil, rules.singleActiveConsumer, consumer.isAttached, flags & 4 == 0 else {
                    throw .invalid("active consumer")
                }
                activeSlot = consumers.count
            }
            consumer.options.prefetch = try reader.readVarint32("prefetch")
            consumer.prefetch = try reader.readVarint32("prefetch")
            guard consumer.prefetch >= 1 else { throw .invalid("prefetch") }
            consumer.options.priority = try reader.read()
            // Each invalid UTF-8 byte of the original tag may have become a three-byte replacement character.
            consumer.options.tag = try reader.readString(limit: CommandLimits.tag * 3)
            if flags & 32 != 0 { try consumer.options.readLink(from: &reader) }
            consumer.options.usesCredit = flags & 64 != 0
            if consumer.options.usesCredit { consumer.creditLimit = try reader.readVarint() }
            guard consumer.creditLimit <= CommandLimits.number else { throw .invalid("credit") }
            if flags & 128 != 0 { consumer.lookahead = try Lookahead(decoding: &reader) }
        }
        consumer.isSuspended = session.isSuspended
        if behaviour.isolatesPoisonMessages {
            consumer.poisonCandidate = try reader.readVarint()
            consumer.pausedUntil = try reader.readVarint()
            guard consumer.poisonCandidate <= CommandLimits.number else { throw .invalid("suspect") }
            rotation.recordPause(until: consumer.pausedUntil)
        }
        consumer.nextNumber = try reader.readVarint()
        guard consumer.nextNumber >= 1 && consumer.nextNumber <= 1 << 62 else { throw .invalid("delivery number") }
        try decoder.restoreUnsettled(of: &consumer, &reader)
        return consumer
    }

    /// Adds a restored consumer to `consumers`, checks exclusivity and updates the counters.
    private mutating func addRestoredConsumer(_ consumer: Consumer) throws(DecodingFailure) {
        if consumer.lookahead.reserved > 0 {
            guard rotation.reservingSlot == nil, consumer.isAttached, consumer.lookahead.reserved < consumer.nextNumber,
                consumer.holdsAllReservedMessages
            else { throw .invalid("lookahead") }
            rotation.reservingSlot = consumers.count
        }
        consumers.append(consumer)
        if consumer.isAttached && consumer.options.takesDeadLetters {
            guard deadLetterSlot == nil else { throw .invalid("consumer of dead letters") }
            recordAttached(consumers.count - 1)
        } else if consumer.isAttached {
            guard exclusiveSlot == nil && (!consumer.options.exclusive || attachedConsumerCount == 0) else {
                throw .invalid("exclusive consumer")
            }
            recordAttached(consumers.count - 1)
        }
        if consumer.id.number != 0 { registeredConsumerCount += 1 }
        unsettledCount += consumer.unsettled.count
    }

    private mutating func restoreRoundRobin(_ reader: inout ByteReader) throws(DecodingFailure) {
        var last: Int32?
        for _ in 0..<(try reader.readCount(ofSize: 7)) {
            let priority = try reader.read(Int32.self)
            if let last, last <= priority { throw .invalid("order of priorities") }
            last = priority
            let count = try reader.readCount(ofSize: 2)
            guard count >= 1 else { throw .invalid("empty priority") }
            for _ in 0..<count {
                let index = try reader.readVarint()
                let number = try reader.readVarint32("consumer number")
                guard index < UInt64(sessions.count), let slot = sessions[Int(index)].slot(of: number) else {
                    throw .invalid("consumer in turn")
                }
                let consumer = consumers[slot]
                guard consumer.isAttached && !consumer.isQueued && consumer.options.priority == priority,
                    slot != activeSlot && slot != deadLetterSlot
                else {
                    throw .invalid("consumer in turn")
                }
                consumers[slot].isQueued = true
                rotation.append(UInt32(slot), priority: priority)
            }
        }
        // A consumer that can receive but is missing from the round-robin order would never be served again.
        for (slot, consumer) in consumers.enumerated() where !consumer.isQueued && consumer.isEligible {
            guard slot == activeSlot || slot == deadLetterSlot else { throw .invalid("consumer out of turn") }
        }
    }

    // MARK: Messages

    /// Checks that each message is in only one state: never delivered, requeued, unsettled, delayed or dead-lettered.
    private func checkPositions() throws(DecodingFailure) {
        var end: UInt64 = 0
        let ranges = nonFreshRanges
        for span in ranges {
            guard span.lowerBound >= end else { throw .invalid("message in two places") }
            end = span.upperBound
        }
        var hasOverlap = false
        backlog.ready.forEachLevel { _, fresh in
            var at = 0
            fresh.forEachRun { first, entries, count in
                // Check these never-delivered messages for overlap with other messages of the same log entries.
                let last = first.advanced(entries: entries - 1).advanced(by: count).rawValue
                while at < ranges.count && ranges[at].upperBound <= first.rawValue { at += 1 }
                while at < ranges.count && ranges[at].lowerBound < last {
                    let ordinal = Int(Position(rawValue: ranges[at].lowerBound).ordinal)
                    let ordinals = ordinal..<ordinal + ranges[at].count
                    if ordinals.overlaps(Int(first.ordinal)..<Int(first.ordinal) + count) { hasOverlap = true }
                    at += 1
                }
            }
        }
        guard !hasOverlap else { throw .invalid("message in two places") }
    }
}

extension ByteReader {
    mutating func readFlags(below limit: UInt8) throws(DecodingFailure) -> UInt8 {
        let flags = try read(UInt8.self)
        guard flags < limit else { throw .invalid("flags") }
        return flags
    }
}
