import Primitives

/// The messages that no consumer holds, and per-message data such as annotations and job keys.
/// A *run* is consecutive messages of one log entry. A *parked* message is a dead letter that is still in the queue.
package struct Backlog: Sendable {
    var ready = ReadySet()
    var delayed = DelayedMessages()
    var deadLetters = DeadLetters()
    var reserved = Reservations()
    package internal(set) var annotations = MessageAnnotations()
    var jobs = JobIndex()

    var unreadyCount: Int { delayed.count + deadLetters.count + reserved.count }

    package var reservedCount: Int { reserved.count }
    /// Whether any message has inherited a replaced job's place, so that delivery order differs from log order.
    package var hasInheritedPlaces: Bool { !ready.places.isEmpty }

    /// The place in the delivery order that a message has inherited from the job that it replaced, if any.
    package func place(of id: MessageID) -> MessageID? {
        ready.places.first(in: MessageRun(first: Position(id), count: 1, state: .plain))?.place.messageID
    }

    /// Whether any message has annotations or an inherited place, which `forget` must drop when it is settled.
    @inline(__always)
    package var hasAnnotationsOrPlaces: Bool { !annotations.isEmpty || !ready.places.isEmpty }

    /// Drops all records of messages that have left the queue.
    mutating func forget(_ run: MessageRun) {
        annotations.remove(run)
        ready.places.remove(run)
        jobs.free(run)
    }

    var nextTimeout: UInt64 { min(min(ready.nextExpiry, delayed.nextDue), reserved.deadlines.next) }

    /// Ends the move reservations and forgets the job keys that have expired by `time`.
    @inline(never)
    mutating func expireRecords(at time: UInt64, _ planted: BugSwitch) {
        jobs.expire(at: time)
        while let position = reserved.deadlines.first(dueAt: time), let reservation = reserved[position] {
            if planted(.lapsedReservationLost) { delete(reservation.message) } else { release(reservation) }
        }
    }

    // MARK: Single messages

    /// Finds an unreserved message. It prepares a ready message for removal, which changes the snapshot.
    mutating func find(_ position: Position) -> WaitingMessage? {
        if let item = delayed.runs.message(at: position) {
            return WaitingMessage(run: item.run, status: .delayed, isBackOff: item.isBackOff, due: item.rank)
        }
        if let item = deadLetters.runs.message(at: position) { return WaitingMessage(run: item.run, status: .parked) }
        return ready.find(position).map { WaitingMessage(run: $0, status: .ready) }
    }

    /// Removes a message that `find` has returned, without freeing any slot that it uses in its message group.
    private mutating func removeFromList(_ message: WaitingMessage) {
        switch message.status {
        case .ready, .unacknowledged: ready.remove(message.run)
        case .delayed: delayed.remove(message.run, isBackOff: message.isBackOff)
        case .parked: deadLetters.remove(message.run)
        }
    }

    mutating func delete(_ message: WaitingMessage) {
        if let reservation = reserved[message.run.first] {
            endReservation(reservation)
        } else {
            removeFromList(message)
        }
        var run = message.run
        if message.status == .delayed { ready.endDelay(of: run) } else { ready.unpark(&run) }
        forget(run)
    }

    /// Ends a message's delay, or revives a dead letter.
    mutating func makeReady(_ message: WaitingMessage, version: UInt32) {
        removeFromList(message)
        if message.status == .delayed { ready.endDelay(of: message.run) }
        let run = message.status == .parked ? revivedRun(message.run, version: version) : message.run
        ready.insert(run)
    }

    // MARK: Reservations

    /// Reserves a message for a move, or extends its reservation. Returns false at the limit on reservations.
    mutating func reserve(_ reservation: Reservations.Reservation) -> Bool {
        let message = reservation.message
        if let existingReservation = reserved[message.run.first] {
            reserved.remove(existingReservation)
        } else {
            guard reserved.count < Reservations.limit else { return false }
            adjustSlot(ofReserved: message, by: 1)
            removeFromList(message)
        }
        reserved.insert(reservation)
        return true
    }

    /// Ends a reservation, and returns the message to its former status.
    mutating func release(_ reservation: Reservations.Reservation) {
        let message = reservation.message
        switch message.status {
        case .ready, .unacknowledged: ready.insert(message.run)
        case .delayed: delayed.insert(message.run, due: message.due, isBackOff: message.isBackOff)
        case .parked: deadLetters.append(message.run)
        }
        endReservation(reservation)
    }

    private mutating func endReservation(_ reservation: Reservations.Reservation) {
        reserved.remove(reservation)
        adjustSlot(ofReserved: reservation.message, by: -1)
    }

    /// A reserved ready message uses a slot of its message group, so that the group stays in order if the move fails.
    private mutating func adjustSlot(ofReserved message: WaitingMessage, by change: Int) {
        guard message.status == .ready, message.run.state.group != 0 else { return }
        ready.groups.adjustSlots(of: message.run.state.group, retrying: change)
    }

    // MARK: All messages of a status

    /// Drops the ready and delayed messages, and returns their number.
    mutating func purge() -> Int {
        let count = ready.count + delayed.count
        let (reservations, returned, delayedRuns) = (reserved, ready.returned, delayed)
        jobs.freeAll { reservations[$0] != nil }
        if hasAnnotationsOrPlaces {
            returned.forEach { forget($0) }
            delayedRuns.forEach { forget($0) }
            let groupedRuns = ready.hasGroups ? ready.groups.returned : IndexedRuns()
            groupedRuns.forEach { forget($0) }
        }
        ready.removeAll()
        delayedRuns.forEach { ready.endDelay(of: $0) }
        delayed = DelayedMessages()
        return count
    }

    mutating func purgeDeadLetters() {
        while hasAnnotationsOrPlaces || ready.hasGroups, var run = deadLetters.popFirst(limit: .max) {
            ready.unpark(&run)
            forget(run)
        }
        deadLetters = DeadLetters()
    }

    mutating func reviveDeadLetters(version: UInt32) {
        var runs: [MessageRun] = []
        while let run = deadLetters.popFirst(limit: .max) { runs.append(revivedRun(run, version: version)) }
        ready.insert(&runs)
    }

    /// Prepares dead letters for redelivery: frees their group slots, and resets their poison message counters.
    private mutating func revivedRun(_ deadRun: MessageRun, version: UInt32) -> MessageRun {
        var run = deadRun
        // A consumer received and rejected this message, so its next delivery is a redelivery.
        if QueueBehaviour(version).marksRevivedAsRedelivered, run.state.death == .rejected {
            run.state.redelivered = true
        }
        ready.unpark(&run)
        run.state.deadLetterOffset = 0
        run.state.death = nil
        run.state.deliveryCount = 0
        run.state.losses = 0
        return run
    }
}

