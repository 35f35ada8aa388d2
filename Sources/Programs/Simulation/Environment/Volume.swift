import LogStore
import PeerLink
import Primitives
import Replication

/// A node's removable disk, with the simulator's knowledge of its contents.
struct Volume {
    var disk = VirtualDisk()
    var atlas = FaultAtlas()  // Where the log's frames are on the disk, and which of them are damaged.
    /// The ID of the data directory; nil before the first start.
    var directoryID: DirectoryID?
    var incarnation = Incarnation(0)
    var wasDamaged = false
    var hasLostRecords = false
    var damagedIdentities: Set<VirtualDisk.File> = []
    /// The lowest incarnation for the next start, which a server keeps in `NextStart`.
    var minimumIncarnation = Incarnation(1)
    /// What a server would read from its `CopyDetectionStamp`.
    var origin = CopyDetectionStamp.Origin.original
    /// Whether `warren recover` has run since the last start.
    var isTrusted = false

    /// Returns a block-level snapshot, which holds what a power failure would leave now.
    func snapshot(_ random: inout SeededRandom) -> Volume {
        var copy = self
        copy.disk = disk.copy()
        _ = copy.disk.crash(&random)
        copy.minimumIncarnation = Incarnation(1)
        return copy
    }
}

extension Volume {
    var counts: StoredCounts? { directoryID.flatMap { StoredCounts(on: disk.durableCopy(), of: $0) } }
}
