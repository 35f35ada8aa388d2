/// Names a restore, so that it can go on when it was interrupted: the queues remember it as a publisher.
///
/// The highest bit is set, 31 random ones follow, then the checksum of the backup. Numbers without that bit are those
/// of releases that did not note which backup it was.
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
