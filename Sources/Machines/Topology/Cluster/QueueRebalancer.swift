package import Primitives

/// Rebalances replicated queues over nodes with as few moves as needed. Afterwards replica counts differ by at most
/// one, as far as group sizes allow, and leaders are spread evenly, as far as memberships allow.
package struct QueueRebalancer: Sendable {
    package struct Move: Hashable, Sendable {
        package let queue: UInt64
        /// Sorted.
        package let members: [NodeID]
        /// One of `members`.
        package let preferredLeader: NodeID
        /// The membership revision on which the move is based.
        package let basis: TopologyBasis

        package init(of queue: QueueRecord, to members: [NodeID], preferredLeader: NodeID) {
            self.queue = queue.id
            self.members = members
            self.preferredLeader = preferredLeader
            basis = .queueMembers(queue.id, revision: queue.membershipRevision)
        }

        package var command: TopologyCommand { .setQueueMembers(queue, members, preferredLeader: preferredLeader) }
    }

    private let queues: [QueueRecord]
    private let nodes: [NodeID]
    /// The nodes that are up and can therefore receive replicas.
    private let liveNodes: [NodeID]
    private let sizes: [Int]
    private var members: [[NodeID]]
    private var leaders: [NodeID]
    private var replicas: [NodeID: Int] = [:]
    private var leads: [NodeID: Int] = [:]

    /// - Parameters:
    ///   - queues: the queues to rebalance; transient queues are ignored.
    ///   - nodes: the eligible nodes. Replicas elsewhere move to them, or are dropped if there are too few nodes.
    ///   - down: the eligible nodes that are unreachable; they receive no new replicas.
    ///   - replicas: the minimum number of replicas of a queue; by default its current number.
    package init(
        _ queues: [QueueRecord], over nodes: [NodeID], down: Set<NodeID> = [],
        replicas: (QueueRecord) -> Int = { $0.members.count }
    ) {
        self.queues = queues.filter { !$0.isTransient }
        self.nodes = nodes.sorted()
        liveNodes = self.nodes.filter { !down.contains($0) }
        sizes = self.queues.map { max($0.members.count, replicas($0)) }
        members = self.queues.map(\.members)
        leaders = self.queues.map(\.preferredLeader)
    }

    /// Computes the moves; empty if no node is up.
    package mutating func moves() -> [Move] {
        guard !liveNodes.isEmpty else { return [] }
        for node in nodes {
            replicas[node] = 0
            leads[node] = 0
        }
        for group in members { for node in group { replicas[node]? += 1 } }
        for index in queues.indices { replaceRemovedMembers(index) }
        while balanceReplicas() {}
        for index in queues.indices { chooseLeader(index) }
        while balanceLeaders() {}
        return queues.indices.compactMap { index in
            let queue = queues[index]
            guard queue.members != members[index] || queue.preferredLeader != leaders[index] else { return nil }
            return Move(of: queue, to: members[index], preferredLeader: leaders[index])
        }
    }

    /// The number of queues that stay under-replicated because there are too few nodes. Valid after `moves`.
    package var underReplicatedCount: Int { queues.indices.count { members[$0].count < sizes[$0] } }

    private func fewest(_ counts: [NodeID: Int], _ candidates: [NodeID]) -> NodeID? {
        candidates.min { (counts[$0] ?? 0, $0) < (counts[$1] ?? 0, $1) }
    }

    /// Removes the members that are not in `nodes`, then adds members up to the queue's target size.
    private mutating func replaceRemovedMembers(_ index: Int) {
        members[index].removeAll { replicas[$0] == nil }
        while members[index].count < sizes[index] {
            guard let next = fewest(replicas, liveNodes.filter { !members[index].contains($0) }) else { break }
            members[index].append(next)
            replicas[next]? += 1
        }
        members[index].sort()
    }

    /// One pass over all queues, moving a replica from the most loaded member to the least loaded non-member.
    private mutating func balanceReplicas() -> Bool {
        var isChanged = false
        for index in queues.indices {
            let group = members[index]
            guard let to = fewest(replicas, liveNodes.filter { !group.contains($0) }),
                let from = group.max(by: { (replicas[$0] ?? 0, $1) < (replicas[$1] ?? 0, $0) }),
                (replicas[from] ?? 0) - (replicas[to] ?? 0) > 1
            else { continue }
            members[index] = (group.filter { $0 != from } + [to]).sorted()
            replicas[from]? -= 1
            replicas[to]? += 1
            isChanged = true
        }
        return isChanged
    }

    private mutating func chooseLeader(_ index: Int) {
        if !members[index].contains(leaders[index]), let next = successor(index) ?? members[index].first {
            leaders[index] = next
        }
        leads[leaders[index]]? += 1
    }

    /// The member with the fewest leaderships, of those that are up.
    private func successor(_ index: Int) -> NodeID? {
        fewest(leads, liveNodes.filter { members[index].contains($0) })
    }

    private mutating func balanceLeaders() -> Bool {
        var isChanged = false
        for index in queues.indices {
            let leader = leaders[index]
            guard let next = successor(index), (leads[leader] ?? 0) - (leads[next] ?? 0) > 1 else { continue }
            leaders[index] = next
            leads[leader]? -= 1
            leads[next]? += 1
            isChanged = true
        }
        return isChanged
    }
}
