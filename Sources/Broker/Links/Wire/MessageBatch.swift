import Primitives

/// Writes the encodings of several messages into one buffer, which they then share.
struct MessageBatch: ~Copyable {
    private var writer = ByteWriter()
    private var ranges: [Range<Int>] = []

    var isEmpty: Bool { ranges.isEmpty }

    mutating func reserve(_ count: Int) { writer.reserve(count) }

    mutating func append(_ write: (inout ByteWriter) -> Void) {
        let start = writer.count
        write(&writer)
        ranges.append(start..<writer.count)
    }

    /// Returns the encodings in the order in which they were appended, and empties the batch.
    mutating func take() -> [Bytes] {
        let buffer = writer.take()
        defer { ranges = [] }
        return ranges.map { buffer[$0] }
    }
}
