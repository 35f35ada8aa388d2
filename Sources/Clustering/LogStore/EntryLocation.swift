package import Primitives

/// Where a Raft entry is in the node's write-ahead log: 40 bytes that suffice to read and verify the entry.
package struct EntryLocation: Hashable, Sendable {
    package var group: GroupID
    package var index: LogIndex
    package var term: Term
    package var segment: UInt32
    /// The byte offset in the segment file; 0 if it is unknown because the entry is damaged.
    package var offset: UInt32
    /// The size of the encoded entry in bytes.
    package var length: UInt32
    /// CRC32C of the whole encoded entry, bodies included.
    package var checksum: UInt32

    package init(
        group: GroupID, index: LogIndex, term: Term, segment: UInt32, offset: UInt32, length: UInt32, checksum: UInt32
    ) {
        self.group = group
        self.index = index
        self.term = term
        self.segment = segment
        self.offset = offset
        self.length = length
        self.checksum = checksum
    }
}

/// Reports that a batch of submitted records is durable: `fdatasync` returned after all of them were written.
package struct LogCompletion: Sendable {
    /// The ID that the caller passed to `NodeLog.stage` with these records.
    package var ticket: UInt64
    /// Where each submitted Raft entry was written, in the order of submission.
    package var locations: [EntryLocation]

    package init(ticket: UInt64, locations: [EntryLocation]) {
        self.ticket = ticket
        self.locations = locations
    }
}
