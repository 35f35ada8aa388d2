package import Primitives

/// The format of a spool: the unanswered batches of one queue client, each as its length-prefixed headers and bodies.
package enum SpooledBatches {
    package static func encode(_ batches: [CommandBatch]) -> Bytes {
        var writer = ByteWriter()
        for batch in batches {
            writer.writeLengthPrefixed(batch.headers)
            writer.writeLengthPrefixed(batch.bodies)
        }
        return writer.take()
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
            options.isInShare = false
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
