import Primitives

/// The receipt IDs of SEND frames that wait for their confirms, in the order of their publish numbers. The IDs share
/// one buffer, so that a receipt allocates nothing.
struct PendingReceipts: ~Copyable {
    private var entries = Ring<(tag: UInt64, length: Int)>()
    private var ids = ByteWriter()
    /// The offset in `ids` of the first entry's ID.
    private var start = 0

    /// Bounds the memory: receipts are sent in order, so one slow queue holds up the receipts of all later messages.
    var isFull: Bool { ids.count - start + entries.count * MemoryLayout<(UInt64, Int)>.stride > 2 << 20 }

    mutating func append(_ id: UnsafeRawBufferPointer, tag: UInt64) {
        entries.append((tag, id.count))
        ids.write(id)
    }

    /// Removes the receipts of all publishes below `limit`, and passes each to `emit`.
    mutating func take(below limit: UInt64, _ emit: (UnsafeRawBufferPointer) -> Void) {
        while let first = entries.first, first.tag < limit {
            entries.popFirst()
            let range = start..<start + first.length
            ids.withUnsafeBytes { emit(UnsafeRawBufferPointer(rebasing: $0[range])) }
            start = range.upperBound
        }
        guard start > ids.count / 2 else { return }
        var rest = ByteWriter()
        let consumed = start
        ids.withUnsafeBytes { rest.write(UnsafeRawBufferPointer(rebasing: $0[consumed...])) }
        ids = rest
        start = 0
    }

    func id(of tag: UInt64) -> Bytes? {
        var offset = start
        for index in 0..<entries.count {
            let range = offset..<offset + entries[index].length
            if entries[index].tag == tag {
                return ids.withUnsafeBytes { Bytes(copying: UnsafeRawBufferPointer(rebasing: $0[range])) }
            }
            offset = range.upperBound
        }
        return nil
    }
}
