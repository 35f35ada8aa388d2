import LogStore
package import PeerLink
package import Primitives

/// The file `known-stores`, which holds the last known log position of each peer's data directory. After all nodes
/// restart, it may be the only evidence that a directory was rolled back. Each line has a directory's ID as two
/// numbers, an incarnation, and the last durable frame of its log.
package enum PeerLogPositions {
    private static let fileName = "known-stores"
    private static let sizeLimit = 1 << 16

    /// Reads the saved log positions. If the file is missing or unreadable, the node relies on what its peers report.
    package static func read(from disk: some Disk) -> [DirectoryID: ProcessLogPosition] {
        var positions: [DirectoryID: ProcessLogPosition] = [:]
        guard let text = try? disk.text(of: fileName, limit: sizeLimit) else { return positions }
        for line in text.split(separator: "\n") {
            let numbers = line.split(separator: " ").compactMap { UInt64($0) }
            guard numbers.count == 4, let incarnation = UInt32(exactly: numbers[2]) else { continue }
            positions[DirectoryID(high: numbers[0], low: numbers[1])] = ProcessLogPosition(
                incarnation: Incarnation(incarnation), frame: numbers[3])
        }
        return positions
    }

    static func remove(from disk: some Disk) throws(DiskFailure) { try disk.removeIfPresent(fileName) }

    /// Replaces the file atomically. A power failure may restore the previous version, which is a few seconds older.
    package static func write(_ positions: [DirectoryID: ProcessLogPosition], to disk: some Disk) throws(DiskFailure) {
        let lines = positions.sorted { $0.key < $1.key }.map { directoryID, last in
            "\(directoryID.high) \(directoryID.low) \(last.incarnation.rawValue) \(last.frame)\n"
        }
        try disk.replace(fileName, with: lines.joined(), isDurable: false)
    }
}
