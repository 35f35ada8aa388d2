import Gateway
import Testing

@Suite struct HeapTrimmingTests {
    /// Whether a trim is due for each sample. There is one sample per second, with resident memory in MiB.
    private func decisions(_ trimming: inout HeapTrimming, _ seconds: [(resident: UInt64, load: Double)]) -> [Bool] {
        seconds.map { trimming.isDue(resident: $0.resident << 20, load: $0.load) }
    }

    @Test func heapIsTrimmedAfterABurstEnds() {
        var trimming = HeapTrimming(limit: 400 << 20)
        #expect(decisions(&trimming, [(60, 0.01), (100, 1.2), (100, 0.01)]) == [false, false, true])
        // Memory that is still in use after a trim does not trigger another trim.
        trimming.trimmed(resident: 97 << 20)
        #expect(decisions(&trimming, [(97, 0.01), (70, 0.01), (71, 0.01)]) == [false, false, true])
    }

    @Test func heapIsTrimmedUnderLoadNearTheMemoryLimit() {
        var trimming = HeapTrimming(limit: 400 << 20)
        #expect(decisions(&trimming, [(370, 2), (380, 2)]) == [false, true])
    }
}
