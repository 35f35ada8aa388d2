import Primitives

/// `entries` consecutive log entries with `count` messages each, starting at the same offset in every entry.
struct EntrySpan: Sendable {
    var first: Position
    var entries: UInt32
    var count: UInt16

    var messageCount: Int { Int(entries) * Int(count) }
    /// The position after the last message.
    var end: Position { first.advanced(entries: entries - 1).advanced(by: Int(count)) }

    func contains(_ position: Position) -> Bool {
        first <= position && position < end && first.ordinal..<first.ordinal + count ~= position.ordinal
    }

    func entries(before position: Position) -> UInt32 {
        min(entries, UInt32(clamping: max(position, first).index.rawValue - first.index.rawValue))
    }

    /// Visits the messages entry by entry, beginning with the entry of `start`. Returns false as soon as `visit` does.
    func scan(from start: Position, _ visit: (Position, Int) -> Bool) -> Bool {
        (entries(before: start)..<entries).allSatisfy { visit(first.advanced(entries: $0), Int(count)) }
    }
}

/// Never-delivered messages of one priority, in log order, of which any can be removed in logarithmic time.
struct FreshSpans: Sendable {
    struct Item: Sendable {
        var span: EntrySpan
        var state: MessageState
    }

    private(set) var items = SortedChunks<Item>()
    private(set) var count = 0

    /// Appends the newest messages. Adjacent spans are merged, so that all replicas store the same spans.
    mutating func append(_ span: EntrySpan, state: MessageState) {
        count += span.messageCount
        guard var last = items.last, last.state == state, last.span.count == span.count,
            last.span.first.advanced(entries: last.span.entries) == span.first, span.entries <= .max - last.span.entries
        else { return items.append(Item(span: span, state: state)) }
        last.span.entries += span.entries
        items.replace(at: items.before(items.end), with: last)
    }

    func state(at position: Position) -> MessageState? {
        items[items.search { $0.span.end > position }].flatMap { $0.span.contains(position) ? $0.state : nil }
    }

    mutating func popFirst(limit: Int) -> MessageRun? {
        guard let item = items.first else { return nil }
        let run = MessageRun(first: item.span.first, count: UInt16(min(limit, Int(item.span.count))), state: item.state)
        remove(run)
        return run
    }

    /// Removes messages that lie within one span, which may split the span into four.
    mutating func remove(_ run: MessageRun) {
        let at = items.search { $0.span.end > run.first }
        guard let item = items[at] else { return }
        count -= Int(run.count)
        var isReplaced = false
        func keepPart(_ first: Position, entries: UInt32 = 1, count: UInt16) {
            guard entries > 0 && count > 0 else { return }
            let part = Item(span: EntrySpan(first: first, entries: entries, count: count), state: item.state)
            if isReplaced { return items.insert(part, at: items.search { $0.span.first > first }) }
            items.replace(at: at, with: part)
            isReplaced = true
        }
        let span = item.span
        let earlierEntries = span.entries(before: run.first)
        let start = span.first.advanced(entries: earlierEntries)
        let skippedMessages = run.first.ordinal - start.ordinal
        keepPart(span.first, entries: earlierEntries, count: span.count)
        keepPart(start, count: skippedMessages)
        keepPart(run.end, count: span.count - skippedMessages - run.count)
        keepPart(start.advanced(entries: 1), entries: span.entries - earlierEntries - 1, count: span.count)
        if !isReplaced { items.remove(at: at) }
    }
}

extension FreshSpans {
    func encode(into writer: inout ByteWriter) {
        var index: UInt64 = 0
        writer.writeVarint(UInt64(items.count))
        items.forEach { item in
            MessageRun(first: item.span.first, count: item.span.count, state: item.state)
                .encode(after: &index, into: &writer)
            writer.writeVarint(UInt64(item.span.entries))
        }
    }

    init(decoding reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        var index: UInt64 = 0
        for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize + 1)) {
            let run = try decoder.run(after: &index, &reader)
            let span = EntrySpan(first: run.first, entries: try reader.readVarint32("entries"), count: run.count)
            guard span.entries >= 1, UInt64(span.entries) - 1 <= decoder.appliedIndex.rawValue - index,
                items.last.map({ $0.span.end <= run.first }) ?? true, count < 1 << 52,
                run.state == MessageState(expiry: run.state.expiry, length: run.state.length)
            else { throw .invalid("span of messages") }
            items.append(Item(span: span, state: run.state))
            count += span.messageCount
        }
    }
}
