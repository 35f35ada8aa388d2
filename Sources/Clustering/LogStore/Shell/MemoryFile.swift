import CPlatform
import Glibc
package import Primitives

/// Keeps a ``RememberedLog`` in a mapped file on tmpfs, which outlives the process but not a reboot. An update is one
/// store to memory, so the log writer can make it after every sync.
package final class MemoryFile: @unchecked Sendable {
    /// The four words of a slot. The log writer's thread changes the frame, and the main event loop the standing.
    private enum Word: Int, CaseIterable {
        case directoryHigh, directoryLow, frame, standing
    }

    /// Two slots, so that a start without the volume, on its empty mount point, does not erase the volume's slot.
    private static let wordCount = 2 * Word.allCases.count
    private static let size = wordCount * MemoryLayout<UInt64>.size

    private let slots: UnsafeMutablePointer<UInt64>
    private let words: UnsafeMutablePointer<UInt64>

    /// Opens or creates the file of a data directory, and locks it. An unknown directory takes the slot of the shorter
    /// log.
    ///
    /// - Throws: if the file is not on tmpfs, belongs to another user, or is in use.
    package init(for disk: FileDisk, directoryID: DirectoryID) throws(DiskFailure) {
        guard let directory = realpath(disk.path, nil) else { throw .notFound(disk.path) }
        defer { free(directory) }
        let path = MemoryFileName.path(
            for: String(cString: directory), runtimeDirectories: getenv("RUNTIME_DIRECTORY").map { String(cString: $0) }
        )
        var address: UnsafeMutableRawPointer?
        let result = warren_map_tmpfs_file(path, Self.size, &address)
        guard let address else { throw .system(errno: result, operation: "map on tmpfs", file: path) }
        slots = address.bindMemory(to: UInt64.self, capacity: Self.wordCount)
        let (first, second) = (slots, slots + Word.allCases.count)
        let known = [first, second].first {
            DirectoryID(high: $0[Word.directoryHigh.rawValue], low: $0[Word.directoryLow.rawValue]) == directoryID
        }
        words = known ?? (first[Word.frame.rawValue] <= second[Word.frame.rawValue] ? first : second)
        if known == nil { words.update(repeating: 0, count: Word.allCases.count) }
    }

    deinit { munmap(slots, Self.size) }

    private subscript(word: Word) -> UInt64 {
        get { words[word.rawValue] }
        set { words[word.rawValue] = newValue }
    }

    /// Use it only before the log writer starts. A new slot is all zeros, which names no directory.
    package var log: RememberedLog {
        get {
            RememberedLog(
                directoryID: DirectoryID(high: self[.directoryHigh], low: self[.directoryLow]), frame: self[.frame],
                standing: RememberedLog.Standing(rawValue: self[.standing]) ?? .unknown)
        }
        set {
            set(newValue.standing)
            (self[.directoryHigh], self[.directoryLow]) = (newValue.directoryID.high, newValue.directoryID.low)
            synced(through: newValue.frame)
        }
    }

    package func set(_ standing: RememberedLog.Standing) { self[.standing] = standing.rawValue }

    func synced(through frame: UInt64) { self[.frame] = frame }
}