// MARK: - Snapshots

extension Backlog {
    var approximateSnapshotSize: Int {
        var size = annotations.approximateSnapshotSize + (ready.hasGroups ? ready.groups.approximateSnapshotSize : 0)
        size += (ready.returned.runCount + delayed.runs.runCount + deadLetters.runs.runCount) * 9
        ready.forEachLevel { size += 3 + $1.storedRunCount * 6 + $1.states.runCount * 6 }
        return size + reserved.count * 20 + ready.places.all.count * 6 + jobs.approximateSnapshotSize
    }

    /// Writes the ready, delayed and dead-lettered messages.
    func encode(version: UInt32, into writer: inout ByteWriter) {
        ready.encode(into: &writer)
        var index: UInt64 = 0
        writer.writeVarint(UInt64(delayed.runs.runCount))
        delayed.runs.forEachItem { waiting in
            writer.writeVarint(waiting.rank)
            if QueueBehaviour(version).backsOffInOrder { writer.write((waiting.isBackOff ? 1 : 0) as UInt8) }
            waiting.run.encode(after: &index, into: &writer)
        }
        writer.writeVarint(UInt64(deadLetters.runs.countJoinedRuns()))
        deadLetters.forEach { $0.encode(after: &index, into: &writer) }
    }

    mutating func restore(_ reader: inout ByteReader, _ decoder: RunDecoder, version: UInt32) throws(DecodingFailure) {
        try decoder.restore(&ready, &reader)
        var index: UInt64 = 0
        for _ in 0..<(try reader.readCount(ofSize: 1 + RunDecoder.runSize)) {
            let due = try reader.readVarint()
            let isBackOff = QueueBehaviour(version).backsOffInOrder ? try reader.readFlags(below: 2) != 0 : false
            let run = try decoder.run(after: &index, &reader)
            guard run.state.death == nil else { throw .invalid("delayed message") }
            delayed.insert(run, due: due, isBackOff: isBackOff)
        }
        for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize)) {
            let run = try decoder.run(after: &index, &reader)
            guard run.state.death != nil else { throw .invalid("dead letter") }
            deadLetters.append(run)
        }
    }

    /// Writes the optional snapshot sections: spans, inherited places, move reservations and job keys.
    func encodeSections(into writer: inout ByteWriter) {
        ready.encodeSpans(into: &writer)
        ready.places.encodeSection(into: &writer)
        reserved.encodeSection(into: &writer)
        jobs.encodeSection(.jobs, into: &writer)
    }

    mutating func restoreSections(_ reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        try ready.restoreSpans(&reader, decoder)
        try ready.places.restoreSection(&reader, decoder)
        try reserved.restoreSection(&reader, decoder)
        try jobs.restoreSection(.jobs, &reader, decoder)
    }
}
