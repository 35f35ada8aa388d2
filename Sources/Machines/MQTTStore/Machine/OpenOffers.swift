import Primitives

/// The offered messages that some recipients still lack. A sender offers its messages to everyone again after a
/// failover, and only these recipients then get them. Forgetting a message risks a duplicate, but no loss.
struct OpenOffers: Sendable {
    struct Status: Hashable, Sendable {
        /// The recipients that lack the message.
        var refusers: [UInt64]
        var isTaken: Bool
    }

    private struct Entry: Sendable {
        let sender: UInt64
        let status: Status
        /// Never empty.
        var numbers: RangeSet<UInt64>
    }

    private static let entryLimit = 256
    private static let rangeLimit = 16_384

    /// Oldest first.
    private var entries: [Entry] = []

    var isEmpty: Bool { entries.isEmpty }
    private var rangeCount: Int { entries.reduce(0) { $0 + $1.numbers.ranges.count } }

    private func index(of offer: MQTTOffer) -> Int? {
        entries.firstIndex { $0.sender == offer.sender && $0.numbers.contains(offer.number) }
    }

    func status(of offer: MQTTOffer) -> Status? { index(of: offer).map { entries[$0].status } }

    mutating func set(_ status: Status, of offer: MQTTOffer) {
        guard offer.sender != 0, offer.number < .max, status != self.status(of: offer) else { return }
        let numbers = offer.number..<offer.number + 1
        if let index = index(of: offer) { remove(numbers, at: index) }
        defer { trim() }
        guard !status.refusers.isEmpty else { return }
        if let index = entries.firstIndex(where: { $0.sender == offer.sender && $0.status == status }) {
            entries[index].numbers.insert(contentsOf: numbers)
        } else {
            entries.append(Entry(sender: offer.sender, status: status, numbers: RangeSet(numbers)))
        }
        if entries.count > OpenOffers.entryLimit { entries.removeFirst() }
    }

    private mutating func remove(_ numbers: Range<UInt64>, at index: Int) {
        entries[index].numbers.remove(contentsOf: numbers)
        if entries[index].numbers.isEmpty { entries.remove(at: index) }
    }

    /// Forgets the oldest messages while there are too many.
    private mutating func trim() {
        while rangeCount > OpenOffers.rangeLimit { remove(entries[0].numbers.ranges[0], at: 0) }
    }

    func encode(into writer: inout ByteWriter) {
        writer.put(entries) { writer, entry in
            writer.write(entry.sender)
            writer.put(entry.status.refusers) { $0.put($1) }
            writer.put(entry.status.isTaken)
            writer.put(entry.numbers.ranges) {
                $0.write($1.lowerBound)
                $0.write($1.upperBound)
            }
        }
    }

    mutating func restore(_ reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.count()) {
            let sender = try reader.read(UInt64.self)
            let status = Status(refusers: try reader.numbers(), isTaken: try reader.flag())
            var numbers = RangeSet<UInt64>()
            for _ in 0..<(try reader.count()) {
                let (start, end) = (try reader.read(UInt64.self), try reader.read(UInt64.self))
                guard start < end, numbers.ranges.last.map({ $0.upperBound < start }) ?? true else {
                    throw .invalid("numbers of offers")
                }
                numbers.insert(contentsOf: start..<end)
            }
            guard !numbers.isEmpty, entries.count < OpenOffers.entryLimit else { throw .invalid("offers") }
            entries.append(Entry(sender: sender, status: status, numbers: numbers))
        }
        guard !entries.isEmpty else { throw .invalid("offers") }
    }
}
