package import Primitives

/// The filter values that a reader has asked for, which are tested against each chunk's Bloom filter.
///
/// In a chunk's filter, bit 0 says that some entry has no value, and each value sets two of the other bits. A chunk in
/// which no entry has a value has no filter. Filters are stored, so the hash function must not change.
package struct StreamFilter: Sendable {
    /// The sizes of a chunk's filter, in bytes. The smallest is the default.
    package static let sizes = 16...255

    package struct Builder {
        private let size: Int
        /// Empty until an entry has a value.
        private var bits: [UInt8] = []
        private var hasUnfiltered = false

        package init(size: Int = StreamFilter.sizes.lowerBound) {
            self.size = min(max(size, StreamFilter.sizes.lowerBound), StreamFilter.sizes.upperBound)
        }

        package mutating func add(_ value: UnsafeRawBufferPointer) {
            if bits.isEmpty { bits.append(contentsOf: repeatElement(0, count: size)) }
            let (first, second) = StreamFilter.bits(of: StreamFilter.hash(value), size: size)
            bits[first >> 3] |= 1 << (first & 7)
            bits[second >> 3] |= 1 << (second & 7)
        }

        package mutating func addUnfiltered() { hasUnfiltered = true }

        /// Returns the chunk's filter, and starts the next one.
        package mutating func take() -> Bytes {
            defer {
                bits.removeAll(keepingCapacity: true)
                hasUnfiltered = false
            }
            if hasUnfiltered && !bits.isEmpty { bits[0] |= 1 }
            return Bytes(bits)
        }
    }

    /// Whether the reader also wants messages without a filter value. As in RabbitMQ, an empty value counts as none.
    package let matchesUnfiltered: Bool
    /// The most values that a reader may ask for. Each chunk and envelope is compared with all of them.
    package static let valueLimit = 1_024

    private let values: [Bytes]
    private let hashes: [UInt64]

    package init(values: [Bytes], matchesUnfiltered: Bool) {
        // Add the empty value explicitly, because a chunk's filter hashes it like any other value.
        self.values = matchesUnfiltered ? values + [Bytes()] : values
        self.matchesUnfiltered = matchesUnfiltered
        hashes = self.values.map { $0.withUnsafeBytes(StreamFilter.hash) }
    }

    /// Returns false only if the chunk with this `StreamChunk.filter` has no message that the reader wants.
    package func mayMatch(_ chunkFilter: Bytes) -> Bool {
        guard !chunkFilter.isEmpty else { return matchesUnfiltered }
        return chunkFilter.withUnsafeBytes { filter in
            func isSet(_ bit: Int) -> Bool { filter[bit >> 3] & (1 << (bit & 7)) != 0 }
            if matchesUnfiltered && isSet(0) { return true }
            return hashes.contains { hash in
                let (first, second) = StreamFilter.bits(of: hash, size: filter.count)
                return isSet(first) && isSet(second)
            }
        }
    }

    /// Returns whether the reader wants a message with this filter value, which is nil if it has none.
    package func matches(_ value: UnsafeRawBufferPointer?) -> Bool {
        guard let value else { return matchesUnfiltered }
        return values.contains { $0.count == value.count && $0.withUnsafeBytes { $0.elementsEqual(value) } }
    }

    /// Hashes a filter value. A CRC is linear, so without the final mixing similar values would set related bits.
    private static func hash(_ value: UnsafeRawBufferPointer) -> UInt64 {
        var hash = UInt64(CRC32C.checksum(value)) &* 0x9E37_79B9_7F4A_7C15
        hash = (hash ^ hash >> 32) &* 0xBF58_476D_1CE4_E5B9
        return hash ^ hash >> 29
    }

    private static func bits(of hash: UInt64, size: Int) -> (Int, Int) {
        let count = UInt32(8 * size - 1)
        return (1 + Int(UInt32(truncatingIfNeeded: hash) % count), 1 + Int(UInt32(hash >> 32) % count))
    }
}
