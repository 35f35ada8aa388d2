package import Primitives

// Equal states have equal snapshots. Indexes and totals are not encoded, but computed again.
extension MQTTStoreMachine {
    package func encodeSnapshot(into writer: inout ByteWriter) {
        rules.encode(into: &writer)
        let losses = queues.losses
        for number in [
            appliedIndex.rawValue, time.milliseconds, lastStamp, faults, losses.expired, losses.overflowed,
            losses.abandoned, sweep.lastStart.milliseconds, sweep.nextStart?.milliseconds ?? 0,
            queues.index.version, queues.sessions.lastNumber,
        ] {
            writer.put(number)
        }
        limits.encode(into: &writer)
        gateways.encode(into: &writer)
        queues.messages.encode(into: &writer)
        writer.put([StoredSession.wills] + queues.sessions.sortedNumbers) { writer, number in
            writer.put(number)
            queues.sessions[number]?.encode(into: &writer)
        }
        writer.put(queues.shared.sorted { $0.key.precedes($1.key) }) { writer, shared in
            writer.put(shared.key)
            writer.put(Array(shared.value.ready)) { $0.put($1) }
            writer.put(Array(shared.value.queue)) { $0.put($1) }
        }
        encodeRetained(into: &writer)
        restoration.encode(into: &writer)
        guard rules.hasExtendedSnapshot else { return }
        writer.put(queues.abandoned) { $0.put($1) }
        writer.put(Array(queues.returning)) { $0.put($1) }
        sweep.encodePosition(into: &writer)
        pendingWills.encode(into: &writer)
        if !queues.retired.isEmpty || !queues.openOffers.isEmpty { queues.retired.encode(into: &writer) }
        if !queues.openOffers.isEmpty { queues.openOffers.encode(into: &writer) }
    }

    /// Version 1 orders the messages by topic. Version 2 orders them by ID, to avoid holding all topics in memory.
    private func encodeRetained(into writer: inout ByteWriter) {
        let entries = queues.messages.messages(after: 0).lazy.filter { $0.retainedSlot != 0 }
            .map { (topic: retained.topic(of: $0), id: $0.id) }
        func write(_ entries: some Sequence<(topic: Bytes, id: UInt64)>) {
            writer.put(retained.count)
            for (topic, id) in entries {
                writer.put(topic)
                writer.put(id)
            }
        }
        if rules.ordersRetainedByID { write(entries) } else { write(entries.sorted { $0.topic.precedes($1.topic) }) }
    }

    /// Treats its input as untrusted: every reference must be to something that the snapshot holds.
    package init(snapshot: Bytes) throws(DecodingFailure) {
        self.init()
        try snapshot.decode { reader throws(DecodingFailure) in try decode(&reader) }
    }

    private mutating func decode(_ reader: inout ByteReader) throws(DecodingFailure) {
        queues.rules = try MQTTStoreRules(decoding: &reader)
        appliedIndex = LogIndex(try reader.number())
        queues.time = try reader.time()
        lastStamp = try reader.number()
        faults = try reader.number()
        queues.losses.expired = try reader.number()
        queues.losses.overflowed = try reader.number()
        queues.losses.abandoned = try reader.number()
        sweep.lastStart = try reader.time()
        let nextSweep = try reader.time()
        sweep.nextStart = nextSweep == .zero ? nil : nextSweep
        let filterVersion: UInt64 = try reader.number()
        queues.sessions.lastNumber = try reader.number()
        limits = try MQTTStoreLimits(decoding: &reader)
        gateways = try GatewayTable(decoding: &reader)
        queues.messages = try StoredMessages(decoding: &reader, appliedIndex: appliedIndex)
        try decodeSessions(&reader)
        try decodeSharedSubscriptions(&reader)
        for _ in 0..<(try reader.count()) {
            let topic = try reader.topic()
            guard let message = queues.messages[try reader.number()], message.retainedSlot == 0,
                retained[topic] == nil
            else { throw .invalid("retained message") }
            retained.set(message, on: topic, &queues.messages)
        }
        restoration = try RestoreProgress(decoding: &reader)
        for id in restoration.messages.values { try queues.messages.restoreReference(to: id) }
        if rules.hasExtendedSnapshot {
            queues.abandoned = try reader.numbers()
            for id in queues.abandoned { try queues.messages.restoreReference(to: id) }
            for number in try reader.numbers() { queues.returning.append(number) }
            try sweep.decodePosition(&reader)
            pendingWills = try PendingWills(decoding: &reader, in: queues.sessions[StoredSession.wills]?.queue)
            if !reader.isAtEnd { try queues.restoreRetired(&reader) }
            if !reader.isAtEnd { try queues.openOffers.restore(&reader) }
        }
        try queues.messages.finishDecoding()
        guard reader.isAtEnd else { throw .invalid("bytes after the snapshot") }
        queues.index.version = filterVersion
        queues.effects = []
    }

    private mutating func decodeSessions(_ reader: inout ByteReader) throws(DecodingFailure) {
        var previous: UInt64?
        for _ in 0..<(try reader.count()) {
            let number: UInt64 = try reader.number()
            var session = try StoredSession(decoding: &reader)
            let isValid =
                previous.map { number > $0 && queues.sessions.clients[session.clientID] == nil }
                ?? (number == StoredSession.wills && session.connection == nil && session.subscriptions.isEmpty)
            guard isValid, number <= queues.sessions.lastNumber else { throw .invalid("session") }
            previous = number
            if let connection = session.connection {
                guard let record = gateways.records.index(forKey: connection.gateway),
                    gateways.records.values[record].sessions.updateValue(number, forKey: connection.number) == nil
                else { throw .invalid("connection") }
            }
            if let will = session.will { try queues.messages.restoreReference(to: will.message) }
            for delivery in session.queue.first..<session.queue.next {
                guard let item = session.queue[delivery], item.state == .waiting else { continue }
                session.queuedBytes += try queues.messages.restoreReference(to: item.message)
            }
            queues.sessions.insert(session, as: number)
            queues.restoreSubscriptions(of: session, number)
        }
    }

    private mutating func decodeSharedSubscriptions(_ reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.count()) {
            let filter = try reader.filter()
            guard var shared = queues.shared.removeValue(forKey: filter) else { throw .invalid("shared subscription") }
            for _ in 0..<(try reader.count()) {
                let member: UInt64 = try reader.number()
                guard shared.members[member] != nil else { throw .invalid("member of a shared subscription") }
                shared.ready.append(member)
            }
            for _ in 0..<(try reader.count()) {
                let message: UInt64 = try reader.number()
                shared.bytes += try queues.messages.restoreReference(to: message)
                shared.queue.append(message)
                queues.sharedBacklog += 1
            }
            queues.shared[filter] = shared
        }
    }
}
