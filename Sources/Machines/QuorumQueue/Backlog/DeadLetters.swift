import Primitives

/// The dead letters that wait to be published, in the order in which they were dead-lettered.
struct DeadLetters: Sendable {
    /// The initial rank, from which ranks grow in both directions. Replicas agree only on the order of the ranks.
    private static let middleRank: UInt64 = 1 << 63

    private(set) var runs = IndexedRuns()
    /// The size of the dead letters, as counted towards the queue's byte limit.
    private(set) var bytes = 0
    /// How many of the dead letters have a number, because they were delivered to the forwarding consumer before.
    private(set) var numberedCount = 0
    /// The dead letters that the forwarding consumer last reported as unpublishable. They are not in `count`.
    var blocked = BlockedDeadLetters() {
        didSet { if blocked.count == 0 { idleStorage = [] } }
    }
    /// The delivery numbers of the blocked dead letters that an operator may recall; see `Command.markIdle`.
    var idle: RangeSet<UInt64> { idleStorage.first ?? RangeSet() }
    /// Holds at most one set. A `RangeSet` has no fixed layout, which would slow down every access to the machine.
    private var idleStorage: [RangeSet<UInt64>] = []

    var count: Int { runs.count }

    mutating func append(_ run: MessageRun) { insert(run, rank: (runs.last?.rank ?? DeadLetters.middleRank) + 1) }

    /// Puts dead letters that were not forwarded back at the front, preserving their order.
    mutating func prepend(_ returnedRuns: [MessageRun]) {
        for run in returnedRuns.reversed() { insert(run, rank: (runs.first?.rank ?? DeadLetters.middleRank) - 1) }
    }

    private mutating func insert(_ run: MessageRun, rank: UInt64) {
        invariant(run.state.death != nil, "every dead letter has a reason")
        adjustTotals(run, by: 1)
        // If the run is split later, its parts share this rank and are ordered by log position.
        runs.insert(joining: IndexedRuns.Item(rank: rank, place: run.first, run: run))
    }

    /// Removes up to `limit` (at least 1) consecutive dead letters of one log entry from the front.
    mutating func popFirst(limit: Int) -> MessageRun? {
        guard count > 0, let run = runs.popFirst(limit: limit) else { return nil }
        adjustTotals(run, by: -1)
        return run
    }

    mutating func remove(_ message: MessageRun) {
        adjustTotals(message, by: -1)
        runs.remove(message)
    }

    mutating func setIdle(_ isIdle: Bool, _ numbers: ClosedRange<UInt64>) {
        guard blocked.count > 0 else { return }
        if idleStorage.isEmpty { idleStorage = [RangeSet()] }
        if isIdle {
            idleStorage[0].insert(contentsOf: Range(numbers))
        } else {
            idleStorage[0].remove(contentsOf: Range(numbers))
        }
    }

    private mutating func adjustTotals(_ run: MessageRun, by sign: Int) {
        bytes += sign * run.bytes
        if run.state.deadLetterOffset != 0 { numberedCount += sign * Int(run.count) }
    }

    func forEach(_ visit: (MessageRun) -> Void) { runs.forEach(visit) }
}

extension DeadLetters {
    private static let idleMarker: UInt8 = 0x46

    /// Writes the optional snapshot sections about the dead letters that the forwarding consumer holds.
    func encodeSections(into writer: inout ByteWriter) {
        blocked.encodeSection(into: &writer)
        guard !idle.isEmpty else { return }
        writer.write(DeadLetters.idleMarker)
        writer.write(ranges: idle.ranges)
    }

    mutating func restoreSections(_ reader: inout ByteReader) throws(DecodingFailure) {
        try blocked.restoreSection(&reader)
        guard blocked.count > 0, reader.skipMarker(DeadLetters.idleMarker) else { return }
        idleStorage = [RangeSet(try reader.readRanges())]
    }
}
