public import Primitives

/// Locates the message bodies within one entry. It is built from the command headers, once per entry that is read.
public struct MessageTable: Sendable {
    /// The location and attributes of one message body.
    public struct Location: Hashable, Sendable {
        /// The body's byte offset from the start of the log entry's bodies.
        public var offset: Int
        public var length: Int
        /// The CRC32C of the body.
        public var checksum: UInt32
        public var options: PublishOptions

        @inlinable public var range: Range<Int> { offset..<offset + length }
    }

    private struct Run {
        var firstOrdinal: Int
        var offset: Int
        var run: EnqueueRun
    }

    /// The log entry's enqueue commands, in order. Together they cover all of its messages.
    private var runs: [Run] = []
    private let headers: Bytes
    public private(set) var count = 0

    /// Parses an entry's headers. Like the state machine, it stops at the first header that is malformed or whose
    /// bodies extend beyond `bodiesLength`.
    public init(headers: Bytes, bodiesLength: Int) {
        self.headers = headers
        var runs: [Run] = []
        var count = 0
        var offset = 0
        headers.withUnsafeBytes { buffer in
            var reader = CommandReader(buffer)
            while let command = try? reader.next() {
                guard case .enqueue(let run) = command else { continue }
                guard count + run.count <= EntryHeader.commandLimit, run.bodiesLength <= bodiesLength - offset else {
                    return
                }
                runs.append(Run(firstOrdinal: count, offset: offset, run: run))
                count += run.count
                offset += run.bodiesLength
            }
        }
        self.runs = runs
        self.count = count
    }

    /// Builds the table of a log entry's message bodies. It is empty if the entry holds no commands.
    public init(_ entry: Entry) {
        let isBatch = entry.header.kind == .commands
        self.init(headers: isBatch ? entry.headers : Bytes(), bodiesLength: entry.header.bodiesLength)
    }

    /// The location of the message with this number within the log entry; nil if there is none.
    public subscript(ordinal: Int) -> Location? {
        guard ordinal >= 0 && ordinal < count else { return nil }
        let run = runs[runs.partitioningIndex { $0.firstOrdinal > ordinal } - 1]
        let index = ordinal - run.firstOrdinal
        var options = run.run.options
        if run.run.isGrouped { options.group = headers.withUnsafeBytes { run.run.group(of: index, in: $0) } }
        let offset = run.run.checksumsOffset + index * run.run.checksumStride
        let checksum = headers.withUnsafeBytes {
            UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
        }
        return Location(
            offset: run.offset + index * run.run.length, length: run.run.length, checksum: checksum,
            options: options)
    }
}
