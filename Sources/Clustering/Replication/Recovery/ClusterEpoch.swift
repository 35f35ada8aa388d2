import PeerLink
import Primitives
package import Topology

/// The time from one forced recovery to the next. Nodes of different epochs do not replicate to each other.
///
/// Encoding: u16 number, u64 ID, u8 count, and per initial member the u16 node, its data directory, u32 incarnation,
/// u32 nonce, and the u16 epoch and u32 incarnation of its last recovery, or zeros. Then u8 1 if `past` follows, or 0.
package struct ClusterEpoch: Hashable, Sendable {
    /// A node's process that took part in the forced recovery.
    struct InitialMember: Hashable, Sendable {
        var node: NodeID
        var directoryID: DirectoryID
        var incarnation: Incarnation
        var nonce: UInt32
        /// Carried over to later epochs, because the directory's replicas may not have caught up yet.
        var recovery: Recovery?
    }

    /// The last `warren recover` on a directory, which may have forgotten the votes and entries of earlier epochs.
    struct Recovery: Hashable, Sendable {
        var range: EpochRange
        var start: Incarnation
    }

    package static let first = ClusterEpoch(range: EpochRange(number: 0), id: 0, initialMembers: [])

    package let range: EpochRange
    /// A random number that distinguishes two recoveries from the same backup.
    let id: UInt64
    let initialMembers: [InitialMember]
    /// The start histories of the recovered directories, which a node that missed the recovery must match to join
    /// later. Only the first recovery admits such nodes, because entering an epoch discards the starts to compare.
    var past: StartHistories?

    var isFirst: Bool { range.number == 0 }

    func initialMember(on directoryID: DirectoryID) -> InitialMember? {
        initialMembers.first { $0.directoryID == directoryID }
    }

    /// For each recovered directory, the start before which its history no longer counts in rollback checks.
    var recoveredStarts: [DirectoryID: Incarnation] {
        Dictionary(
            initialMembers.compactMap { initialMember in
                initialMember.recovery.map { (initialMember.directoryID, $0.start) }
            }, uniquingKeysWith: max
        )
    }

    /// Whether a directory may enter this epoch: it is empty, is in the state in which it took part in the recovery, or
    /// was absent and has seen no write that the recovered directories lack.
    ///
    /// - Parameter state: the message that the directory's node sends, or would send, to a peer.
    func admits(_ directoryID: DirectoryID, in state: StartHistoryMessage) -> Bool {
        guard state.epoch.range.number < range.number else { return false }
        guard !state.isEmpty else { return true }
        guard let initialMember = initialMember(on: directoryID) else {
            guard let past, state.epoch.isFirst, !state.awaitsEpoch else { return false }
            return state.startHistories.startsWithEntries.merged(with: past) != nil
        }
        // A crash may have erased the record of that start. The next start still found its number on disk.
        return state.startHistories[directoryID].contains { start in
            start.incarnation == initialMember.incarnation && start.nonce == initialMember.nonce
                || start.positionAtStartup.incarnation == initialMember.incarnation
        }
    }
}

extension ClusterEpoch {
    func encode(into writer: inout ByteWriter) {
        writer.write(range.number)
        writer.write(id)
        writer.write(UInt8(initialMembers.count))
        for initialMember in initialMembers {
            writer.write(initialMember.node.rawValue)
            writer.write(directoryID: initialMember.directoryID)
            writer.write(initialMember.incarnation.rawValue)
            writer.write(initialMember.nonce)
            writer.write(initialMember.recovery?.range.number ?? 0)
            writer.write(initialMember.recovery?.start.rawValue ?? 0)
        }
        writer.write(UInt8(past == nil ? 0 : 1))
        past?.encode(into: &writer)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let range = EpochRange(number: try reader.read())
        let id = try reader.read(UInt64.self)
        var initialMembers: [InitialMember] = []
        for _ in 0..<(try reader.read(UInt8.self)) {
            var initialMember = InitialMember(
                node: NodeID(try reader.read()), directoryID: try reader.readDirectoryID(),
                incarnation: Incarnation(try reader.read()), nonce: try reader.read())
            let last = Recovery(range: EpochRange(number: try reader.read()), start: Incarnation(try reader.read()))
            if last.range.number > 0 { initialMember.recovery = last }
            initialMembers.append(initialMember)
        }
        let past = try reader.read(UInt8.self) == 1 ? try StartHistories(decoding: &reader) : nil
        self =
            range.number == 0 ? .first : ClusterEpoch(range: range, id: id, initialMembers: initialMembers, past: past)
    }
}
