package import Primitives

/// An error in opening or writing a data directory. The log retries a write only if the disk was full. After any other
/// write error or a failed sync, the state of the disk is unknown.
package enum LogStoreFailure: Error, Hashable, Sendable {
    case disk(DiskFailure)
    case identityMissing
    /// Both redundant copies in the data directory's identity file are damaged.
    case identityDamaged
    /// The segment file belongs to another data directory.
    case foreignSegment(String)
    case unsupportedVersion(file: String, version: Int)
    /// The disk cannot hold both the node's outdated data and a fresh copy from its peers. Sizes are in bytes.
    case noSpaceToSetAside(needed: Int, free: Int)
    /// The node was interrupted while moving its outdated data into the named subdirectory, so its log is incomplete.
    case partlyAside(String)
    /// A segment that was missing or unreadable at an earlier start has reappeared, but the log has moved on.
    case lostSegmentReturned

    /// Whether the same call may succeed once there is space.
    package var isOutOfSpace: Bool {
        guard case .disk(let failure) = self else { return false }
        return failure.isOutOfSpace
    }
}

extension LogStoreFailure: CustomStringConvertible {
    package var description: String {
        switch self {
        case .disk(let failure): "\(failure)"
        case .identityMissing: "the directory has log segments, but its identity file 'store' is missing"
        case .identityDamaged: "the identity file 'store' is damaged"
        case .foreignSegment(let name): "'\(name)' belongs to another data directory"
        case .unsupportedVersion(let file, let version):
            "'\(file)' was written by another version of warren, in a format (\(version)) that this version cannot read"
        case .noSpaceToSetAside(let needed, let free):
            "it was rolled back to an older copy and must be set aside while the node copies all data from the "
                + "other nodes. That needs \(needed >> 20) MiB, but only \(free >> 20) MiB are free: free some "
                + "space, or move the whole directory to another disk and start the node with an empty one"
        case .partlyAside(let name):
            "the node has started to move its data to '\(name)': move the files in that directory back, then remove it"
        case .lostSegmentReturned:
            "a lost log segment has returned, but the log has continued without it: move that file out of the "
                + "directory, or replace the disk"
        }
    }
}

@inline(__always) func withDiskFailure<T>(_ body: () throws(DiskFailure) -> T) throws(LogStoreFailure) -> T {
    do { return try body() } catch { throw .disk(error) }
}
