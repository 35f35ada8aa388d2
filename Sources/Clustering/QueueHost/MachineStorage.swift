import Primitives
import QuorumQueue

/// Holds a queue's state machine in full (awake) or compacted to a `DormantQueue` (dormant). It starts dormant.
///
/// The full form is behind a pointer, because a class would add reference counting to every access.
struct MachineStorage: ~Copyable {
    /// The full machine, or nil while it is dormant. The pointer is valid until `makeDormant`.
    private(set) var awake: UnsafeMutablePointer<QueueMachine>?
    /// Nil while the machine is awake or in its initial state.
    private var dormant: DormantQueue?
    /// The full form of a dormant machine that is being read.
    private var cache: UnsafeMutablePointer<QueueMachine>?

    var isDormant: Bool { awake == nil }
    var deadLetterGapCount: Int { awake?.pointee.deadLetterGapCount ?? dormant?.deadLetterGapCount ?? 0 }

    deinit {
        awake?.deinitialize(count: 1).deallocate()
        cache?.deinitialize(count: 1).deallocate()
    }

    /// Returns the full form of a dormant machine for reading. It is valid until `dropCache` or `makeDormant`.
    mutating func cached() -> UnsafeMutablePointer<QueueMachine> {
        precondition(awake == nil, "the machine is awake")
        if let cache { return cache }
        let allocated = UnsafeMutablePointer<QueueMachine>.allocate(capacity: 1)
        allocated.initialize(to: dormant?.expanded() ?? QueueMachine())
        cache = allocated
        return allocated
    }

    /// Expands a dormant machine and discards its compact form, so that the machine can be mutated.
    @inline(never)
    mutating func wake() -> UnsafeMutablePointer<QueueMachine> {
        let address = cached()
        awake = address
        cache = nil
        dormant = nil
        return address
    }

    /// Compacts the machine, unless it has state that a `DormantQueue` cannot hold.
    mutating func makeDormant() {
        invariant(awake == nil || cache == nil && dormant == nil, "an awake machine has no other form")
        if let address = awake, let compact = DormantQueue(address.pointee) {
            dormant = compact
            cache = address
            awake = nil
        }
        dropCache()
    }

    mutating func dropCache() {
        cache?.deinitialize(count: 1).deallocate()
        cache = nil
    }
}
