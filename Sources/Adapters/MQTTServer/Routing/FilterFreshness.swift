import Primitives

/// Decides whether a gateway's copy of an MQTT store's filters is certain to include every subscription that got a
/// SUBACK. While it is not, the gateway sends every message to the store.
///
/// A subscriber's gateway announces the version of the filters to all reachable gateways before it sends SUBACK. It
/// also waits long enough for an unreachable gateway to notice that it was cut off or paused.
struct FilterFreshness {
    struct Version: Comparable {
        let store: GroupID
        let number: UInt64

        static func < (a: Version, b: Version) -> Bool { (a.store, a.number) < (b.store, b.number) }
    }

    /// A gateway that has had no tick for this many milliseconds may have been considered unreachable.
    static let pauseLimit: UInt64 = 500
    /// The time after which a lost gateway is assumed to have noticed the loss.
    static let lossDetectionTime = Interval.seconds(1)

    /// The version that this gateway has; 0 while its filters are being replaced.
    var known: UInt64 = 0
    /// The newest version for which any client has received a SUBACK.
    private(set) var required: Version?
    private var announcedVersion: Version?
    private var deletedStore: GroupID?
    /// How often the filters were invalidated. `revalidated` is the count at the last read that the leader answered.
    private(set) var invalidations: UInt64 = 0
    var revalidated: UInt64 = 0

    /// - Parameter store: nil if this node's metadata has no store.
    func isCurrent(for store: GroupID?) -> Bool {
        guard let store else { return required == nil }
        return invalidations == revalidated && required.map { $0 <= Version(store: store, number: known) } ?? true
    }

    mutating func require(_ version: Version) {
        guard deletedStore.map({ version.store > $0 }) ?? true else { return }
        required = max(required ?? version, version)
    }

    /// Returns whether this gateway still has to announce the version to the other gateways.
    mutating func announce(_ version: Version) -> Bool {
        require(version)
        defer { announcedVersion = max(announcedVersion ?? version, version) }
        return announcedVersion.map { $0 < version } ?? true
    }

    mutating func invalidate() { invalidations += 1 }

    mutating func storeWasDeleted(_ store: GroupID) {
        known = 0
        deletedStore = store
        if required.map({ $0.store <= store }) == true { required = nil }
    }
}
