package import Primitives

/// A chunk from a backup as an enqueued body: `00 00 02` and the encoded chunk. It keeps its offsets and its time.
package enum RestoredChunk {
    private static let format: UInt8 = 2

    package static func body(of chunk: StreamChunk) -> Bytes {
        var writer = ByteWriter(capacity: chunk.footprint)
        writer.write(UInt16(0))
        writer.write(format)
        chunk.encode(into: &writer)
        return writer.take()
    }

    static func isRestored(_ body: UnsafeRawBufferPointer) -> Bool {
        body.count >= 3 && body[0] == 0 && body[1] == 0 && body[2] == format
    }

    /// Returns nil if the body is malformed. The chunk's data is the end of the body.
    static func chunk(in body: Bytes) -> StreamChunk? {
        body.withUnsafeBytes { buffer -> StreamChunk? in
            var reader = ByteReader(buffer)
            guard (try? reader.skip(3)) != nil, let chunk = try? StreamChunk(decoding: &reader, of: body) else {
                return nil
            }
            return reader.isAtEnd ? chunk : nil
        }
    }
}
