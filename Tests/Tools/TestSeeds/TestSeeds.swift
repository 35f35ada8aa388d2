import Glibc
import Primitives

/// How many seeds the models and the simulator run in unit tests.
package enum TestSeeds {
    /// `Tests/run --long` sets the variable.
    package static let isLong = getenv("LONG_TESTS").map { String(cString: $0) } == "1"

    /// Without the optimizer a model is 20 to 50 times slower, so it runs only a sample of its seeds.
    package static let isSampled = !isLong && [.debug, .demo].contains(BuildKind.current)

    /// Scales a number of seeds, or a count that grows with them, to the sample.
    package static func scaled<Count: BinaryInteger>(_ count: Count) -> Count { isSampled ? count / 50 : count }

    /// The seeds, or a sample of them that is spread over their range.
    package static func sample(_ seeds: some Sequence<UInt64>) -> [UInt64] {
        seeds.enumerated().filter { !isSampled || $0.offset % 10 == 0 }.map(\.element)
    }
}
