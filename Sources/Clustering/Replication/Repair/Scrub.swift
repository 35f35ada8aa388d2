package import LogStore

/// A queue of entries in damaged segments that are verified by reading them, one batch at a time.
package struct Scrub {
    /// The entries that are still to be read, ordered by group within each segment.
    private var unverifiedEntries: [EntryLocation] = []
    private var isReading = false

    package init() {}

    package func hasEntries(in segment: UInt32) -> Bool { unverifiedEntries.contains { $0.segment == segment } }

    package mutating func add(_ location: EntryLocation) { unverifiedEntries.append(location) }

    /// Returns the next batch: about `bytes` bytes of one group's entries. Empty while a read is in progress.
    package mutating func beginRead(bytes: Int) -> [EntryLocation] {
        guard !isReading, let first = unverifiedEntries.first else { return [] }
        var batch: [EntryLocation] = []
        var size = 0
        for location in unverifiedEntries {
            guard location.group == first.group, location.segment == first.segment, batch.isEmpty || size < bytes else {
                break
            }
            batch.append(location)
            size += Int(location.length)
        }
        isReading = true
        return batch
    }

    /// Removes the entries that were just read from the queue of entries to check for damage.
    /// - Parameter result: The number of entries read, or the error for the first entry.
    /// - Returns: The location of the damaged entry, if any.
    package mutating func endRead(_ result: Result<Int, EntryReadFailure>) -> EntryLocation? {
        isReading = false
        switch result {
        case .success(let count): unverifiedEntries.removeFirst(min(count, unverifiedEntries.count))
        case .failure(.damaged): return unverifiedEntries.removeFirst()
        case .failure: unverifiedEntries.removeFirst()
        }
        return nil
    }
}
