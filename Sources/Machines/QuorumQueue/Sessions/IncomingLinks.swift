import Primitives

/// A queue's state for one shovel or federation link that publishes to it, so that each message is stored once and in
/// order. The link starts a new *round* whenever it may resend messages: after a reconnect or a rejection.
struct IncomingLink: Sendable {
    enum Verdict { case store, drop, refuse }

    /// For this many milliseconds after a shovel or federation link restarts, content hashes detect resent messages. It
    /// must allow for a slow source, but is limited because an old hash could match a new, identical message.
    private static let contentLifetime: UInt64 = 10 * 60_000

    var round: LinkRound
    /// The session through which the shovel or federation link publishes. Its messages from other sessions are refused.
    var session: SessionID
    var began: WallTime
    /// Whether the queue rejected a message. To keep order, it rejects all later ones until the link starts resending.
    var isBlocked = false
    /// The IDs or content hashes of the last `round.window` messages since the link reconnected or began to resend.
    var current = Ring<UInt64>()
    /// The IDs or content hashes of stored messages that the link may resend, oldest first; 0 once resent.
    var previous: [UInt64] = []
    /// The index in `previous` of the message that the link should resend next; 0 until the first duplicate arrives.
    var cursor = 0

    /// The maximum number of message IDs or hashes kept to detect duplicates from this shovel or federation link.
    var capacity: Int { Int(round.window) + max(previous.count, Int(round.window)) }

    mutating func begin(_ next: LinkRound, by session: SessionID, at time: WallTime) {
        let nextOrder = (next.epoch, next.number)
        let currentOrder = (round.epoch, round.number)
        guard nextOrder >= currentOrder else { return }
        self.session = session
        if nextOrder > currentOrder {
            carryFingerprints(into: next, at: time)
            round = next
            began = time
            isBlocked = false
            cursor = 0
            round.forgets = false
        }
        guard next.forgets else { return }
        current.removeAll()
        if cursor > 0 {
            previous = []
            cursor = 0
        }
    }

    private mutating func carryFingerprints(into next: LinkRound, at time: WallTime) {
        precondition(cursor <= previous.count, "the cursor is beyond the fingerprints")
        let recentFingerprints = Array(current)
        let window = Int(max(round.window, next.window))
        current.removeAll()
        if next.matchesContent != round.matchesContent {
            previous = []
        } else if !next.matchesContent {
            previous = Array((previous.filter { $0 != 0 } + recentFingerprints).suffix(2 * window))
        } else if cursor > 0 {
            // The sender was interrupted while resending, so keep the hashes of the messages that it has yet to resend.
            previous = Array((recentFingerprints + previous[cursor...]).suffix(window))
        } else if !recentFingerprints.isEmpty || haveHashesExpired(at: time) {
            previous = recentFingerprints
        }
        // A source queue with other consumers may redeliver out of order. Keep only the newest content hash, because
        // older ones may belong to messages that were acknowledged long ago and would match a new, identical message.
        if next.matchesContent && (round.sharesSource || next.sharesSource) { previous = previous.suffix(1) }
    }

    private func haveHashesExpired(at time: WallTime) -> Bool {
        time.milliseconds > began.milliseconds + IncomingLink.contentLifetime
    }

    /// Decides whether to store, drop (as a duplicate) or reject a message. Only one with `mayRepeat` can be dropped.
    mutating func decideAdmission(_ fingerprint: UInt64, mayRepeat: Bool, from sender: SessionID, at time: WallTime)
        -> Verdict
    {
        guard sender == session, !isBlocked else { return .refuse }
        guard mayRepeat, fingerprint != 0, !previous.isEmpty else { return .store }
        let match = round.matchesContent ? matchContent(fingerprint, at: time) : matchIdentity(fingerprint)
        guard let match else { return .store }
        previous[match] = 0
        cursor = match + 1
        remember(fingerprint)
        return .drop
    }

    private func matchIdentity(_ fingerprint: UInt64) -> Int? {
        previous[cursor...].firstIndex(of: fingerprint) ?? previous[..<cursor].firstIndex(of: fingerprint)
    }

