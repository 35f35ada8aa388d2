package import Primitives

/// The format of a spool: the unanswered batches of one queue client, each as its length-prefixed headers and bodies.
package enum SpooledBatches {
    /// A shorter message is not worth a piece of its own.
    private static let smallPiece = 256
    /// Replaces the sessions, so that the queues which get the same messages get the same bytes.
    private static let session = SessionID(
        gateway: GatewayID(node: NodeID(1), loop: 0), incarnation: Incarnation(1), number: 1)

    /// Encodes the messages of the batches, cut at their bounds into pieces of at most `limit` bytes.
    package static func encode(_ batches: [CommandBatch], pieceLimit limit: Int) -> [Bytes] {
        var pieces: [Bytes] = []
        var small = ByteWriter()
        func addPieces(_ bytes: Bytes) {
            for start in stride(from: 0, to: bytes.count, by: limit) {
                pieces.append(bytes[start..<min(start + limit, bytes.count)])
            }
        }
        for original in batches {
            var encoder = CommandEncoder()
            encoder.session(session, firstSequence: 2, lowWater: 0)
            original.headers.withUnsafeBytes { headers in
                original.bodies.withUnsafeBytes { copyMessages(headers, $0, to: &encoder) }
            }
            let batch = encoder.take()
            guard batch.commandCount > 0 else { continue }
            small.writeLengthPrefixed(batch.headers)
            small.writeVarint(UInt64(batch.bodies.count))
            let table = MessageTable(headers: batch.headers, bodiesLength: batch.bodies.count)
            for body in (0..<table.count).compactMap({ table[$0] }).map({ batch.bodies[$0.range] }) {
                if max(small.count, body.count) >= smallPiece { addPieces(small.take()) }
                if body.count >= smallPiece { addPieces(body) } else { small.write(body) }
            }
        }
        addPieces(small.take())
        return pieces
    }

    /// Returns batches that publish a spool's messages in a new session, whatever the queue's limits. The sessions that
    /// they were sent in may have been closed, so messages that the queue already has are stored again.
    ///
    /// An incomplete batch at the end is ignored, because its writer has confirmed none of it.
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
