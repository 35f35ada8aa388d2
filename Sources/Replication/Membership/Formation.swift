package import Primitives

/// What a node tells its peers about its data directory, inside the link's handshake.
package struct StoreReport: Hashable, Sendable {
    /// The members that founded the cluster, as this store knows them; empty when it never was part of one.
    package var members: [GroupDescriptor.Member]

    /// A report of these members.
    package init(members: [GroupDescriptor.Member]) { self.members = members }

    /// The store never was part of a cluster.
    package var isEmpty: Bool { members.isEmpty }

    /// As a `GroupDescriptor`; no bytes for an empty report.
    package func encoded() -> Bytes {
        guard let first = members.first else { return Bytes() }
        return GroupDescriptor(members: members, preferredLeader: first.node).encoded()
    }

    /// - Throws: `DecodingFailure` when there are bytes and they are no `GroupDescriptor`.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        members = bytes.isEmpty ? [] : try GroupDescriptor(decoding: bytes).members
    }
}

/// Decides what a node with an empty store does.
///
/// A cluster is founded only when every configured node reports an empty store, and only by the lowest of them. What a
/// peer reported may have changed since, and were each to found by what it was told once, two of them could name
/// different stores. The others learn the founders from whoever knows them, and a report counts no longer than the link
/// that it came with.
///
/// Where a peer knows a cluster already, the node is one of its founders and late, or is new to it, or lost its disk:
/// then it takes no part of its own accord and waits to be taken in. So it can never found a second cluster or vote
/// with an empty log.
package struct Formation: Sendable {
    /// What to do next.
    package enum Decision: Hashable, Sendable {
        /// Not every configured node has been heard, or the lowest of them is to found the cluster.
        case wait
        /// Create the topology group with these members, of which this store is one.
        case found([GroupDescriptor.Member])
        /// The cluster of these founders does not know this store: create the topology group as theirs, and wait for
        /// its leader.
        case join([GroupDescriptor.Member])
    }

    private let node: NodeID
    private let store: StoreID
    private let configured: [NodeID]
    private var reports: [NodeID: (store: StoreID, report: StoreReport)] = [:]

    /// - Parameter configured: all nodes of the configuration, this one included.
    package init(node: NodeID, store: StoreID, configured: [NodeID]) {
        self.node = node
        self.store = store
        self.configured = configured.sorted()
    }

    /// The nodes that have not reported yet, in order.
    package var missing: [NodeID] { configured.filter { $0 != node && reports[$0] == nil } }

    /// The nodes whose stores were empty when they reported, in order: they wait to be told of a cluster, as this one.
    package var waiting: [NodeID] { configured.filter { reports[$0]?.report.isEmpty ?? false } }

    /// Whom the node waits for and why, for the operator.
    package var waitingFor: String {
        let absent = missing.map { "\($0.rawValue)" }.joined(separator: ", ")
        guard let first = configured.first, first != node else {
            return "this node bootstraps the cluster once all configured nodes are connected; not connected: \(absent)"
        }
        return "node \(first.rawValue), which has the lowest number, bootstraps the cluster once all configured "
            + "nodes are connected; not connected to this node: \(absent.isEmpty ? "none" : absent)"
    }

    /// The link to a peer is gone: what it reported may not be so any more.
    package mutating func forget(_ peer: NodeID) { reports[peer] = nil }

    /// A peer said what its store knows; its newest report counts.
    package mutating func reported(by peer: NodeID, store: StoreID, report: StoreReport) -> Decision {
        reports[peer] = (store, report)
        return decision
    }

    /// What follows from the reports so far.
    package var decision: Decision {
        // Members that have joined since the configuration was written know the cluster as well as any.
        for peer in reports.keys.sorted() {
            guard let (_, report) = reports[peer], !report.isEmpty else { continue }
            let isFounder = report.members.contains { $0.node == node && $0.store == store }
            return isFounder ? .found(report.members) : .join(report.members)
        }
        guard missing.isEmpty, node == configured.first else { return .wait }
        var members = [GroupDescriptor.Member(node: node, store: store)]
        for peer in configured where peer != node {
            guard let (peerStore, _) = reports[peer] else { return .wait }
            members.append(GroupDescriptor.Member(node: peer, store: peerStore))
        }
        return .found(members.sorted { $0.node < $1.node })
    }
}
