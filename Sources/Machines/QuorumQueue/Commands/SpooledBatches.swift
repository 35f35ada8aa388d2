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

    /// Returns batches that publish a spool's messages in a new session. The sessions that they were sent in may have
    /// been closed, so messages that the queue already has are stored again.
    ///
    /// An incomplete batch at the end is ignored, because its writer has confirmed none of it.
    package static func replay(_ spool: Bytes, in session: SessionID) -> [CommandBatch] {
        var encoder = CommandEncoder()
        encoder.session(session, firstSequence: 1, lowWater: 0)
        encoder.open()
        var batches = [encoder.take()]
        var sequence: UInt64 = 2
        spool.withUnsafeBytes { bytes in
            var reader = ByteReader(bytes)
            while let headers = try? reader.readLengthPrefixed(limit: bytes.count),
                let bodies = try? reader.readLengthPrefixed(limit: bytes.count)
            {
                encoder.session(session, firstSequence: sequence, lowWater: sequence - 1)
                let batch = publishes(headers, bodies, after: encoder.take().headers)
                guard batch.commandCount > 0,
                    (try? CommandReader.validate(batch, origin: .leader, checksums: false)) != nil
                else { continue }
                batches.append(batch)
                sequence += UInt64(batch.commandCount)
            }
        }
        encoder.session(session, firstSequence: sequence, lowWater: sequence - 1)
        encoder.close()
        return batches + [encoder.take()]
    }

    /// Keeps the commands of a batch that stand for published messages.
    private static func publishes(
        _ headers: UnsafeRawBufferPointer, _ bodies: UnsafeRawBufferPointer, after sessionHeader: Bytes
    ) -> CommandBatch {
        var writer = ByteWriter()
        sessionHeader.withUnsafeBytes { writer.write($0) }
        var reader = CommandReader(headers)
        var start = 0
        var count = 0
        while let command = try? reader.next() {
            switch command {
            case .enqueue, .cancelJob:
                writer.write(UnsafeRawBufferPointer(rebasing: headers[start..<reader.offset]))
                count += command.count
            default: break
            }
            start = reader.offset
        }
        return CommandBatch(headers: writer.take(), bodies: Bytes(copying: bodies), commandCount: count)
    }
}
