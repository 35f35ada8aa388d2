import Primitives

/// The round-robin rotation of consumers: one ring for each priority, highest first.
///
/// A consumer without credit or on an unreachable node may remain in its ring. It is skipped when it reaches the front.
struct ConsumerRotation: Sendable {
    struct Level: Sendable {
        var priority: Int32
        /// The indices of this priority's consumers, in round-robin order and without duplicates.
        var slots = Ring<UInt32>()
    }

    /// The consumers by descending priority. An empty level is kept for reuse until the next `remove(where:)`.
    private(set) var levels: [Level] = []
    /// A lower bound on the time at which delivery to a paused consumer resumes. Derived, and not in snapshots.
    var nextResume = MessageState.never
    var throttle = Throttle()
    /// The consumer that has messages reserved for speculative delivery (`Lookahead`). Derived, and not in snapshots.
    var reservingSlot: Int?
    /// False if no session is overdue. Derived, and not in snapshots.
    var mayHaveOverdueSession = false

    mutating func recordPause(until time: UInt64) {
        if time != 0 { nextResume = min(nextResume, time) }
    }

    /// Puts a consumer last among those of its priority.
    mutating func append(_ slot: UInt32, priority: Int32) {
        var at = 0
        while at < levels.count && levels[at].priority > priority { at += 1 }
        if at == levels.count || levels[at].priority != priority { levels.insert(Level(priority: priority), at: at) }
        levels[at].slots.append(slot)
    }

    /// Removes and returns the next consumer. `isAlone` is true if the rotation has no other of the same priority.
    mutating func popFirst() -> (slot: UInt32, isAlone: Bool)? {
        for at in levels.indices {
            if let slot = levels[at].slots.popFirst() { return (slot, levels[at].slots.isEmpty) }
        }
        return nil
    }

    /// Removes and returns the next consumer, in hash order if the simulator has injected the bug `dictionaryOrder`.
    mutating func popFirst(_ planted: BugSwitch) -> (slot: UInt32, isAlone: Bool)? {
        #if TEST_HOOKS
            if planted(.dictionaryOrder) { return popLowestHash(seed: UInt64(planted.salt) << 32) }
        #endif
        return popFirst()
    }

    #if TEST_HOOKS
        private mutating func popLowestHash(seed: UInt64) -> (slot: UInt32, isAlone: Bool)? {
            guard let level = levels.indices.first(where: { !levels[$0].slots.isEmpty }) else { return nil }
            let slots = (0..<levels[level].slots.count).map { levels[level].slots[$0] }
            func hash(_ slot: UInt32) -> UInt64 {
                var generator = SeededRandom(seed: seed ^ UInt64(slot))
                return generator.next()
            }
            guard let slot = slots.min(by: { hash($0) < hash($1) }) else { return nil }
            levels[level].slots = Ring()
            for other in slots where other != slot { levels[level].slots.append(other) }
            return (slot, slots.count == 1)
        }
    #endif

    /// Removes the consumers for which `isGone` returns true, and then all empty priority levels.
    mutating func remove(where isGone: (UInt32) -> Bool) {
        for at in levels.indices {
            var remainingSlots = Ring<UInt32>()
            for index in 0..<levels[at].slots.count {
                let slot = levels[at].slots[index]
                if !isGone(slot) { remainingSlots.append(slot) }
            }
            levels[at].slots = remainingSlots
        }
        levels.removeAll { $0.slots.isEmpty }
    }
}
