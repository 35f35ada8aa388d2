import ManagementFormat
import Migration
import Primitives
import StreamLog
import Testing

/// A chunk as RabbitMQ delivers it, with messages of these sizes.
private func deliveredChunk(at offset: UInt64, _ sizes: [Int]) -> StreamChunk {
    var writer = ByteWriter()
    for size in sizes {
        writer.writeBigEndian(UInt32(size))
        writer.write(Bytes([UInt8](repeating: 7, count: size)))
    }
    let data = writer.take()
    var chunk = StreamChunk(
        entries: data, entryCount: sizes.count, recordCount: sizes.count, checksum: CRC32.checksum(data))
    chunk.firstOffset = offset
    return chunk
}

@Suite struct StreamCopyingTests {
    @Test func undeliveredOffsetsBecomeGapsAndLargeChunksAreSplit() throws {
        var chunks = CopiedChunks(from: 11)
        let added = [deliveredChunk(at: 10, [1, 1]), deliveredChunk(at: 15, [600_000, 600_000, 1])].map {
            chunks.add($0)
        }
        let takenChunks = chunks.take()
        let part = try StreamBackupPart(decoding: try #require(takenChunks).encoded)
        #expect(added == [true, true] && part.offsets == 11..<18)
        #expect(part.chunks.map(\.firstOffset) == [11, 12, 15, 16] && part.messageCount == 4)
        #expect(StreamFilter(values: [Bytes("any")], matchesUnfiltered: false).mayMatch(part.chunks[0].filter))
    }

    @Test func aDamagedChunkIsRefused() {
        var (chunks, wrongSum, wrongCount) = (
            CopiedChunks(from: 0), deliveredChunk(at: 0, [1]), deliveredChunk(at: 0, [1])
        )
        wrongSum.checksum ^= 1
        wrongCount.recordCount = 2
        let added = [wrongSum, wrongCount].map { chunks.add($0) }
        #expect(added == [false, false] && chunks.nextOffset == 0)
    }

    @Test func aMigrationWaitsUntilItsStreamsHaveBeenQuiet() {
        var watch = StreamWatch(quietPeriod: .seconds(10))
        let states: [StreamProgress.State] = [
            .behind(5), .complete(end: 5), .complete(end: 6), .complete(end: 6), .failing("down"), .complete(end: 6),
        ]
        let phases = states.enumerated().map { step, state in
            let streams = [QueueName(vhost: "/", name: "s"): StreamProgress(state)]
            return watch.observe(streams, queues: .drained, at: .seconds(10 * step))
        }
        #expect(phases == [.moving, .settling, .settling, .drained, .moving, .settling])
    }

    @Test(
        arguments: [
            ("streams", StreamProgress(.notCopied("of a reason"))), ("streams-in-use", StreamProgress(.inUse)),
            ("stream-offsets", StreamProgress(.behind(1), mayHaveUnlistedOffsets: true)),
        ])
    func streamWhoseConsumersWouldSkipMessagesBlocks(code: String, special: StreamProgress) throws {
        let streams = [
            QueueName(vhost: "/", name: "plain"): StreamProgress(.behind(1)),
            QueueName(vhost: "/", name: "special"): special,
        ]
        func report(_ options: MigrationOptions) -> CheckReport {
            let findings = StreamChecks(streams, options: options).findings
            return CheckReport(findings, source: ClusterSnapshot(overview: [:]), options: options)
        }
        var chosen = try options()
        chosen.skipsUnsupported = true
        #expect(report(chosen).findings.first { $0.code == code }?.objects == ["queue 'special' in vhost '/'"])
        #expect(report(chosen).isBlocked)
        (chosen.copiesStreams, chosen.streamClients) = (false, ["reader"])
        #expect(report(chosen).isBlocked == (code == "streams-in-use"))
    }

    @Test func anUnknownLengthIsNotCountedAsZero() throws {
        let queues = try state([queue("up", messages: 3), queue("down", messages: nil)])
        let progress = MigrationProgress(queues, phase: .moving, moved: 0, needsShovels: true)
        #expect(progress.headline.hasPrefix("Moving: at least 3 messages ") && progress.json["remaining"] == .null)
    }
}
