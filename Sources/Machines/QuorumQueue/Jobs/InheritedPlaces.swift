import Primitives

/// When a message replaces a job (a message with the same key), it inherits that job's *place* in the delivery order.
/// The message keeps that place until it leaves the queue, so a requeue does not send it to the back.
struct InheritedPlaces: Sendable {
    struct Replacement: Sendable {
        var position: Position
        var place: Position
    }

    private static let marker: UInt8 = 0x50

    /// The replacements, ordered by their own log position.
    private(set) var all = SortedChunks<Replacement>()
    private(set) var byPlace = SortedChunks<Replacement>()

    var isEmpty: Bool { all.isEmpty }

    func first(in run: MessageRun) -> Replacement? {
        guard !isEmpty else { return nil }
        return all[all.search { $0.position >= run.first }].flatMap { $0.position < run.end ? $0 : nil }
    }

    /// Gives a new message, at `position`, the place of the message `old` that it replaces. A staged message that is
    /// older than that one keeps its own place.
    mutating func inheritPlace(from old: MessageRun, to position: Position) {
        let place = first(in: old)?.place ?? old.first
        if place < position { insert(Replacement(position: position, place: place)) }
    }

    private mutating func insert(_ replacement: Replacement) {
        all.insert(replacement, at: all.search { $0.position > replacement.position })
        byPlace.insert(replacement, at: placeIndex(of: replacement))
    }

    private func placeIndex(of item: Replacement) -> SortedChunks<Replacement>.Index {
        byPlace.search { $0.place != item.place ? $0.place > item.place : $0.position >= item.position }
    }

    /// Splits a range of an entry's messages into single replacements, with their places, and the ranges between them.
    func split(_ ordinals: Range<Int>, of index: LogIndex, _ visit: (Range<Int>, Position?) -> Void) {
        var start = ordinals.lowerBound
        let first = Position(index: index, ordinal: start)
        all.scan(from: all.search { $0.position >= first }) { replacement in
            let ordinal = Int(replacement.position.ordinal)
            guard replacement.position.index == index, ordinal < ordinals.upperBound else { return false }
            if ordinal > start { visit(start..<ordinal, nil) }
            visit(ordinal..<ordinal + 1, replacement.place)
            start = ordinal + 1
            return true
        }
        if start < ordinals.upperBound { visit(start..<ordinals.upperBound, nil) }
    }

    mutating func remove(_ run: MessageRun) {
        while let replacement = first(in: run) {
            all.remove(at: all.search { $0.position >= run.first })
            byPlace.remove(at: placeIndex(of: replacement))
        }
    }

    func encodeSection(into writer: inout ByteWriter) {
        guard !isEmpty else { return }
        writer.write(InheritedPlaces.marker)
        writer.writeVarint(UInt64(all.count))
        var previous: UInt64 = 0
        all.forEach { replacement in
            writer.writeVarint(replacement.position.rawValue - previous)
            writer.writeVarint(replacement.position.rawValue - replacement.place.rawValue)
            previous = replacement.position.rawValue
        }
    }

    mutating func restoreSection(_ reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        guard reader.skipMarker(InheritedPlaces.marker) else { return }
        var position = Position(rawValue: 0)
        for _ in 0..<(try reader.readCount(ofSize: 2)) {
            position = try decoder.position(after: position, &reader)
            let distance = try reader.readVarint()
            guard distance >= 1 && distance <= position.rawValue else { throw .invalid("message's place") }
            insert(Replacement(position: position, place: Position(rawValue: position.rawValue - distance)))
        }
        guard !isEmpty else { throw .invalid("number of places") }
    }
}
