import Primitives

/// The deduplication state of publishers that number their messages, so that a resent message is stored only once.
/// A *floor* is a source queue's lowest unsettled dead letter number; see `DeadLetterFloor`.
struct Publishers: Sendable {
    struct Record: Sendable {
        let publisher: UInt64
        /// The publisher's lowest tracked sequence number. A message below it cannot be checked and is always accepted,
        /// because a duplicate is better than a loss.
        var first: UInt64
        /// The highest sequence number received from the publisher.
        var last: UInt64
        /// The sequence numbers in `first...last` that were not stored and may be resent, as ascending, non-adjacent
        /// ranges. Either the queue was full, or the message was returned or rejected before it reached the queue.
        var missing: [ClosedRange<UInt64>] = []
        /// The log index of the publisher's last message that was not a duplicate.
        var lastUsedIndex: LogIndex
        /// The newest `DeadLetterFloor`, if the publisher is a queue that sends one. `first` then stays above all gaps
        /// that were discarded.
        var floor: DeadLetterFloor?
        /// Whether settled numbers that the queue never received count as stored; see `SettledDeadLetters`.
        var hasClosedGaps = false

        func isMissing(_ number: UInt64) -> Bool {
            let at = missingIndex(of: number)
            return at < missing.count && missing[at].contains(number)
        }

        /// Returns the index of the first gap in the stored sequence numbers that ends at or above `number`.
        private func missingIndex(of number: UInt64) -> Int { missing.partitioningIndex { $0.upperBound >= number } }

        /// Extends the tracked sequence numbers down to `number`, and marks those in between as not stored.
        mutating func lowerFirst(to number: UInt64) {
            guard number < first else { return }
            if first - number > 1 {
                var gap = number + 1...first - 1
                if let next = missing.first, next.lowerBound == first {
                    gap = gap.lowerBound...next.upperBound
                    missing.removeFirst()
                }
                missing.insert(gap, at: 0)
            }
            first = number
        }

        /// Marks the sequence numbers that the publisher skipped, between `last` and `number`, as not stored.
        mutating func skip(to number: UInt64) {
            guard number > last, number - last > 1 else { return }
            restore(missing: last + 1...number - 1)
        }

        mutating func refuse(_ number: UInt64) {
            let at = missingIndex(of: number)
            let joinsNext = at < missing.count && missing[at].lowerBound == number &+ 1
            if at > 0, missing[at - 1].upperBound &+ 1 == number {
                let end = joinsNext ? missing.remove(at: at).upperBound : number
                missing[at - 1] = missing[at - 1].lowerBound...end
            } else if joinsNext {
                missing[at] = number...missing[at].upperBound
            } else {
                missing.insert(number...number, at: at)
            }
        }

        /// Appends a range of sequence numbers that were not stored, merging it with the last range if adjacent.
        mutating func restore(missing range: ClosedRange<UInt64>) {
            guard let last = missing.last, last.upperBound &+ 1 == range.lowerBound else {
                return missing.append(range)
            }
            missing[missing.count - 1] = last.lowerBound...range.upperBound
        }

        /// Records that the message with this sequence number, which may have been skipped or rejected, is now stored.
        mutating func removeMissing(_ number: UInt64) {
            let at = missingIndex(of: number)
            guard at < missing.count, missing[at].contains(number) else { return }
            let range = missing.remove(at: at)
            if number < range.upperBound { missing.insert(number + 1...range.upperBound, at: at) }
            if number > range.lowerBound { missing.insert(range.lowerBound...number - 1, at: at) }
        }

        /// Adopts a floor if it is newer: tracks the numbers from the floor on, and discards the gaps below it.
        mutating func follow(_ new: DeadLetterFloor) {
            guard floor.map(new.isNewer) ?? true else { return }
            // A forced recovery may have lost the settlements that closed gaps, and a duplicate is better than a loss.
            if hasClosedGaps && floor?.epoch != new.epoch { (missing, hasClosedGaps) = ([first...last], false) }
            if new.number < min(floor?.number ?? .max, first) {
                lowerFirst(to: new.number)
                refuse(new.number)
            }
            floor = new
            forget(gaps: missingIndex(of: min(new.number, last)))
        }

