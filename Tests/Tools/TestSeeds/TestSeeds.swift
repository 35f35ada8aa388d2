import Glibc
import Primitives

/// How many seeds the models and the simulator run in unit tests.
package enum TestSeeds {
    /// `Tests/run --long` sets the variable.
    package static let isLong = getenv("LONG_TESTS").map { String(cString: $0) } == "1"

    /// Without the optimizer a model is 20 to 50 times slower.
    package static let isSlow = !isLong && BuildKind.current == .debug

    /// Whether only a sample of the seeds runs. A demo build optimizes the models, but its tests have few minutes.
    package static let isSampled = isSlow || (!isLong && BuildKind.current == .demo)

    private static let divisor = isSlow ? 50 : isSampled ? 4 : 1

    /// Scales a number of seeds to the sample.
    package static func scaled(_ count: UInt64) -> UInt64 { max(1, count / UInt64(divisor)) }

    /// The seeds, or a sample of them that is spread over their range.
    package static func sample(_ seeds: some Sequence<UInt64>) -> [UInt64] {
        seeds.enumerated().filter { $0.offset % divisor == 0 }.map(\.element)
    }
}
