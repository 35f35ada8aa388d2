package import Primitives

/// The format of a spool (hinted handoff): the unconfirmed batches of one queue client, kept while a node-local queue's
/// node is unreachable. Each batch is stored as its length-prefixed headers and bodies.
package enum SpooledBatches {
    /// An event loop number that no real loop has, so that a replay's session IDs cannot collide with clients'.
    package static let replayLoop = UInt16.max - 1
    /// Bodies shorter than this many bytes share a chunk with their neighbours.
    private static let smallBodyLimit = 256
    /// A placeholder for the real session IDs, so that the same messages encode to the same bytes for every queue.
    private static let session = SessionID(
        gateway: GatewayID(node: NodeID(1), loop: 0), incarnation: Incarnation(1), number: 1)

    /// Encodes the batches' messages in chunks of at most `limit` bytes. Each large body starts a new chunk.
    package static func encode(_ batches: [CommandBatch], chunkLimit limit: Int) -> [Bytes] {
        var chunks: [Bytes] = []
        var packedChunk = ByteWriter()
        func addChunks(_ bytes: Bytes) {
            for start in stride(from: 0, to: bytes.count, by: limit) {
                chunks.append(bytes[start..<min(start + limit, bytes.count)])
            }
        }
        for originalBatch in batches {
            var encoder = CommandEncoder()
            encoder.session(session, firstSequence: 2, lowWater: 0)
            originalBatch.headers.withUnsafeBytes { headers in
                originalBatch.bodies.withUnsafeBytes { copyMessages(headers, $0, to: &encoder) }
            }
            let batch = encoder.take()
            guard batch.commandCount > 0 else { continue }
            packedChunk.writeLengthPrefixed(batch.headers)
            packedChunk.writeVarint(UInt64(batch.bodies.count))
            let table = MessageTable(headers: batch.headers, bodiesLength: batch.bodies.count)
            for body in (0..<table.count).compactMap({ table[$0] }).map({ batch.bodies[$0.range] }) {
                if max(packedChunk.count, body.count) >= smallBodyLimit { addChunks(packedChunk.take()) }
                if body.count >= smallBodyLimit { addChunks(body) } else { packedChunk.write(body) }
            }
        }
        addChunks(packedChunk.take())
        return chunks
    }

    /// Returns batches that publish a spool's messages in a new session, ignoring the queue's length limits. The
    /// original sessions may have been closed, so messages that the queue already has are stored again.
    ///
    /// An incomplete batch at the end is ignored, because none of its messages was confirmed to a publisher.
    package static func replay(_ spool: Bytes, in session: SessionID) -> [CommandBatch] {
        var encoder = CommandEncoder()
        var batches: [CommandBatch] = []
        var sequence: UInt64 = 1
        func addBatch(_ commands: (inout CommandEncoder) -> Void) {
            encoder.session(session, firstSequence: sequence, lowWater: sequence - 1)
            commands(&encoder)
            let batch = encoder.take()
            sequence += UInt64(batch.commandCount)
            if batch.commandCount > 0 { batches.append(batch) }
        }
        addBatch { $0.open() }
        spool.withUnsafeBytes { bytes in
            var reader = ByteReader(bytes)
            while let headers = try? reader.readLengthPrefixed(limit: bytes.count),
                let bodies = try? reader.readLengthPrefixed(limit: bytes.count),
                (try? CommandReader.validate(headers: headers, bodiesLength: bodies.count, origin: .leader)) != nil
            {
                addBatch { copyMessages(headers, bodies, to: &$0) }
            }
        }
        addBatch { $0.close() }
        return batches
    }

    private static func copyMessages(
        _ headers: UnsafeRawBufferPointer, _ bodies: UnsafeRawBufferPointer, to encoder: inout CommandEncoder
    ) {
        var reader = CommandReader(headers)
        var start = 0
        while let command = try? reader.next() {
            guard case .enqueue(let run) = command else { continue }
            // A spool could have only a part of a staged transaction, so those are never confirmed from it.
            guard !run.options.isStaged else {
                start += run.bodiesLength
                continue
            }
            var options = run.options
            options.admit()
            options.isInTransaction = false
            for message in 0..<run.count {
                let body = UnsafeRawBufferPointer(rebasing: bodies[start..<start + run.length])
                start += run.length
                options.group = run.group(of: message, in: headers)
                if let job = run.job(in: headers) {
                    encoder.enqueue(options, job: job, length: run.length) { $0.copyMemory(from: body) }
                } else {
                    encoder.enqueue(options, length: run.length) { $0.copyMemory(from: body) }
                }
            }
        }
    }
}