        /// Stops tracking the numbers up to the end of the lowest `count` gaps.
        mutating func forget(gaps count: Int) {
            guard count > 0 else { return }
            first = missing[count - 1].upperBound + 1
            missing.removeFirst(count)
            releaseCapacity()
        }

        /// Discards the gaps that lie within one of the ascending `ranges`.
        mutating func closeGaps(within ranges: [Range<UInt64>]) {
            let start = missingIndex(of: ranges[0].lowerBound)
            let openGaps = missing[start...].filter { gap in
                let at = ranges.partitioningIndex { $0.upperBound > gap.upperBound }
                return at == ranges.count || ranges[at].lowerBound > gap.lowerBound
            }
            guard start + openGaps.count < missing.count else { return }
            missing.replaceSubrange(start..., with: openGaps)
            hasClosedGaps = true
            releaseCapacity()
        }

        private mutating func releaseCapacity() {
            // `map` allocates exactly, whereas a copy would share the buffer.
            if missing.capacity > 4 * missing.count + 64 { missing = missing.map(\.self) }
        }

        /// Stops tracking dead letter numbers far behind the newest, for a source queue that sends no floor. A source
        /// has only a few hundred dead letters in flight, but leaves gaps in each of several targets.
        mutating func forgetDistantGaps() {
            var distance: UInt64 = 0
            // Cap each gap's size: the gap at a source's change of leader is huge, but contains no dead letters.
            let distantGapIndex = missing.lastIndex {
                distance += 8 + min($0.upperBound - $0.lowerBound, 1_024)
                return distance > 16_384
            }
            if let distantGapIndex, distantGapIndex < missing.count - 1 { forget(gaps: distantGapIndex + 1) }
        }

        /// Stops tracking the publisher's lowest sequence numbers while there are too many gaps among them. In state
        /// machine version 1, the limit counts missing numbers instead of gaps.
        mutating func forgetLowestGaps(version: UInt32) {
            let areRanges = QueueBehaviour(version).storesGapsAsRanges
            func hasTooManyGaps() -> Bool {
                let count = areRanges ? missing.count : missing.reduce(0) { $0 + $1.count }
                return count
                    > (QueueBehaviour(version).tracksSkippedNumbers ? Publishers.missingLimit : Publishers.refusedLimit)
            }
            while let lowest = missing.first, hasTooManyGaps() {
                first = (areRanges ? lowest.upperBound : lowest.lowerBound) + 1
                missing.removeFirst()
                if first <= lowest.upperBound { missing.insert(first...lowest.upperBound, at: 0) }
            }
        }
    }

    /// The maximum number of tracked publishers. Beyond it, the least recently active one is evicted.
    static let limit = 4_096
    /// The maximum number of gaps tracked in a publisher's sequence numbers. Beyond it, the lowest are discarded. A
    /// publisher that spreads its messages over several queues leaves gaps in each.
    static let missingLimit = 4_096
    /// The limit on all publishers' gaps, above which publishers with a floor lose their oldest gaps. A gap stays
    /// while it contains a blocked dead letter.
    static let gapLimit = 262_144
    /// The total is checked against `gapLimit` each time one record has grown by this many gaps.
    private static let gapCheckInterval = 1_024
    /// The maximum number of rejected sequence numbers (state machine version 1) or ranges (version 2) per publisher.
    static let refusedLimit = 256

    /// The state of shovels and federation links, which are deduplicated by fingerprint instead of sequence number.
    var links = IncomingLinks()
    /// The receipts of messages that operators have recently moved to this queue without a move number.
    var receipts = JobIndex()
    /// The deduplication state of each publisher, sorted by the hash of its name.
    private(set) var records: [Record] = []

    /// Returns the publisher's index in `records`, or its insertion point.
    private func insertionIndex(of publisher: UInt64) -> Int { records.partitioningIndex { $0.publisher >= publisher } }

    private func find(_ publisher: UInt64) -> Int? {
        let position = insertionIndex(of: publisher)
        return position < records.count && records[position].publisher == publisher ? position : nil
    }

    /// Whether the message is a known duplicate of one that the queue has accepted.
    func isDuplicate(_ message: PublishingID) -> Bool {
        guard let position = find(message.publisher) else { return false }
        return (records[position].first...records[position].last).contains(message.number)
            && !records[position].isMissing(message.number)
    }

