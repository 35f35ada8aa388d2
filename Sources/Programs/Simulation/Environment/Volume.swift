import PeerLink
import Primitives

/// What stands in a node's machine and can be taken out: a disk, and what is known of it.
struct Volume {
    var disk = VirtualDisk()
    var atlas = FaultAtlas()
    /// The data directory on it; nil before the first start.
    var store: StoreID?
    /// The number of the last start on it.
    var incarnation = Incarnation(0)
    /// Bytes of it were damaged at some time.
    var isSuspect = false
    /// The store on it has lost records whose identity nobody knows.
    var hasLostRecords = false
    /// Files `store` of which one copy is damaged.
    var damagedIdentities: Set<VirtualDisk.File> = []
    /// The next start gets this number at least, as a process has left word (`NextStart`).
    var leastIncarnation = Incarnation(1)
    /// How far other nodes' data directories had come, as a process has left word (`KnownStores`).
    var knownStores: [StoreID: ProcessFrame] = [:]

    /// What a snapshot of the volume holds: as much as a power failure would leave now.
    func snapshot(_ random: inout SeededRandom) -> Volume {
        var copy = self
        copy.disk = disk.copy()
        _ = copy.disk.crash(&random)
        copy.leastIncarnation = Incarnation(1)
        return copy
    }
}
