import LogStore
package import Primitives

/// Metadata that a replica stores about its log: the payload of the group's configuration record.
///
/// A leader's snapshot comes with the old entries that it refers to, and these are written among the replica's own.
/// After a crash, recovery cannot tell whether the mix is a valid log. The replica therefore does not lead until it
/// knows that the whole range is committed (`RestoredLog.isLogVerified`). If part of the log is lost, the replica also
/// does not vote until the range that it had acknowledged is committed locally.
///
/// Startup does not read entries, so this record repeats the configuration entries. It is written before each such
/// entry, and again after a truncation that drops one. All configurations at or below the snapshot index are therefore
/// valid. A later one is valid if the log has an entry with its index and term.
///
/// Layout, little-endian. Each version appends to the previous one:
/// - Version 3: u8 version, u64 `unverified.transferredThrough`, and a varint count of configurations, each with u64
///   index, u64 term and length-prefixed descriptor. Then a u8 flag and, if it is 1, the installation: u64 snapshot
///   index, u64 configuration index and descriptor. Last, u64 `unverified.lostThrough`.
/// - Version 4, written if there are `losses`: a u8 count, then for each u16 node, u64 high and u64 low half of the
///   directory ID, and u8 role.
/// - Version 5, written for the metadata group: `startHistories`. `losses` may be empty.
/// - Version 6, written for the metadata group from its first forced recovery on: u8 `awaitsEpoch`, then `epoch`.
package struct ReplicaMetadata: Hashable, Sendable {
    /// The members that a configuration entry sets.
    package struct Configuration: Hashable, Sendable {
        package var index: LogIndex
        /// The term of the configuration entry; zero once a snapshot covers it.
        package var term: Term
        package var descriptor: GroupDescriptor

        package init(index: LogIndex, term: Term, descriptor: GroupDescriptor) {
            self.index = index
            self.term = term
            self.descriptor = descriptor
        }
    }

    /// The membership that came with a leader's snapshot. Recovery ignores it unless that snapshot is complete on disk.
    /// If it is, this membership replaces all configurations up to the snapshot's index.
    package struct Installation: Hashable, Sendable {
        package var snapshot: LogIndex
        /// The index of the configuration entry; zero for the initial members.
        package var index: LogIndex
        package var descriptor: GroupDescriptor

        package init(snapshot: LogIndex, index: LogIndex, descriptor: GroupDescriptor) {
            self.snapshot = snapshot
            self.index = index
            self.descriptor = descriptor
        }
    }

    package var unverified: UnverifiedLogRange
    /// The last configuration that the snapshot covers and all those in the log, ascending by index.
    package var configurations: [Configuration] = []
    package var installation: Installation?
    /// Members whose data directories were declared permanently lost with `warren recover`. One that is listed as a
    /// learner stays a learner, whatever the configurations say.
    package var losses: [GroupDescriptor.Member] = []

    /// The list of each node's past starts, used to detect a data directory that was restored from a backup.
    package var startHistories: StartHistories?
    package var epoch = ClusterEpoch.first
    /// Whether `warren recover` has ordered a forced recovery whose epoch has not started yet.
    package var awaitsEpoch = false

    package init(_ unverified: UnverifiedLogRange) { self.unverified = unverified }

    /// Reads a group's record. If it is unreadable, the whole log counts as unverified.
    init(storedIn group: RecoveredGroup) {
        guard let bytes = group.configuration else {
            self.init(.none)
            return
        }
        self = (try? ReplicaMetadata(decoding: bytes)) ?? ReplicaMetadata(.everything)
    }

    /// Returns the configurations that are valid for a log that starts after `base`.
    /// - Parameter term: returns the term of a log entry, or nil if the log lacks it.
    package func configurations(base: LogIndex, term: (LogIndex) -> Term?) -> [Configuration] {
        func isValid(_ configuration: Configuration) -> Bool {
            guard configuration.index > base else { return true }
            guard let term = term(configuration.index) else { return false }
            // Term zero means that a snapshot covered the entry, so it is committed even if that snapshot is lost.
            return configuration.term == term || configuration.term == .zero
        }
        guard let installation, installation.snapshot == base else { return configurations.filter(isValid) }
        let installed = Configuration(index: installation.index, term: .zero, descriptor: installation.descriptor)
        return (installed.index > .zero ? [installed] : [])
            + configurations.filter { $0.index > base && isValid($0) }
    }
}

extension ReplicaMetadata {
    /// The first layout version that has each field.
    private enum Version {
        static let oldest: UInt8 = 3
        static let withLosses: UInt8 = 4
        static let withStartHistories: UInt8 = 5
        static let withEpoch: UInt8 = 6
        static let newest = withEpoch
    }

