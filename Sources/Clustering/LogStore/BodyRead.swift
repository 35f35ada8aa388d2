package import Primitives

/// Reads and verifies a batch of message bodies of one group, without the rest of their entries.
package struct BodyRead: Sendable {
    package struct Item: Sendable {
        package let location: EntryLocation
        let ordinals: Range<Int>
        let layout: BodyLayout?

        /// - Parameter layout: nil if the entry's command headers have to be read first.
        package init(location: EntryLocation, ordinals: Range<Int>, layout: BodyLayout?) {
            self.location = location
            self.ordinals = ordinals
            self.layout = layout
        }
    }

    package struct Outcome: Sendable {
        /// The items up to the byte limit or the first failure. It is empty only if the first item is unreadable.
        package var bodies: [BodyRange: BodyRun] = [:]
        /// The layouts that had to be read, in order.
        package var layouts: [(location: EntryLocation, layout: BodyLayout)] = []
    }

    /// Returns a range of an encoded entry's bytes, unverified; nil if it is unreadable.
    package typealias Source = (EntryLocation, Range<Int>) -> Bytes?

    /// The size of the first read of an entry, which usually covers the command headers of a single message.
    private static let firstReadSize = 96

    package let items: [Item]
    /// The maximum size of the outcome in bytes. It is never smaller than the first item's entry.
    package let byteLimit: Int
    private let parser: BodyLayout.Parser

    package init(items: [Item], byteLimit: Int, parser: @escaping BodyLayout.Parser) {
        self.items = items
        self.byteLimit = max(byteLimit, Int(items.first?.location.length ?? 0))
        self.parser = parser
    }

    package func run(reading source: Source) -> Outcome {
        var outcome = Outcome()
        var parsedLayouts: [LogIndex: BodyLayout] = [:]
        var size = 0
        for item in items {
            let location = item.location
            let knownLayout = item.layout ?? parsedLayouts[location.index]
            guard let layout = knownLayout ?? readLayout(at: location, from: source) else { break }
            if knownLayout == nil {
                parsedLayouts[location.index] = layout
                outcome.layouts.append((location, layout))
                size += layout.byteCount
            }
            guard let range = layout.range(of: item.ordinals), range.upperBound <= Int(location.length) else { break }
            size += range.count
            guard size <= byteLimit || outcome.bodies.isEmpty, let bytes = source(location, range),
                layout.verifies(item.ordinals, bytes: bytes)
            else { break }
            let bodyRange = BodyRange(index: location.index, ordinals: item.ordinals)
            outcome.bodies[bodyRange] = layout.run(item.ordinals, bytes: bytes)
        }
        return outcome
    }

    /// Reads an entry up to its bodies, and checks its length, header checksum, group, index and term.
    private func readLayout(at location: EntryLocation, from source: Source) -> BodyLayout? {
        let length = Int(location.length)
        guard let start = source(location, 0..<min(length, Self.firstReadSize)),
            let header = start.withUnsafeBytes({ try? EntryHeader(decoding: $0, entryLength: length) }),
            header.encodedLength == length, header.kind == .commands,
            header.group == location.group, header.index == location.index, header.term == location.term
        else { return nil }
        let end = EntryHeader.size + header.headersLength
        guard let head = end <= start.count ? start : source(location, 0..<end), head.count >= end,
            CRC32C.checksum(head[4..<end]) == header.checksum
        else { return nil }
        var layout = parser(head[EntryHeader.size..<end], header.bodiesLength)
        layout.timestamp = header.timestamp
        return layout
    }
}
