import LogStore
package import Primitives

/// The file `counts`: the numbers of this node's last seconds of work, and the last such count of each peer.
///
/// It is overwritten in place, so that a full disk does not stop it. Saves alternate between two slots of 4,096 bytes,
/// and the valid one with the higher sequence number applies. A slot is little-endian: the u32 CRC32C of the rest, u8
/// version 1, the directory ID, u64 sequence number, u8 number of counts, each u64 count, u8 number of peers, and for
/// each peer its u16 node, directory ID and u64 count.
package struct StoredCounts: Hashable, Sendable {
    package struct Peer: Hashable, Sendable {
        package let directoryID: DirectoryID
        package let count: UInt64
    }

    /// A peer is a witness if it has stored one of this many last counts.
    static let window = 5

    private static let fileName = "counts"
    private static let slotSize = 4_096
    private static let version: UInt8 = 1

    let directoryID: DirectoryID
    package var sequence: UInt64 = 0
    /// The last counts, in ascending order. Empty if the node has not counted yet, or if the file is damaged.
    package private(set) var recent: [UInt64] = []
    /// Whether a slot was found damaged, so that a later count may have been sent.
    package private(set) var mayBeBehind = false
    package internal(set) var peers: [NodeID: Peer] = [:]

    package init(directoryID: DirectoryID) { self.directoryID = directoryID }

    package var own: UInt64 { recent.last ?? 0 }

    /// - Parameter keepsWitnesses: whether the earlier counts stay recent.
    package mutating func advance(toAtLeast least: UInt64, keepsWitnesses: Bool = true) {
        recent = recent.suffix(keepsWitnesses ? Self.window - 1 : 0) + [max(own + 1, least)]
    }

    /// Reads the file. Returns nil if the directory has never saved counts.
    package init?(on disk: some Disk, of directoryID: DirectoryID) {
        var content = Bytes()
        do throws(DiskFailure) {
            let file = try disk.open(Self.fileName)
            defer { disk.close(file) }
            content = try disk.readSkippingErrors(file, limit: 2 * Self.slotSize)
        } catch {
            if case .notFound = error { return nil }
        }
        let slots = stride(from: Self.slotSize, through: content.count, by: Self.slotSize).compactMap {
            try? StoredCounts(decoding: content[$0 - Self.slotSize..<$0])
        }
        let newest = slots.filter { $0.directoryID == directoryID }.max { $0.sequence < $1.sequence }
        // The file stays when a directory's contents are set aside.
        guard newest != nil || slots.count < 2 else { return nil }
        self = newest ?? StoredCounts(directoryID: directoryID)
        // A damaged slot may have held the next count.
        mayBeBehind = slots.count < 2
        if mayBeBehind && own > 0 { advance(toAtLeast: 0) }
    }

    private init(decoding slot: Bytes) throws(DecodingFailure) {
        self = try slot.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            guard try reader.read(UInt32.self) == CRC32C.checksum(slot[4..<slot.count]),
                try reader.read(UInt8.self) == Self.version
            else { throw .invalid("counts") }
            var counts = StoredCounts(directoryID: try reader.readDirectoryID())
            counts.sequence = try reader.read()
            for _ in 0..<(try reader.read(UInt8.self)) { counts.recent.append(try reader.read()) }
            for _ in 0..<(try reader.read(UInt8.self)) {
                let node = NodeID(try reader.read())
                counts.peers[node] = Peer(directoryID: try reader.readDirectoryID(), count: try reader.read())
            }
            return counts
        }
    }

    private func encoded() -> Bytes {
        var writer = ByteWriter(capacity: Self.slotSize)
        writer.write(UInt32(0))
        writer.write(Self.version)
        writer.write(directoryID: directoryID)
        writer.write(sequence)
        writer.write(UInt8(recent.count))
        for count in recent { writer.write(count) }
        writer.write(UInt8(peers.count))
        for (node, peer) in peers.sorted(by: { $0.key < $1.key }) {
            writer.write(node.rawValue)
            writer.write(directoryID: peer.directoryID)
            writer.write(peer.count)
        }
        writer.write(Bytes([UInt8](repeating: 0, count: Self.slotSize - writer.count)))
        let checksum = writer.withUnsafeBytes { CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[4...])) }
        writer.overwrite(at: 0, with: checksum)
        return writer.take()
    }

    /// Writes the counts durably, with one sync once the file exists.
    package func write(to disk: some Disk) throws(DiskFailure) {
        let slot = encoded()
        let offset = sequence.isMultiple(of: 2) ? 0 : Self.slotSize
        guard try !disk.overwrite(Self.fileName, at: offset, with: slot) else { return }
        try disk.replace(Self.fileName, isDurable: true) { _ in [slot, slot] }
    }
}