    /// The lowest version that can hold this value, so that earlier releases can read the record if possible.
    private var lowestVersion: UInt8 {
        if awaitsEpoch || !epoch.isFirst { return Version.withEpoch }
        if startHistories != nil { return Version.withStartHistories }
        return losses.isEmpty ? Version.oldest : Version.withLosses
    }

    package func encoded() -> Bytes {
        var writer = ByteWriter(capacity: 32)
        let version = lowestVersion
        writer.write(version)
        writer.write(unverified.transferredThrough.rawValue)
        writer.writeVarint(UInt64(configurations.count))
        for configuration in configurations {
            writer.write(configuration.index.rawValue)
            writer.write(configuration.term.rawValue)
            writer.writeLengthPrefixed(configuration.descriptor.encoded())
        }
        writer.write(UInt8(installation == nil ? 0 : 1))
        if let installation {
            writer.write(installation.snapshot.rawValue)
            writer.write(installation.index.rawValue)
            writer.writeLengthPrefixed(installation.descriptor.encoded())
        }
        writer.write(unverified.lostThrough.rawValue)
        guard version >= Version.withLosses else { return writer.take() }
        writer.write(UInt8(losses.count))
        for member in losses {
            writer.write(member.node.rawValue)
            writer.write(directoryID: member.directoryID)
            writer.write(member.role.rawValue)
        }
        if version >= Version.withStartHistories { (startHistories ?? StartHistories()).encode(into: &writer) }
        guard version >= Version.withEpoch else { return writer.take() }
        writer.write(UInt8(awaitsEpoch ? 1 : 0))
        epoch.encode(into: &writer)
        return writer.take()
    }

    /// - Throws: `DecodingFailure` for an unknown version or malformed content.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let version = try reader.read(UInt8.self)
            guard (Version.oldest...Version.newest).contains(version) else { throw .invalid("replica note version") }
            var metadata = ReplicaMetadata(UnverifiedLogRange(transferredThrough: LogIndex(try reader.read())))
            try metadata.decodeMembers(&reader)
            metadata.unverified.lostThrough = LogIndex(try reader.read())
            if version >= Version.withLosses { try metadata.decodeLosses(&reader) }
            if version == Version.withLosses && metadata.losses.isEmpty { throw .invalid("loss count") }
            if version >= Version.withStartHistories { metadata.startHistories = try StartHistories(decoding: &reader) }
            if version >= Version.withEpoch {
                metadata.awaitsEpoch = try reader.read(UInt8.self) == 1
                metadata.epoch = try ClusterEpoch(decoding: &reader)
            }
            guard reader.isAtEnd else { throw .invalid("replica note length") }
            return metadata
        }
    }

    private mutating func decodeLosses(_ reader: inout ByteReader) throws(DecodingFailure) {
        let count = try reader.read(UInt8.self)
        for _ in 0..<count {
            let node = NodeID(try reader.read(UInt16.self))
            let directoryID = try reader.readDirectoryID()
            guard let role = GroupDescriptor.Role(rawValue: try reader.read()) else { throw .invalid("role") }
            losses.append(GroupDescriptor.Member(node: node, directoryID: directoryID, role: role))
        }
    }

    private mutating func decodeMembers(_ reader: inout ByteReader) throws(DecodingFailure) {
        let count = try reader.readVarint()
        var last = LogIndex.zero
        for _ in 0..<min(count, UInt64(reader.remaining)) {
            let index = LogIndex(try reader.read())
            let term = Term(try reader.read())
            guard index > last else { throw .invalid("configuration order") }
            last = index
            configurations.append(
                Configuration(index: index, term: term, descriptor: try GroupDescriptor(lengthPrefixed: &reader)))
        }
        switch try reader.read(UInt8.self) {
        case 0: break
        case 1:
            installation = Installation(
                snapshot: LogIndex(try reader.read()), index: LogIndex(try reader.read()),
                descriptor: try GroupDescriptor(lengthPrefixed: &reader))
        default: throw .invalid("installation flag")
        }
    }
}

extension GroupDescriptor {
    /// The maximum size of an encoded group configuration in bytes.
    private static var sizeLimit: Int { 64 + 32 * nodeLimit }

    init(lengthPrefixed reader: inout ByteReader) throws(DecodingFailure) {
        try self.init(decoding: Bytes(copying: try reader.readLengthPrefixed(limit: GroupDescriptor.sizeLimit)))
    }
}
