import Primitives

/// The consumers in their turn: a ring for each priority, the highest first.
///
/// A consumer that lost its credit or was suspended may still stand here; it is passed over when its turn comes.
struct ServiceQueue: Sendable {
    struct Level: Sendable {
        var priority: Int32
        /// Slots of consumers; each stands here once at most.
        var slots = Ring<UInt32>()
    }

    /// Descending by priority. An empty one stays while its consumers may come back to it.
    private(set) var levels: [Level] = []
    /// No consumer's pause ends before this time. It is derived, and not part of the state.
    var nextResume = MessageState.never

    /// - Parameter time: 0 for no pause.
    mutating func notePause(until time: UInt64) {
        if time != 0 { nextResume = min(nextResume, time) }
    }

    /// Puts a consumer last among those of its priority.
    mutating func append(_ slot: UInt32, priority: Int32) {
        var at = 0
        while at < levels.count && levels[at].priority > priority { at += 1 }
        if at == levels.count || levels[at].priority != priority { levels.insert(Level(priority: priority), at: at) }
        levels[at].slots.append(slot)
    }

    /// Takes the next in turn. `isAlone`: no other of this priority stands here.
    mutating func popFirst() -> (slot: UInt32, isAlone: Bool)? {
        for at in levels.indices {
            if let slot = levels[at].slots.popFirst() { return (slot, levels[at].slots.isEmpty) }
        }
        return nil
    }

    /// Like `popFirst()`, unless the bug `servesByHash` is planted.
    mutating func popFirst(_ planted: BugSwitch<QueueBug>) -> (slot: UInt32, isAlone: Bool)? {
        #if TEST_HOOKS
            if case .servesByHash(let seed) = planted.activeBug { return popLowestHash(seed: seed) }
        #endif
        return popFirst()
    }

    #if TEST_HOOKS
        private mutating func popLowestHash(seed: UInt64) -> (slot: UInt32, isAlone: Bool)? {
            guard let level = levels.indices.first(where: { !levels[$0].slots.isEmpty }) else { return nil }
            let slots = (0..<levels[level].slots.count).map { levels[level].slots[$0] }
            func hash(_ slot: UInt32) -> UInt64 {
                var mix = SeededRandom(seed: seed ^ UInt64(slot))
                return mix.next()
            }
            guard let slot = slots.min(by: { hash($0) < hash($1) }) else { return nil }
            levels[level].slots = Ring()
            for other in slots where other != slot { levels[level].slots.append(other) }
            return (slot, slots.count == 1)
        }
    #endif

    /// Removes the consumers that `isGone` names, and every level that is empty then.
    mutating func remove(where isGone: (UInt32) -> Bool) {
        for at in levels.indices {
            var kept = Ring<UInt32>()
            for place in 0..<levels[at].slots.count {
                let slot = levels[at].slots[place]
                if !isGone(slot) { kept.append(slot) }
            }
            levels[at].slots = kept
        }
        levels.removeAll { $0.slots.isEmpty }
    }
}
