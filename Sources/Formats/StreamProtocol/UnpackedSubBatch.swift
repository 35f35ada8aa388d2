package import Primitives

/// The messages of a sub-batch that is uncompressed or compressed with LZ4.
package struct UnpackedSubBatch {
    private static let lz4: UInt8 = 3
    /// The largest content that is decompressed, which blocks an event loop for some milliseconds.
    private static let sizeLimit = 16 << 20

    package let data: Bytes
    /// Where each message lies in `data`.
    package private(set) var messages: [Range<Int>] = []

    /// Returns nil if the sub-batch has another compression, is too large or is malformed.
    ///
    /// - Parameter buffer: the memory in which `entry` was read.
    package init?(_ entry: StreamEntry, in buffer: UnsafeRawBufferPointer) {
        guard let batch = entry.subBatch else { return nil }
        let payload = UnsafeRawBufferPointer(rebasing: buffer[entry.payload])
        if batch.compression == 0 {
            data = Bytes(copying: payload)
        } else {
            guard batch.compression == Self.lz4, (1...Self.sizeLimit).contains(batch.uncompressedSize),
                let content = try? LZ4Frame.decompress(payload, size: batch.uncompressedSize)
            else { return nil }
            data = content
        }
        while messages.count < entry.recordCount {
            let start = messages.last?.upperBound ?? 0
            guard let message = data.withUnsafeBytes({ StreamEntry(in: $0, at: start) }), message.subBatch == nil else {
                return nil
            }
            messages.append(message.payload)
        }
    }
}
