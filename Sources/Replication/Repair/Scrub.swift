package import LogStore
import Primitives

/// Entries in a damaged segment that are read to see whether they are there, one read at a time.
package struct Scrub {
    /// In the order of their groups.
    private var unverified: [EntryLocation] = []
    private var isReading = false

    package init() {}

    package var isEmpty: Bool { unverified.isEmpty }

    package mutating func add(_ location: EntryLocation) { unverified.append(location) }

    /// The next ones, of one group and of about so many bytes; none while a read is under way.
    package mutating func beginRead(bytes: Int) -> [EntryLocation] {
        guard !isReading, let first = unverified.first else { return [] }
        var batch: [EntryLocation] = []
        var size = 0
        for location in unverified {
            guard location.group == first.group, batch.isEmpty || size < bytes else { break }
            batch.append(location)
            size += Int(location.length)
        }
        isReading = true
        return batch
    }

    /// - Parameter result: how many were read, or why the first was not.
    /// - Returns: the one that is damaged.
    package mutating func endRead(_ result: Result<Int, EntryReadFailure>) -> EntryLocation? {
        isReading = false
        switch result {
        case .success(let count): unverified.removeFirst(min(count, unverified.count))
        case .failure(.damaged): return unverified.removeFirst()
        case .failure: unverified.removeFirst()
        }
        return nil
    }
}
