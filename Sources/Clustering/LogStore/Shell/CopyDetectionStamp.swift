import CPlatform
package import Primitives

/// Detects that a data directory was copied file by file, for example by `cp`, `tar`, `rsync` or a backup tool.
///
/// The file `stamp` records its own inode number and birth time, which no copy preserves. A copy may be a restored
/// backup or a move to another disk; only the other nodes can tell which. A block-level snapshot is not detected.
package enum CopyDetectionStamp {
    private static let fileName = "stamp"

    /// Whether the stamp no longer matches its file's inode number or creation time. False if the stamp is missing.
    package static func isCopy(_ disk: FileDisk) throws(DiskFailure) -> Bool {
        guard let text = try disk.text(of: fileName, limit: 128) else { return false }
        let numbers = text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
        guard numbers.count == 2 else { return false }
        let file = try disk.open(fileName)
        defer { disk.close(file) }
        let (inode, birth) = try origin(of: file)
        // Prefer the file's creation time to its inode number, which file systems reuse or may change at every mount.
        return birth > 0 && numbers[1] > 0 ? birth != numbers[1] : inode != numbers[0]
    }

    /// Marks the data directory as an original, by writing the file `stamp` with its own inode number and creation
    /// time. The file is new each time, so even a backup restored over the existing files is detected as a copy.
    package static func renew(on disk: FileDisk) throws(DiskFailure) {
        try disk.replace(fileName, isDurable: true) { file throws(DiskFailure) in
            let (inode, birth) = try origin(of: file)
            return "\(inode) \(birth)\n"
        }
    }

    private static func origin(of file: FileDisk.File) throws(DiskFailure) -> (inode: UInt64, birth: UInt64) {
        var inode: UInt64 = 0
        var birth: UInt64 = 0
        try FileDisk.check(warren_file_origin(file.descriptor, &inode, &birth), "statx", file.name)
        return (inode, birth)
    }
}
