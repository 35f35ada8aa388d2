import CPlatform
package import Primitives

/// Detects that a data directory was copied file by file, for example by `cp`, `tar`, `rsync` or a backup tool.
///
/// The file `stamp` records its own inode number and birth time, which no copy preserves. A copy may be a restored
/// backup or a move to another disk; only the other nodes can tell which. A block-level snapshot is not detected.
package enum CopyDetectionStamp {
    package enum Origin: Sendable {
        case original, copy
        /// An earlier process has found the directory to be an older copy.
        case rolledBack
    }

    private static let fileName = "stamp"
    private static let sizeLimit = 128
    /// Release 0.5.0 ignores the word, and takes the numbers for those of a copy.
    private static let rollbackMark = "1 1 rolled-back"

    /// Compares the stamp with its file's inode number or creation time. A directory without a stamp is an original.
    package static func origin(of disk: FileDisk) throws(DiskFailure) -> Origin {
        guard let text = try disk.text(of: fileName, limit: sizeLimit) else { return .original }
        guard !text.hasPrefix(rollbackMark) else { return .rolledBack }
        let numbers = text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
        guard numbers.count == 2 else { return .original }
        let file = try disk.open(fileName)
        defer { disk.close(file) }
        let (inode, birth) = try inodeAndBirth(of: file)
        // Prefer the file's creation time to its inode number, which file systems reuse or may change at every mount.
        return (birth > 0 && numbers[1] > 0 ? birth == numbers[1] : inode == numbers[0]) ? .original : .copy
    }

    /// Makes every start wait for all peers, until the stamp is renewed. It also works on a full disk.
    package static func markRolledBack(on disk: FileDisk) throws(DiskFailure) {
        let text = rollbackMark + String(repeating: " ", count: sizeLimit - rollbackMark.count - 1) + "\n"
        guard try !disk.overwrite(fileName, at: 0, with: Bytes(text)) else { return }
        try disk.replace(fileName, with: text, isDurable: true)
    }

    /// Marks the data directory as an original, by writing the file `stamp` with its own inode number and creation
    /// time. The file is new each time, so even a backup restored over the existing files is detected as a copy.
    package static func renew(on disk: FileDisk) throws(DiskFailure) {
        try disk.replace(fileName, isDurable: true) { file throws(DiskFailure) in
            let (inode, birth) = try inodeAndBirth(of: file)
            return [Bytes("\(inode) \(birth)\n")]
        }
    }

    private static func inodeAndBirth(of file: FileDisk.File) throws(DiskFailure) -> (inode: UInt64, birth: UInt64) {
        var inode: UInt64 = 0
        var birth: UInt64 = 0
        try FileDisk.check(warren_file_origin(file.descriptor, &inode, &birth), "statx", file.name)
        return (inode, birth)
    }
}
