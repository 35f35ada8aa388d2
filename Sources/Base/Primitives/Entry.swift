/// The kind of a log entry.
public enum EntryKind: UInt8, Sendable {
    /// Appended by a new leader so that it can commit (Raft dissertation, section 6.4).
    case noop = 1
    /// A batch of commands for the group's state machine.
    case commands = 2
    /// A change of the group's members.
    case configuration = 3
}

/// The fixed header of an encoded entry. The encoding is the same in memory, on peer links and on disk.
///
/// Layout, little-endian, version 1:
///
///     0  u32 checksum      CRC32C of bytes 4 ..< 48 + headersLength
///     4  u8  version       1
///     5  u8  kind          EntryKind
///     6  u16 flags         0
///     8  u32 headersLength command headers, at most 1 MiB
///    12  u32 bodiesLength  message bodies
///    16  u64 group
///    24  u64 index
///    32  u64 term
///    40  u64 timestamp     wall-clock milliseconds, max(previous, now)
///    48  command headers, then bodies
///
/// The checksum leaves the bodies out: each has a CRC32C of its own in the headers, so a body can be dropped when an
/// entry is relocated and the rest stays verifiable.
public struct EntryHeader: Hashable, Sendable {
    /// The size of the header in bytes.
    public static let size = 48
    /// The version that is written and read.
    public static let version: UInt8 = 1
    /// The maximum number of commands in one entry.
    public static let commandLimit = 4_096
    /// The bytes of headers and bodies at which a batch is closed. Only a single large message can exceed it.
    public static let sizeLimit = 1 << 20

    /// The CRC32C of the rest of this header and of the command headers.
    public var checksum: UInt32
    /// The kind of the entry.
    public var kind: EntryKind
    /// Bytes of the command headers.
    public var headersLength: Int
    /// Bytes of the bodies.
    public var bodiesLength: Int
    /// The group to whose log the entry belongs.
    public var group: GroupID
    /// The entry's index in the group's log.
    public var index: LogIndex
    /// The term of the leader that created the entry.
    public var term: Term
    /// When the entry was created. It never decreases within a log.
    public var timestamp: WallTime

    /// Bytes of the whole encoded entry.
    @inlinable public var encodedLength: Int { EntryHeader.size + headersLength + bodiesLength }

    /// Decodes the header and checks its lengths against `buffer`. `Entry.isIntact` checks the checksum.
    public init(decoding buffer: UnsafeRawBufferPointer) throws(DecodingFailure) {
        try self.init(decoding: buffer, entryLength: buffer.count)
    }

    /// Reads the header from the first bytes of an entry that is at most `entryLength` bytes long.
    @inline(__always)
    package init(decoding buffer: UnsafeRawBufferPointer, entryLength: Int) throws(DecodingFailure) {
        var reader = ByteReader(buffer)
        checksum = try reader.read()
        guard try reader.read(UInt8.self) == EntryHeader.version else { throw .invalid("entry version") }
        guard let kind = EntryKind(rawValue: try reader.read()) else { throw .invalid("entry kind") }
        self.kind = kind
        guard try reader.read(UInt16.self) == 0 else { throw .invalid("entry flags") }
        headersLength = Int(try reader.read(UInt32.self))
        bodiesLength = Int(try reader.read(UInt32.self))
        group = GroupID(try reader.read())
        index = LogIndex(try reader.read())
        term = Term(try reader.read())
        timestamp = WallTime(milliseconds: try reader.read())
        guard encodedLength <= entryLength else { throw .truncated }
    }
}

/// One encoded entry of a group's log: the header and its bytes.
public struct Entry: Sendable {
    /// The decoded header.
    public let header: EntryHeader
    /// The whole encoding, header included.
    public let bytes: Bytes

    /// The entry's index in the group's log.
    @inlinable public var index: LogIndex { header.index }
    /// The term of the leader that created the entry.
    @inlinable public var term: Term { header.term }
    /// The group to whose log the entry belongs.
    @inlinable public var group: GroupID { header.group }
    /// The command headers, as a slice of `bytes`.
    @inlinable public var headers: Bytes { bytes[EntryHeader.size..<EntryHeader.size + header.headersLength] }
    /// The concatenated message bodies, as a slice of `bytes`.
    @inlinable public var bodies: Bytes {
        bytes[EntryHeader.size + header.headersLength..<header.encodedLength]
    }

    /// Decodes bytes that hold exactly one entry.
    public init(_ bytes: Bytes) throws(DecodingFailure) {
        let header = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in try EntryHeader(decoding: buffer) }
        guard header.encodedLength == bytes.count else { throw .invalid("entry length") }
        self.header = header
        self.bytes = bytes
    }

    /// Encodes an entry.
    public init(
        kind: EntryKind, group: GroupID, index: LogIndex, term: Term, timestamp: WallTime,
        headers: UnsafeRawBufferPointer, bodies: UnsafeRawBufferPointer
    ) {
        var writer = ByteWriter(capacity: EntryHeader.size + headers.count + bodies.count)
        writer.write(UInt32(0))
        writer.write(EntryHeader.version)
        writer.write(kind.rawValue)
        writer.write(UInt16(0))
        writer.write(UInt32(headers.count))
        writer.write(UInt32(bodies.count))
        writer.write(group.rawValue)
        writer.write(index.rawValue)
        writer.write(term.rawValue)
        writer.write(timestamp.milliseconds)
        writer.write(headers)
        let checksum = writer.withUnsafeBytes { CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[4...])) }
        writer.overwrite(at: 0, with: checksum)
        writer.write(bodies)
        var header = Entry.blank
        header.checksum = checksum
        header.kind = kind
        header.headersLength = headers.count
        header.bodiesLength = bodies.count
        header.group = group
        header.index = index
        header.term = term
        header.timestamp = timestamp
        self.header = header
        self.bytes = writer.take()
    }

    private static let blank = EntryHeader(
        checksum: 0, kind: .noop, headersLength: 0, bodiesLength: 0, group: .topology, index: .zero, term: .zero,
        timestamp: .zero)

    /// Whether the header's checksum is correct. The bodies have their own checksums in the command headers.
    public var isIntact: Bool {
        bytes.withUnsafeBytes { buffer in
            let end = EntryHeader.size + header.headersLength
            return CRC32C.checksum(UnsafeRawBufferPointer(rebasing: buffer[4..<end])) == header.checksum
        }
    }
}

extension EntryHeader {
    init(
        checksum: UInt32, kind: EntryKind, headersLength: Int, bodiesLength: Int, group: GroupID, index: LogIndex,
        term: Term, timestamp: WallTime
    ) {
        self.checksum = checksum
        self.kind = kind
        self.headersLength = headersLength
        self.bodiesLength = bodiesLength
        self.group = group
        self.index = index
        self.term = term
        self.timestamp = timestamp
    }
}

extension Entry {
    /// Returns a copy with its own storage, so that keeping the entry does not keep a larger buffer alive.
    public func compacted() -> Entry { Entry(header: header, bytes: bytes.compacted()) }

    private init(header: EntryHeader, bytes: Bytes) {
        self.header = header
        self.bytes = bytes
    }
}