    /// Finds a resent message by content hash. A restarted link resends its last few messages in order, so the first
    /// match shows where it began. If that hash occurs more than once, it may match only the newest stored message.
    private mutating func matchContent(_ fingerprint: UInt64, at time: WallTime) -> Int? {
        if cursor == 0 && !haveHashesExpired(at: time) {
            guard let last = previous.lastIndex(of: fingerprint) else { return nil }
            return last == previous.count - 1 || previous.firstIndex(of: fingerprint) == last ? last : nil
        }
        if cursor > 0 && cursor < previous.count && previous[cursor] == fingerprint { return cursor }
        previous = []
        cursor = 0
        return nil
    }

    mutating func remember(_ fingerprint: UInt64) {
        if current.count == Int(round.window) { current.popFirst() }
        current.append(fingerprint)
    }
}

/// The deduplication state of the shovels and federation links that publish to a queue.
struct IncomingLinks: Sendable {
    /// The byte that starts a snapshot's section on shovels and federation links. An empty section is omitted.
    static let marker: UInt8 = 0x4C
    /// Limits on the links and message hashes tracked for deduplication. The least recently started link is evicted.
    static let linkLimit = 1_024
    static let fingerprintLimit = 1 << 19

    /// One record for each shovel or federation link, by ascending ID.
    var records: [IncomingLink] = []

    private func insertionIndex(of link: UInt64) -> Int { records.partitioningIndex { $0.round.link >= link } }

    func index(of link: UInt64) -> Int? {
        let position = insertionIndex(of: link)
        return position < records.count && records[position].round.link == link ? position : nil
    }

    mutating func begin(_ round: LinkRound, by session: SessionID, at time: WallTime) {
        if let existingIndex = index(of: round.link) {
            records[existingIndex].begin(round, by: session, at: time)
        } else {
            var first = IncomingLink(round: round, session: session, began: time)
            first.round.forgets = false
            records.insert(first, at: insertionIndex(of: round.link))
        }
        var capacity = records.reduce(0) { $0 + $1.capacity }
        while records.count > IncomingLinks.linkLimit || capacity > IncomingLinks.fingerprintLimit {
            let otherLinks = records.indices.filter { records[$0].round.link != round.link }
            guard let oldest = otherLinks.min(by: { records[$0].began < records[$1].began }) else { return }
            capacity -= records.remove(at: oldest).capacity
        }
    }

    var approximateSnapshotSize: Int { records.reduce(0) { $0 + 48 + 8 * ($1.current.count + $1.previous.count) } }

    func encode(into writer: inout ByteWriter) {
        guard !records.isEmpty else { return }
        writer.write(IncomingLinks.marker)
        writer.writeVarint(UInt64(records.count))
        for record in records {
            record.round.encode(into: &writer)
            record.session.encode(into: &writer)
            writer.writeVarint(record.began.milliseconds)
            writer.write((record.isBlocked ? 1 : 0) as UInt8)
            for fingerprints in [Array(record.current), record.previous] {
                writer.writeVarint(UInt64(fingerprints.count))
                for fingerprint in fingerprints { writer.write(fingerprint) }
            }
            writer.writeVarint(UInt64(record.cursor))
        }
    }

    /// Reads a snapshot's section on shovels and federation links, if it comes next.
    mutating func restore(_ reader: inout ByteReader) throws(DecodingFailure) {
        guard reader.skipMarker(IncomingLinks.marker) else { return }
        let count = try reader.readCount(ofSize: 40)
        guard (1...IncomingLinks.linkLimit).contains(count) else { throw .invalid("number of links") }
        for _ in 0..<count {
            var record = IncomingLink(
                round: try LinkRound(decoding: &reader), session: try SessionID(decoding: &reader),
                began: WallTime(milliseconds: try reader.readVarint()))
            let isBlocked = try reader.read(UInt8.self)
            record.isBlocked = isBlocked == 1
            for _ in 0..<(try reader.readCount(ofSize: 8)) { record.current.append(try reader.read()) }
            for _ in 0..<(try reader.readCount(ofSize: 8)) { record.previous.append(try reader.read()) }
            record.cursor = Int(clamping: try reader.readVarint())
            guard isBlocked < 2, !record.round.forgets, record.began <= QueueMachine.maxTimestamp,
                record.current.count <= Int(record.round.window), record.cursor <= record.previous.count,
                records.last.map({ $0.round.link < record.round.link }) ?? true
            else { throw .invalid("link") }
            records.append(record)
        }
    }
}
