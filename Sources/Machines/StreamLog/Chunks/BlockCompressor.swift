import CLZ4
import Primitives

/// Compresses blocks with LZ4, and stops trying for a while if the data is incompressible.
struct BlockCompressor {
    private static let longestBackoff = 64
    private static let sampleSize = 4 << 10

    private var backoff = 0
    private var blocksToSkip = 0

    /// Returns nil unless compression saves at least a third.
    mutating func compress(_ uncompressed: UnsafeRawBufferPointer) -> Bytes? {
        guard blocksToSkip == 0 || Self.hasCompressibleSample(uncompressed) else {
            blocksToSkip -= 1
            return nil
        }
        let compressed = Self.compressIfWorthwhile(uncompressed)
        backoff = compressed.isEmpty ? min(2 * backoff + 1, Self.longestBackoff) : 0
        blocksToSkip = backoff
        return compressed.isEmpty ? nil : compressed
    }

    /// Tests a sample of a large block, so that compression resumes as soon as the data becomes compressible.
    private static func hasCompressibleSample(_ uncompressed: UnsafeRawBufferPointer) -> Bool {
        guard uncompressed.count >= 16 * sampleSize else { return false }
        return !compressIfWorthwhile(UnsafeRawBufferPointer(rebasing: uncompressed.suffix(sampleSize))).isEmpty
    }

    /// Compresses data, or returns no bytes if that saves less than a third. The headers of small random messages alone
    /// save up to a quarter, and compressing them costs almost as much CPU time as replicating and storing them.
    private static func compressIfWorthwhile(_ uncompressed: UnsafeRawBufferPointer) -> Bytes {
        transform(uncompressed, capacity: uncompressed.count - uncompressed.count / 3) {
            LZ4_compress_default($0, $1, $2, $3)
        }
    }

    /// Returns nil unless the block expands to exactly `size` bytes.
    static func expand(_ block: Bytes, to size: Int) -> Bytes? {
        let output = block.withUnsafeBytes { transform($0, capacity: size) { LZ4_decompress_safe($0, $1, $2, $3) } }
        return output.count == size ? output : nil
    }

    /// Returns the output of an LZ4 block function, which is empty if the function fails.
    private static func transform(
        _ source: UnsafeRawBufferPointer, capacity: Int,
        by function: (UnsafePointer<CChar>?, UnsafeMutablePointer<CChar>, Int32, Int32) -> Int32
    ) -> Bytes {
        var writer = ByteWriter(capacity: capacity)
        writer.append(maximum: capacity) { target in
            let outputLength = function(
                source.baseAddress?.assumingMemoryBound(to: CChar.self), target.assumingMemoryBound(to: CChar.self),
                Int32(source.count), Int32(capacity))
            return max(0, Int(outputLength))
        }
        return writer.take()
    }
}
