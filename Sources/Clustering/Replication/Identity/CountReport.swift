package import Primitives

/// Tells a peer the sender's count, and which count the sender has stored for that peer; see ``CountExchange``.
///
/// Encoding: u8 flags, u64 count, u64 stored count, and a u16 for each node of `majority`.
package struct CountReport: Hashable, Sendable {
    struct Flags: OptionSet, Hashable {
        let rawValue: UInt8

        /// The sender votes, and has caught up since it was verified.
        static let isTrusted = Flags(rawValue: 1)
        /// See `DirectoryTrust.mayWitness`.
        static let mayWitness = Flags(rawValue: 2)
        /// The sender is drained, or is handing over its leaderships before it exits.
        static let isStopping = Flags(rawValue: 4)
        /// The sender's last save failed, so nobody should wait for it to count or to store a count.
        static let cannotSave = Flags(rawValue: 8)
        /// The sender waits for its peers to verify its directory.
        static let isWaiting = Flags(rawValue: 16)
    }

    var flags: Flags
    /// The sender's durable count. Zero if the receiver must not store it.
    var count: UInt64
    /// The last count of the receiver's directory that the sender has stored; zero if none.
    var stored: UInt64
    /// For a waiting receiver: other nodes among which, with the sender, each of the receiver's groups
    /// has a working majority. Empty if some group needs the receiver.
    var majority: [NodeID] = []

    package func encode(into writer: inout ByteWriter) {
        writer.write(flags.rawValue)
        writer.write(count)
        writer.write(stored)
        for node in majority { writer.write(node.rawValue) }
    }
}

extension CountReport {
    package init(decoding content: Bytes) throws(DecodingFailure) {
        self = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var report = CountReport(
                flags: Flags(rawValue: try reader.read()), count: try reader.read(), stored: try reader.read())
            guard max(report.count, report.stored) <= CounterBound.received,
                reader.remaining <= 2 * GroupDescriptor.nodeLimit
            else { throw .invalid("count report") }
            while !reader.isAtEnd { report.majority.append(NodeID(try reader.read())) }
            return report
        }
    }
}
