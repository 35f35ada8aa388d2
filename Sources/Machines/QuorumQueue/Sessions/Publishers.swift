import Primitives

/// The deduplication state of publishers that number their messages, so that a resent message is stored only once.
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
        var used: LogIndex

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

        /// Stops tracking the numbers of dead letters that are far behind the newest. A source has only a few hundred
        /// letters under way, but leaves gaps in every target if it spreads them over several.
        mutating func forgetDistant() {
            var distance: UInt64 = 0
            // The gap at a source's change of leader is huge, but holds no letters.
            let distant = missing.lastIndex {
                distance += 8 + min($0.upperBound - $0.lowerBound, 1_024)
                return distance > 16_384
            }
            guard let distant, distant < missing.count - 1 else { return }
            first = missing[distant].upperBound + 1
            missing.removeFirst(distant + 1)
        }

        /// Stops tracking the publisher's lowest sequence numbers while there are too many gaps among them. In state
        /// machine version 1, the limit counts missing numbers instead of gaps.
        mutating func forgetLowest(version: UInt32) {
            let areRanges = version >= 2
            func excess() -> Bool {
                let count = areRanges ? missing.count : missing.reduce(0) { $0 + $1.count }
                return count > (version >= 3 ? Publishers.missingLimit : Publishers.refusedLimit)
            }
            while let lowest = missing.first, excess() {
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
    /// The maximum number of rejected sequence numbers (state machine version 1) or ranges (version 2) per publisher.
    static let refusedLimit = 256

    /// The state of shovels and federation links, which are deduplicated by fingerprint instead of sequence number.
    var links = IncomingLinks()
    /// The messages that operators have moved here lately.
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

    /// Whether the record of a dead letter or a moved message may have been dropped at one of the bounds.
    func mayHaveForgotten(_ message: PublishingID) -> Bool {
        guard let position = find(message.publisher) else { return records.count == Publishers.limit }
        // `forgetDistant` leaves this many gaps, and a repeat of a forgotten number opens one before them.
        return records[position].missing.count >= 15 && message.number <= records[position].missing[0].upperBound
    }

    /// Records that the queue accepted a new message. `version` is the machine version.
    mutating func recordAccepted(_ message: PublishingID, at index: LogIndex, version: UInt32, isDeadLetter: Bool) {
        let position = findOrInsert(for: message)
        let gaps = records[position].missing.count
        if version >= 3 { records[position].skip(to: message.number) }
        if version >= 4 { records[position].lowerFirst(to: message.number) }
        records[position].removeMissing(message.number)
        if isDeadLetter && version >= 7 && records[position].missing.count / 64 > gaps / 64 {
            records[position].forgetDistant()
        }
        records[position].forgetLowest(version: version)
        records[position].last = max(records[position].last, message.number)
        records[position].used = index
    }

    /// Records that the queue was full and rejected a new message. `version` is the machine version.
    mutating func recordRefused(_ message: PublishingID, at index: LogIndex, version: UInt32) {
        let position = findOrInsert(for: message)
        if version >= 3 { records[position].skip(to: message.number) }
        if version >= 4 { records[position].lowerFirst(to: message.number) }
        records[position].used = index
        guard !records[position].isMissing(message.number) else { return }
        records[position].last = max(records[position].last, message.number)
        guard message.number >= records[position].first else { return }
        records[position].refuse(message.number)
        records[position].forgetLowest(version: version)
    }

    private mutating func findOrInsert(for message: PublishingID) -> Int {
        if let known = find(message.publisher) { return known }
        if records.count == Publishers.limit,
            let silent = records.indices.min(by: { records[$0].used < records[$1].used })
        {
            records.remove(at: silent)
        }
        let position = insertionIndex(of: message.publisher)
        let record = Record(publisher: message.publisher, first: message.number, last: message.number, used: .zero)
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
            writer.writeVarint(record.used.rawValue)
            guard version >= 2 else {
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
            let (last, isHuge) = first.addingReportingOverflow(try reader.readVarint())
            guard !isHuge else { throw .invalid("publishing number") }
            var record = Record(
                publisher: publisher, first: first, last: last, used: LogIndex(try reader.readVarint()))
            if let last = records.last, last.publisher >= record.publisher {
                throw .invalid("order of publishers")
            }
            guard record.used <= appliedIndex else { throw .invalid("publisher's last use") }
            let refused = try reader.readCount(ofSize: version >= 2 ? 2 : 1)
            guard refused <= Publishers.missingLimit else { throw .invalid("refused messages") }
            for _ in 0..<refused {
                let lowest = try reader.readVarint()
                let more = version >= 2 ? try reader.readVarint() : 0
                guard (first...last).contains(lowest), more <= last - lowest, !record.isMissing(lowest),
                    record.missing.last.map({ $0.upperBound < lowest }) ?? true
                else { throw .invalid("refused message") }
                record.restore(missing: lowest...lowest + more)
            }
            restore(record)
        }
    }
}
