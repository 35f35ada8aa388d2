import Primitives
import StreamLog
import Testing

@Suite struct StreamFilterTests {
    private func chunkFilter(_ values: [String?], size: Int = 16) -> Bytes {
        var builder = StreamFilter.Builder(size: size)
        for value in values {
            if let value { Bytes(value).withUnsafeBytes { builder.add($0) } } else { builder.addUnfiltered() }
        }
        return builder.take()
    }

    private func consumerFilter(_ value: String, unfiltered: Bool = false) -> StreamFilter {
        StreamFilter(values: [Bytes(value)], matchesUnfiltered: unfiltered)
    }

    @Test(arguments: [16, 255])
    func aFilterMatchesItsValuesAndFewOthers(size: Int) {
        let filter = chunkFilter((0..<10).map { "value-\($0)" }, size: size)
        let matches = (0..<1_000).filter { consumerFilter("value-\($0)").mayMatch(filter) }
        #expect(filter.count == size && matches.starts(with: 0..<10) && matches.count < 60)
    }

    @Test func anEmptyValueCountsAsNone() {
        let filter = chunkFilter(["", "red"])
        #expect(consumerFilter("blue", unfiltered: true).mayMatch(filter) && !consumerFilter("blue").mayMatch(filter))
        #expect(consumerFilter("").mayMatch(filter))
    }

    @Test func entriesWithoutAValueMatchOnlyOnRequest() {
        #expect(chunkFilter([nil]).isEmpty)
        for filter in [chunkFilter([nil]), chunkFilter([nil, "red"]), chunkFilter(["red", nil])] {
            #expect(
                consumerFilter("blue", unfiltered: true).mayMatch(filter) && !consumerFilter("blue").mayMatch(filter))
        }
        #expect(!consumerFilter("blue", unfiltered: true).mayMatch(chunkFilter(["red"])))
    }
}
