public import Primitives

/// The header of a queue's snapshot, for display and validation. It can be read without restoring the machine.
public struct QueueSnapshotSummary: Hashable, Sendable {
    /// The version of the state machine's behaviour at the time of the snapshot.
    public var version: UInt32
    public var appliedIndex: LogIndex
    /// The highest timestamp of any applied log entry.
    public var time: WallTime
    public var messagesReady: Int
    /// The number of messages that consumers hold unsettled.
    public var messagesUnacknowledged: Int
    /// The number of open client sessions, including those of unreachable nodes.
    public var sessionCount: Int
    public var consumerCount: Int
}

extension QueueSnapshotSummary {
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
        guard time <= QueueMachine.maxTimestamp else { throw .invalid("time") }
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
    /// Consumes the byte that starts an optional section of a snapshot. Returns false if that byte is not next.
    mutating func skipMarker(_ marker: UInt8) -> Bool {
        var peekReader = self
        guard (try? peekReader.read(UInt8.self)) == marker else { return false }
        self = peekReader
        return true
    }

    /// Reads a varint counter that does not size an allocation. It must be below 2⁶⁰, so that sums cannot overflow.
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