    /// Like `isDuplicate`, but first adopts `floor`. A number below the floor is a duplicate: its source settled it.
    mutating func isDuplicate(_ message: PublishingID, floor: DeadLetterFloor?) -> Bool {
        guard let floor, let position = find(message.publisher) else { return isDuplicate(message) }
        records[position].follow(floor)
        guard let newestFloor = records[position].floor, newestFloor.epoch == floor.epoch,
            message.number < newestFloor.number
        else { return isDuplicate(message) }
        // A move that was rejected must be rejected again, not confirmed as a duplicate.
        return !isDuplicate(message.refusal)
    }

    /// Whether a size limit may have evicted the deduplication state for this dead letter or moved message.
    func mayHaveEvicted(_ message: PublishingID) -> Bool {
        guard let position = find(message.publisher) else { return records.count == Publishers.limit }
        guard records[position].floor == nil else { return message.number < records[position].first }
        // `forgetDistantGaps` leaves at least 15 gaps, and a resent number that it evicted opens a new first gap.
        return records[position].missing.count >= 15 && message.number <= records[position].missing[0].upperBound
    }

    /// Records that the queue accepted a new message. `version` is the machine version.
    mutating func recordAccepted(
        _ message: PublishingID, at index: LogIndex, version: UInt32, isDeadLetter: Bool, floor: DeadLetterFloor? = nil
    ) {
        let (position, gaps) = extendRecord(message, at: index, version: version, floor: floor)
        records[position].removeMissing(message.number)
        records[position].last = max(records[position].last, message.number)
        if isDeadLetter, QueueBehaviour(version).numbersDeadLetters, records[position].floor == nil,
            records[position].missing.count / 64 > gaps / 64
        {
            records[position].forgetDistantGaps()
        }
        limitGaps(at: position, grownFrom: gaps, version: version)
    }

    /// Records that the queue was full and rejected a new message. `version` is the machine version.
    mutating func recordRefused(
        _ message: PublishingID, at index: LogIndex, version: UInt32, floor: DeadLetterFloor? = nil
    ) {
        let (position, gaps) = extendRecord(message, at: index, version: version, floor: floor)
        guard !records[position].isMissing(message.number) else { return }
        records[position].last = max(records[position].last, message.number)
        guard message.number >= records[position].first else { return }
        records[position].refuse(message.number)
        limitGaps(at: position, grownFrom: gaps, version: version)
    }

    /// Extends the publisher's record to a message. Returns its index in `records`, and its former number of gaps.
    private mutating func extendRecord(
        _ message: PublishingID, at index: LogIndex, version: UInt32, floor: DeadLetterFloor?
    )
        -> (position: Int, gaps: Int)
    {
        let position = findOrInsert(for: message)
        let gaps = records[position].missing.count
        if let floor { records[position].follow(floor) }
        if QueueBehaviour(version).tracksSkippedNumbers { records[position].skip(to: message.number) }
        if QueueBehaviour(version).acceptsLowerNumbers && floor == nil {
            records[position].lowerFirst(to: message.number)
        }
        records[position].lastUsedIndex = index
        return (position, gaps)
    }

    private mutating func limitGaps(at position: Int, grownFrom previousGapCount: Int, version: UInt32) {
        guard records[position].floor != nil else { return records[position].forgetLowestGaps(version: version) }
        guard
            records[position].missing.count / Publishers.gapCheckInterval > previousGapCount
                / Publishers.gapCheckInterval
        else { return }
        while gapCount > Publishers.gapLimit, let largest = largestRecordWithFloor,
            records[largest].missing.count >= Publishers.gapCheckInterval
        {
            records[largest].forget(gaps: records[largest].missing.count / 8)
        }
    }

    private var largestRecordWithFloor: Int? {
        records.indices.filter { records[$0].floor != nil }.max {
            records[$0].missing.count < records[$1].missing.count
        }
    }

    func floor(of publisher: UInt64) -> DeadLetterFloor? { find(publisher).flatMap { records[$0].floor } }

    mutating func closeGaps(_ settled: SettledDeadLetters) {
        guard let position = find(settled.publisher), records[position].floor?.epoch == settled.floor.epoch else {
            return
        }
        records[position].closeGaps(within: settled.ranges)
    }

