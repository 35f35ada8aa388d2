package import ManagementFormat

package struct OffsetFindings: Codable, Sendable {
    /// Messages received by all readers together.
    package var reads: UInt64 = 0
    /// Offsets that readers skipped because retention had removed them. This is not a violation.
    package var expired: UInt64 = 0
    /// Times that a reader skipped offsets, or never reached the end of the stream.
    package var gaps: UInt64 = 0
    /// Times that a reader received an offset that it had already passed.
    package var repeats: UInt64 = 0
    /// Times that a reader received a different message than another reader at the same offset.
    package var mismatches: UInt64 = 0
    package var firstViolation: String?

    package init() {}

    package var isClean: Bool { gaps == 0 && repeats == 0 && mismatches == 0 }

    package var checks: [(name: String, count: UInt64)] {
        [("offset gaps", gaps), ("repeated offsets", repeats), ("differing messages", mismatches)]
    }

    /// The failed checks as noun phrases.
    var violations: [String] {
        [(gaps, "offset gap"), (repeats, "repeated offset"), (mismatches, "differing message")]
            .filter { $0.0 > 0 }.map { $0.0.counted($0.1) }
    }

    /// Adds up the findings of several streams. Returns nil if there are none.
    package static func sum(_ all: [OffsetFindings]) -> OffsetFindings? {
        guard var sum = all.first else { return nil }
        for other in all.dropFirst() {
            sum.reads += other.reads
            sum.expired += other.expired
            sum.gaps += other.gaps
            sum.repeats += other.repeats
            sum.mismatches += other.mismatches
            sum.firstViolation = sum.firstViolation ?? other.firstViolation
        }
        return sum
    }

    package var json: JSON {
        [
            "reads": .count(reads), "expired": .count(expired), "gaps": .count(gaps), "repeats": .count(repeats),
            "mismatches": .count(mismatches), "first_violation": firstViolation.map { .string($0) } ?? .null,
        ]
    }
}
