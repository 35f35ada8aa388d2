import Primitives

/// Decides whether a gateway's copy of a store's filters is certain to have every subscription that a client has been
/// told of. While it is not, the gateway sends every message to the store.
///
/// A subscriber's gateway announces the version of the filters to all reachable gateways before it sends SUBACK. It
/// gives an unreachable gateway time to notice that it is cut off, or that it has not been running.
struct FilterFreshness {
    struct Version: Comparable {
        let store: GroupID
        let number: UInt64

        static func < (a: Version, b: Version) -> Bool { (a.store, a.number) < (b.store, b.number) }
    }

    /// A gateway that has had no tick for this long may have been taken for unreachable.
    static let pauseLimit: UInt64 = 500
    /// How long after losing a gateway another may assume that it has noticed.
    static let noticeTime = Interval.seconds(1)

    /// The version that this gateway has; 0 while its filters are being replaced.
    var known: UInt64 = 0
    /// The newest version that some client has been told of.
    private(set) var required: Version?
    private var announced: Version?
    private var deleted: GroupID?
    /// Counts the invalidations of the filters, and those after which the leader has answered a read.
    private(set) var invalidations: UInt64 = 0
    var revalidated: UInt64 = 0

    /// - Parameter store: nil if this node's metadata has no store.
    func isCurrent(for store: GroupID?) -> Bool {
        guard let store else { return required == nil }
        return invalidations == revalidated && required.map { $0 <= Version(store: store, number: known) } ?? true
    }

    mutating func require(_ version: Version) {
        guard deleted.map({ version.store > $0 }) ?? true else { return }
        required = max(required ?? version, version)
    }

    /// Returns whether the other gateways have yet to be told by this one.
    mutating func announce(_ version: Version) -> Bool {
        require(version)
        defer { announced = max(announced ?? version, version) }
        return announced.map { $0 < version } ?? true
    }

    mutating func invalidate() { invalidations += 1 }

    mutating func storeWasDeleted(_ store: GroupID) {
        known = 0
        deleted = store
        if required.map({ $0.store <= store }) == true { required = nil }
    }
}
