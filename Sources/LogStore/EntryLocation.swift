package import Primitives

/// Where one entry stands in the node log: 40 bytes that suffice to read and verify it.
package struct EntryLocation: Hashable, Sendable {
    /// Whose entry it is.
    package var group: GroupID
    /// Its place in the group's log.
    package var index: LogIndex
    /// The term in which a leader made it.
    package var term: Term
    /// The segment's number.
    package var segment: UInt32
    /// Bytes from the beginning of the segment's file; 0 when the place is not known (the entry is damaged).
    package var offset: UInt32
    /// Bytes of the encoded entry.
    package var length: UInt32
    /// CRC32C of the whole encoded entry, bodies included.
    package var checksum: UInt32

    /// Names a place.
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

/// A submission is durable: `fdatasync` returned after all of its records were written.
package struct LogCompletion: Sendable {
    /// The number that the caller gave with the submission.
    package var ticket: UInt64
    /// Where the submission's entries stand, in the order in which they were submitted.
    package var locations: [EntryLocation]

    /// Names what became durable.
    package init(ticket: UInt64, locations: [EntryLocation]) {
        self.ticket = ticket
        self.locations = locations
    }
}
