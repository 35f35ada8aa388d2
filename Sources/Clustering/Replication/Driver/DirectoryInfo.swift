package import LogStore
import PeerLink
package import Primitives

/// What a start finds out about its data directory, apart from the log.
package struct DirectoryInfo: Sendable {
    let peerLogPositions: [DirectoryID: ProcessLogPosition]
    let counts: StoredCounts?
    let origin: CopyDetectionStamp.Origin
    /// What the machine's memory says about the log.
    let memory: RememberedLog.Standing
    /// Whether an operator has run `warren recover` since the last start.
    let isTrusted: Bool

    package init(on disk: some Disk, origin: CopyDetectionStamp.Origin, memory: RememberedLog, isTrusted: Bool) {
        peerLogPositions = PeerLogPositions.read(from: disk)
        counts = StoredCounts(on: disk, of: memory.directoryID)
        (self.origin, self.memory, self.isTrusted) = (origin, memory.standing, isTrusted)
    }
}
