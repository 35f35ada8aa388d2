package import Primitives

/// The queues and streams of one version of the metadata, in the orders in which they are listed.
package struct QueueIndex: Sendable {
    package struct Item: Sendable {
        package let group: GroupID
        package let name: String
        package let members: [NodeID]
        /// Nil unless the members are changing.
        fileprivate let change: QueueMembership?
        /// The position in `vhosts`.
        fileprivate let host: Int32
        package let isTransient: Bool
    }

    package enum Order: Sendable {
        case id, nameThenID, nameThenVirtualHost, virtualHostThenName
    }

    private let vhosts: [String]
    /// Sorted by ID. The other orders are positions in this array.
    private let all: [Item]
    private let byName: [Int32]

    package init(_ topology: Topology) {
        let vhosts = topology.virtualHosts.map(\.name).sorted()
        let hosts = Dictionary(vhosts.enumerated().map { (Bytes($1), Int32($0)) }) { first, _ in first }
        let all = topology.groupIDs.compactMap { group -> Item? in
            guard let queue = topology.queue(group: group), !queue.isMQTTStore, let host = hosts[Bytes(queue.vhost)]
            else { return nil }
            return Item(
                group: group, name: queue.name, members: queue.members,
                change: queue.membership?.isSettled == false ? queue.membership : nil, host: host,
                isTransient: queue.isTransient)
        }
        self.vhosts = vhosts
        self.all = all
        byName = all.indices.sorted { all[$0].name < all[$1].name }.map { Int32($0) }
    }

    /// - Parameter isIncluded: called once for each virtual host.
    package func items(by order: Order = .id, inVirtualHosts isIncluded: (String) -> Bool) -> [Item] {
        let isHostIncluded = vhosts.map(isIncluded)
        var items = order == .id ? all : byName.map { all[Int($0)] }
        if isHostIncluded.contains(false) { items.removeAll { !isHostIncluded[Int($0.host)] } }
        // Sorting is stable, and fast for items that are nearly in order.
        switch order {
        case .id, .nameThenID: break
        case .nameThenVirtualHost: items.sort { ($0.name, $0.host) < ($1.name, $1.host) }
        case .virtualHostThenName: items.sort { $0.host < $1.host }
        }
        return items
    }
}

extension [QueueIndex.Item] {
    /// Sorts stably by ascending rank. Only the items whose rank is given and not 0 are compared.
    package func sorted(byRanks ranks: [GroupID: Double]) -> Self {
        var rankedItems: [(rank: Double, item: Element)] = []
        var items: Self = []
        for item in self {
            if let rank = ranks[item.group], rank != 0 { rankedItems.append((rank, item)) } else { items.append(item) }
        }
        rankedItems.sort { $0.rank < $1.rank }
        let negativeCount = rankedItems.count { $0.rank < 0 }
        items.insert(contentsOf: rankedItems[..<negativeCount].map(\.item), at: 0)
        items += rankedItems[negativeCount...].map(\.item)
        return items
    }

    package func haveMember(_ node: NodeID) -> Bool { allSatisfy { $0.members.contains(node) } }

    /// The number of replicated queues that have each list of replicas. Their `since` is ignored.
    package var placementCounts: [[QueueReplica]: Int] {
        reduce(into: [:]) { counts, queue in
            guard !queue.isTransient else { return }
            var replicas = queue.change?.replicas ?? queue.members.map { QueueReplica(node: $0, since: 0) }
            for position in replicas.indices { replicas[position].since = 0 }
            counts[replicas, default: 0] += 1
        }
    }
}
