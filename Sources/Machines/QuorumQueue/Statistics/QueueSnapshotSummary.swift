public import Primitives

/// The header of a queue's snapshot, for display and validation. It can be read without restoring the machine.
public struct QueueSnapshotSummary: Hashable, Sendable {
    /// The machine version in effect.
    public var version: UInt32
    /// The last entry applied.
    public var appliedIndex: LogIndex
    /// The latest timestamp of an entry.
    public var time: WallTime
    /// The number of messages that are ready for delivery.
    public var messagesReady: Int
    /// Messages that consumers hold.
    public var messagesUnacknowledged: Int
    /// Open sessions, suspended ones included.
    public var sessionCount: Int
    /// Attached consumers.
    public var consumerCount: Int
}

extension QueueSnapshotSummary {
    /// The version of the format that is written and read.
    static let formatVersion: UInt8 = 2

    /// Reads a snapshot's header and ignores the rest.
    /// - Throws: if the header is truncated or invalid, or has an unknown format or machine version.
    public init(snapshot: Bytes) throws(DecodingFailure) {
        self = try snapshot.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try QueueSnapshotSummary(decoding: &reader)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard try reader.read(UInt8.self) == QueueSnapshotSummary.formatVersion else {
            throw .invalid("snapshot format")
        }
        version = try reader.readVarint32("machine version")
        guard QueueMachine.versions.contains(version) else { throw .invalid("machine version") }
        appliedIndex = LogIndex(try reader.readVarint())
        guard appliedIndex.rawValue < Position.indexLimit else { throw .invalid("applied index") }
        time = WallTime(milliseconds: try reader.readVarint())
        guard time <= QueueMachine.latestTime else { throw .invalid("time") }
        messagesReady = try reader.readTotal()
        messagesUnacknowledged = try reader.readTotal()
        sessionCount = try reader.readTotal()
        consumerCount = try reader.readTotal()
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(QueueSnapshotSummary.formatVersion)
        writer.writeVarint(UInt64(version))
        writer.writeVarint(appliedIndex.rawValue)
        writer.writeVarint(time.milliseconds)
        writer.writeVarint(UInt64(messagesReady))
        writer.writeVarint(UInt64(messagesUnacknowledged))
        writer.writeVarint(UInt64(sessionCount))
        writer.writeVarint(UInt64(consumerCount))
    }
}

extension ByteReader {
    /// Reads a varint total that does not size an allocation. It must be below 2⁶⁰, so that sums cannot overflow.
    mutating func readTotal() throws(DecodingFailure) -> Int {
        let total = try readVarint()
        guard total < 1 << 60 else { throw .invalid("total") }
        return Int(total)
    }

    /// Reads a varint count, and checks that the remaining input can hold that many items of at least `size` bytes.
    mutating func readCount(ofSize size: Int) throws(DecodingFailure) -> Int {
        let count = try readVarint()
        guard count <= UInt64(remaining / size) else { throw .truncated }
        return Int(count)
    }
}

extension QueueMachine {
    /// The header that a snapshot of the current state would have.
    public var summary: QueueSnapshotSummary {
        QueueSnapshotSummary(
            version: version, appliedIndex: appliedIndex, time: time, messagesReady: messagesReady,
            messagesUnacknowledged: messagesUnacknowledged, sessionCount: sessionCount, consumerCount: consumerCount)
    }
}
