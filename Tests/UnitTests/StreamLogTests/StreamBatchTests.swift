import Primitives
import StreamLog
import Testing

@Suite struct StreamBatchTests {
    /// Returns which of one publisher's batches are compressed.
    ///
    /// - Parameter randomWords: for each batch, how many of the 16 words of a message are random. The others are zero.
    private func compressed(randomWords: [Int], messages: Int = 512) -> [Bool] {
        var random = SeededRandom(seed: 1)
        var batch = StreamBatch(reference: Bytes())
        var results: [Bool] = []
        for count in randomWords {
            for _ in 0..<messages {
                var entry = ByteWriter()
                entry.writeBigEndian(UInt32(128))
                for word in 0..<16 { entry.write(word < count ? random.next() : UInt64(0)) }
                entry.take().withUnsafeBytes { batch.append($0, id: 0, records: 1) }
            }
            let plainLength = batch.encodedLength
            batch.compress()
            results.append(batch.encodedLength < plainLength)
            batch.removeAll(keepingCapacity: true)
        }
        return results
    }

    @Test func aSmallSavingIsNotWorthCompressing() {
        #expect(compressed(randomWords: [6, 12]) == [true, false])
    }

    @Test func largeBatchesAreCompressedWheneverCompressible() {
        let words = [16, 2, 16, 16, 16, 16, 2, 2, 16]
        #expect(compressed(randomWords: words) == words.map { $0 == 2 })
    }

    @Test func smallBatchesResumeCompressionAfterBackoff() {
        #expect(compressed(randomWords: [16, 2, 2], messages: 16) == [false, false, true])
    }
}
