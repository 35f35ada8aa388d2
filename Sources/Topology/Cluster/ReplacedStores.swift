import HashTreeCollections
package import Primitives

// Data directories in whose place others have come. One that is needed is welcome back.
//
// A node that starts on an empty directory lost its own, or has it not mounted yet: nobody can tell. Its queues go on
// without the old directory one by one, and until the last of them has, the old one may be what completes a majority.

/// How far a node's log had come, as the others heard.
package struct StoreReach: Hashable, Sendable {
    /// Whose log it is.
    package var node: NodeID
    /// The data directory that the log is in.
    package var store: StoreID
    /// The process that said it.
    package var incarnation: Incarnation
    /// The last frame that was durable then. It never falls as long as the directory is the same.
    package var frame: UInt64

    /// Says how far a log had come.
    package init(node: NodeID, store: StoreID, incarnation: Incarnation, frame: UInt64) {
        self.node = node
        self.store = store
        self.incarnation = incarnation
        self.frame = frame
    }
}

extension Topology {
    /// Whether another data directory has taken this one's place.
    package func isReplaced(_ store: StoreID, of node: NodeID) -> Bool {
        let stores = stores(of: node)
        return stores.last?.store != store && stores.contains { $0.store == store }
    }

    /// Whether another data directory has taken this one's place, and no queue counts on it any more.
    package func isRetired(_ store: StoreID, of node: NodeID) -> Bool {
        isReplaced(store, of: node) && box.state.replaced[store] == nil
    }

    /// The data directories in whose places others have come and that are welcome back, sorted, each with the queues
    /// whose groups may still count on it.
    package var returningStores: [(store: StoreID, queues: Set<UInt64>)] {
        box.state.replaced.sorted { $0.key < $1.key }.map { (store: $0.key, queues: $0.value) }
    }

    /// Whether a node's replica of a queue is in a data directory that was replaced, and has not been refilled yet.
    package func isReplicaLost(ofQueue id: UInt64, on node: NodeID) -> Bool {
        stores(of: node).contains { box.state.replaced[$0.store]?.contains(id) ?? false }
    }

    /// Whether some queue may still count on a data directory in whose place another has come, and will say when it
    /// does not. A queue without a majority elsewhere keeps the directory welcome, and nobody waiting.
    package func isCountedOn(_ store: StoreID) -> Bool {
        box.state.replaced[store]?.contains { id in
            guard let copies = box.state.queue(id: id)?.copies else { return false }
            return copies.count { !isReplicaLost(ofQueue: id, on: $0.node) } > copies.count / 2
        } ?? false
    }

    /// The node that a data directory is or was known with.
    package func owner(of store: StoreID) -> NodeID? { box.state.owner(of: store) }

    /// How far the log of a node had come when the metadata were told last.
    package func reach(of node: NodeID) -> StoreReach? { box.state.reaches[node] }
}

extension TopologyState {
    func owner(of store: StoreID) -> NodeID? {
        stores.filter { $0.value.contains { $0.store == store } }.keys.min()
    }

    /// The queues that may count on the data directory that a node has now.
    func queuesThatCount(on node: NodeID) -> Set<UInt64> {
        var found: Set<UInt64> = []
        for id in places.keys {
            if let queue = queue(id: id), !queue.isTransient, queue.copy(on: node) != nil { found.insert(id) }
        }
        return found
    }

    /// The place of `old` was taken by `new`.
    mutating func noteReplacement(of old: StoreID, by new: StoreID, at node: NodeID) {
        guard featureLevel >= ClusterFeature.returningStores.level else { return }
        replaced[new] = nil
        if new.isAwaited {
            // An operator said that whatever the node had is lost for good.
            for tenure in stores[node] ?? [] { replaced[tenure.store] = nil }
        } else if !old.isAwaited {
            let queues = queuesThatCount(on: node)
            if !queues.isEmpty { replaced[old] = queues }
        }
    }

    mutating func storeLeft(
        _ store: StoreID, _ queues: [UInt64], _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard let known = replaced[store] else { return .done }
        let left = known.subtracting(queues)
        replaced[store] = left.isEmpty ? nil : left
        if left.isEmpty, let node = owner(of: store) { changes.append(.storeRetired(node, store)) }
        return .done
    }

    /// A queue is gone, and counts on nobody.
    mutating func forgetReplacements(of queue: UInt64) {
        for store in replaced.keys {
            replaced[store]?.remove(queue)
            if replaced[store]?.isEmpty ?? false { replaced[store] = nil }
        }
    }

    mutating func noteReaches(_ new: [StoreReach]) -> TopologyOutcome {
        for reach in new where stores[reach.node]?.last?.store == reach.store {
            if let known = reaches[reach.node], known.store == reach.store, known.incarnation > reach.incarnation {
                continue
            }
            reaches[reach.node] = reach
        }
        return .done
    }
}

extension StoreReach {
    func encode(into writer: inout ByteWriter) {
        writer.write(node.rawValue)
        writer.write(store: store)
        writer.write(incarnation.rawValue)
        writer.write(frame)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            node: NodeID(try reader.read()), store: try reader.readStore(), incarnation: Incarnation(try reader.read()),
            frame: try reader.read())
    }
}
