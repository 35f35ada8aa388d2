import Primitives

/// A map keyed by node. It uses linear search, which is faster than hashing for the few nodes of a cluster.
struct NodeMap<Value> {
    /// In insertion order. Removing a value leaves an empty slot.
    private var slots: [(node: NodeID, value: Value?)] = []

    private func place(of node: NodeID) -> Int? {
        for place in slots.indices where slots[place].node == node { return place }
        return nil
    }

    subscript(node: NodeID) -> Value? {
        get { place(of: node).flatMap { slots[$0].value } }
        _modify {
            if let place = place(of: node) {
                yield &slots[place].value
            } else {
                var value: Value?
                defer { if value != nil { slots.append((node, value)) } }
                yield &value
            }
        }
    }
}
