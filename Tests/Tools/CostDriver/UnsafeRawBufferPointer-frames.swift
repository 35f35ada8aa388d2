// The least parsing that lets a client follow what the broker wrote, so that clients add little to a measurement.
extension UnsafeRawBufferPointer {
    /// Calls `body` with the payload of each method frame. Returns the size of the frames that were complete.
    func forEachMethod(_ body: (UnsafeRawBufferPointer) -> Void) -> Int {
        var offset = 0
        while offset + 8 <= count {
            let size = Int(loadUnaligned(fromByteOffset: offset + 3, as: UInt32.self).bigEndian)
            guard offset + 8 + size <= count else { break }
            if self[offset] == 1 { body(UnsafeRawBufferPointer(rebasing: self[offset + 7..<offset + 7 + size])) }
            offset += 8 + size
        }
        return offset
    }

    /// Whether this payload of a method frame is a `basic.deliver`.
    var isDelivery: Bool { loadUnaligned(as: UInt32.self).bigEndian == 60 << 16 | 60 }
}
