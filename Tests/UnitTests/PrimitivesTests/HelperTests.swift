import Primitives
import Testing

@Suite struct HelperTests {
    @Test func binarySearchAgreesWithLinearSearch() {
        for count in 0..<12 {
            let values = (0..<count).map { $0 / 2 * 2 }
            for wanted in -1...count + 1 {
                let expected = values.firstIndex { $0 >= wanted } ?? count
                #expect(values.partitioningIndex { $0 >= wanted } == expected)
                #expect((5..<count + 5).partitioningIndex { values[$0 - 5] >= wanted } == expected + 5)
            }
        }
    }

    @Test func wrapsText() {
        #expect("one two\nthree  four".wrapped(to: 7) == "one two\nthree\nfour")
        #expect("a abcdefgh b".wrapped(to: 5) == "a\nabcdefgh\nb")
        #expect("a abcdefg b".wrapped(to: 5, indent: 2, splitsLongWords: true) == "  a\n  abc\n  def\n  g b")
        #expect("".wrapped(to: 5, indent: 2) == "")
    }
}
