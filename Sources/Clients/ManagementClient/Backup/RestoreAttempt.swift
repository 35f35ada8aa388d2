/// The ID with which an interrupted restore resumes. The queues use it as a publisher ID to discard duplicates.
///
/// The highest bit is set, followed by 31 random bits and the backup's checksum. An ID without that bit comes from a
/// release that did not record the checksum.
package struct RestoreAttempt {
    package let number: UInt64

    package init(_ number: UInt64) { self.number = number }

    package init(of checksum: UInt32) {
        number = 1 << 63 | UInt64.random(in: 0..<1 << 31) << 32 | UInt64(checksum)
    }

    package func isMeant(for checksum: UInt32) -> Bool {
        number >> 63 == 0 || UInt32(truncatingIfNeeded: number) == checksum
    }
}
