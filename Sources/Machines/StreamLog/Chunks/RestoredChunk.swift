package import Primitives

/// Wraps a chunk from a backup or another stream as an enqueued body: `00 00`, the `Origin`, and the encoded chunk.
package enum RestoredChunk {
    /// Where the chunk comes from. The raw values share their range with the format bytes of stored messages.
    package enum Origin: UInt8, Sendable {
        case backup = 2
        /// The chunk comes from the source stream of a `StreamCopy`.
        case copy = 5
    }

    package static func body(of chunk: StreamChunk, from origin: Origin = .backup) -> Bytes {
        var writer = ByteWriter(capacity: chunk.footprint)
        writer.write(UInt16(0))
        writer.write(origin.rawValue)
        chunk.encode(into: &writer)
        return writer.take()
    }

    package static func origin(of body: UnsafeRawBufferPointer) -> Origin? {
        body.count >= 3 && body[0] == 0 && body[1] == 0 ? Origin(rawValue: body[2]) : nil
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