    /// Forgets the lowest gaps of the source queues that have the most. Each keeps its highest gap.
    mutating func forgetGaps(keeping keptCount: Int) {
        var excess = deadLetterGapCount - keptCount
        while excess > 0, let largest = largestRecordWithFloor, records[largest].missing.count > 1 {
            let count = min(excess, records[largest].missing.count / 2)
            records[largest].forget(gaps: count)
            excess -= count
        }
    }

    var deadLetterGapCount: Int { records.reduce(0) { $1.floor == nil ? $0 : $0 + $1.missing.count } }

    private var gapCount: Int { records.reduce(0) { $0 + $1.missing.count } }

    var approximateSnapshotSize: Int { records.count * 16 + gapCount * 4 }

    private mutating func findOrInsert(for message: PublishingID) -> Int {
        if let existingIndex = find(message.publisher) { return existingIndex }
        if records.count == Publishers.limit,
            let leastRecent = records.indices.min(by: { records[$0].lastUsedIndex < records[$1].lastUsedIndex })
        {
            records.remove(at: leastRecent)
        }
        let position = insertionIndex(of: message.publisher)
        let record = Record(
            publisher: message.publisher, first: message.number, last: message.number, lastUsedIndex: .zero)
        records.insert(record, at: position)
        return position
    }

    /// Adds a publisher's deduplication state from a snapshot, in ascending order of publishers.
    mutating func restore(_ record: Record) { records.append(record) }
}

extension Publishers {
    func encode(version: UInt32, into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(records.count))
        for record in records {
            writer.write(record.publisher)
            writer.writeVarint(record.first)
            writer.writeVarint(record.last - record.first)
            writer.writeVarint(record.lastUsedIndex.rawValue)
            if QueueBehaviour(version).usesDeadLetterFloors {
                writer.write((record.floor == nil ? 0 : record.hasClosedGaps ? 2 : 1) as UInt8)
            }
            record.floor?.encode(into: &writer)
            guard QueueBehaviour(version).storesGapsAsRanges else {
                writer.writeVarint(record.missing.reduce(0) { $0 + UInt64($1.count) })
                for range in record.missing { for number in range { writer.writeVarint(number) } }
                continue
            }
            writer.writeVarint(UInt64(record.missing.count))
            for range in record.missing {
                writer.writeVarint(range.lowerBound)
                writer.writeVarint(range.upperBound - range.lowerBound)
            }
        }
    }
}

extension Publishers {
    mutating func restore(_ reader: inout ByteReader, version: UInt32, appliedIndex: LogIndex) throws(DecodingFailure) {
        let count = try reader.readCount(ofSize: 12)
        guard count <= Publishers.limit else { throw .invalid("publishers") }
        for _ in 0..<count {
            let publisher = try reader.read(UInt64.self)
            let first = try reader.readVarint()
            let (last, didOverflow) = first.addingReportingOverflow(try reader.readVarint())
            guard !didOverflow else { throw .invalid("publishing number") }
            var record = Record(
                publisher: publisher, first: first, last: last, lastUsedIndex: LogIndex(try reader.readVarint()))
            if let last = records.last, last.publisher >= record.publisher {
                throw .invalid("order of publishers")
            }
            guard record.lastUsedIndex <= appliedIndex else { throw .invalid("publisher's last use") }
            if QueueBehaviour(version).usesDeadLetterFloors {
                let kind = try reader.readFlags(below: QueueBehaviour(version).closesSettledGaps ? 3 : 2)
                if kind != 0 { record.floor = try DeadLetterFloor(decoding: &reader) }
                record.hasClosedGaps = kind == 2
            }
            let gapCountInRecord = try reader.readCount(ofSize: QueueBehaviour(version).storesGapsAsRanges ? 2 : 1)
            guard gapCountInRecord <= Publishers.missingLimit || record.floor != nil else {
                throw .invalid("refused messages")
            }
            for _ in 0..<gapCountInRecord {
                let lowest = try reader.readVarint()
                let additionalCount = QueueBehaviour(version).storesGapsAsRanges ? try reader.readVarint() : 0
                guard (first...last).contains(lowest), additionalCount <= last - lowest, !record.isMissing(lowest),
                    record.missing.last.map({ $0.upperBound < lowest }) ?? true
                else { throw .invalid("refused message") }
                record.restore(missing: lowest...lowest + additionalCount)
            }
            restore(record)
        }
    }
}
