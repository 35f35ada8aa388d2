public import Primitives

/// A dictionary whose keys are topic filters or topic names, and which finds the keys that match.
@usableFromInline
package struct TopicMap<Value> {
    @usableFromInline var tree = TopicTree()
    /// The values, indexed by slot. A slot has a value if and only if it is a member of `tree`.
    @usableFromInline var values: [Value?] = []

    package init() {}

    package var count: Int { tree.count }
    package var nodeCount: Int { tree.nodeCount }
    package var slots: [Int] { tree.slots }

    package func key(at slot: Int) -> Bytes { tree.path(at: slot) }

    /// Returns the slot of a key. No key has the slot 0.
    package func slot(of key: Bytes) -> Int? { key.withUnsafeBytes { tree.slot(of: $0) } }

    /// The value in a slot that a search has returned. It is nil if the key has been removed since.
    @inlinable package subscript(slot slot: Int) -> Value? { values[slot] }

    @inlinable package subscript(key: Bytes) -> Value? {
        key.withUnsafeBytes { tree.slot(of: $0) }.flatMap { values[$0] }
    }

    /// Changes the value of a key in place. The value is nil for a key that is absent or is to be removed.
    @discardableResult
    @inlinable package mutating func update<Result>(_ key: Bytes, _ change: (inout Value?) -> Result) -> Result {
        let slot = key.withUnsafeBytes { tree.insert($0) }
        while values.count <= slot { values.append(nil) }
        return update(slot: slot, change)
    }

    /// Changes the value in a slot that has one.
    @discardableResult
    @inlinable package mutating func update<Result>(slot: Int, _ change: (inout Value?) -> Result) -> Result {
        let result = change(&values[slot])
        if values[slot] == nil { tree.remove(slot) }
        return result
    }

    /// Appends the slots of the keys that match a topic name. The keys must be filters.
    package func filters(matching name: UnsafeRawBufferPointer, into slots: inout [Int]) {
        tree.filters(matching: name, into: &slots)
    }

    /// Returns the slots of the keys that a filter matches. The keys must be topic names.
    package func names(matching filter: Bytes) -> [Int] {
        var search = TopicTree.Search()
        var slots: [Int] = []
        _ = names(matching: filter, &search, limit: .max, into: &slots)
        return slots
    }

    /// Continues an incremental search for names. Returns the number of nodes visited, which is at most `limit`.
    package func names(matching filter: Bytes, _ search: inout TopicTree.Search, limit: Int, into slots: inout [Int])
        -> Int
    {
        filter.withUnsafeBytes { tree.names(matching: $0, &search, limit: limit, into: &slots) }
    }
}

extension TopicMap: Sendable where Value: Sendable {}
