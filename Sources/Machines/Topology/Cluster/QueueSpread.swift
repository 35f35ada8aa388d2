package import Primitives

/// Rebalances replicated queues over nodes with as few moves as needed. Afterwards replica counts differ by at most
/// one, as far as group sizes allow, and leaders are spread evenly, as far as memberships allow.
package struct QueueSpread: Sendable {
    /// A membership change for one queue.
    package struct Move: Hashable, Sendable {
        /// The queue's id.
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

        /// The metadata command that performs the move.
        package var command: TopologyCommand { .setQueueMembers(queue, members, preferredLeader: preferredLeader) }
    }

    private let queues: [QueueRecord]
    private let nodes: [NodeID]
    /// The nodes that are up and can therefore receive replicas.
    private let takers: [NodeID]
    private let sizes: [Int]
    private var members: [[NodeID]]
    private var leaders: [NodeID]
    /// The number of replicas on each node.
    private var copies: [NodeID: Int] = [:]
    private var leads: [NodeID: Int] = [:]

    /// - Parameters:
    ///   - queues: the queues to rebalance; transient queues are ignored.
    ///   - nodes: the eligible nodes. Replicas elsewhere move to them, or are dropped if there are too few nodes.
    ///   - down: the eligible nodes that are unreachable; they receive no new replicas.
    ///   - copies: the minimum number of replicas of a queue; by default its current number.
    package init(
        _ queues: [QueueRecord], over nodes: [NodeID], down: Set<NodeID> = [],
        copies: (QueueRecord) -> Int = { $0.members.count }
    ) {
        self.queues = queues.filter { !$0.isTransient }
        self.nodes = nodes.sorted()
        takers = self.nodes.filter { !down.contains($0) }
        sizes = self.queues.map { max($0.members.count, copies($0)) }
        members = self.queues.map(\.members)
        leaders = self.queues.map(\.preferredLeader)
    }

    /// Computes the moves; empty if no node is up.
    package mutating func moves() -> [Move] {
        guard !takers.isEmpty else { return [] }
        for node in nodes { (copies[node], leads[node]) = (0, 0) }
        for group in members { for node in group { copies[node]? += 1 } }
        for place in queues.indices { leaveOthers(place) }
        while evenOut() {}
        for place in queues.indices { chooseLeader(place) }
        while evenOutLeaders() {}
        return queues.indices.compactMap { place in
            let queue = queues[place]
            guard queue.members != members[place] || queue.preferredLeader != leaders[place] else { return nil }
            return Move(of: queue, to: members[place], preferredLeader: leaders[place])
        }
    }

    /// The number of queues that stay under-replicated because there are too few nodes. Valid after `moves`.
    package var shortQueues: Int { queues.indices.count { members[$0].count < sizes[$0] } }

    private func fewest(_ counts: [NodeID: Int], _ candidates: [NodeID]) -> NodeID? {
        candidates.min { (counts[$0] ?? 0, $0) < (counts[$1] ?? 0, $1) }
    }

    /// Removes the members that are not in `nodes`, then adds members up to the queue's target size.
    private mutating func leaveOthers(_ place: Int) {
        members[place].removeAll { copies[$0] == nil }
        while members[place].count < sizes[place] {
            guard let next = fewest(copies, takers.filter { !members[place].contains($0) }) else { break }
            members[place].append(next)
            copies[next]? += 1
        }
        members[place].sort()
    }

    /// One pass over all queues, moving a replica from the most loaded member to the least loaded non-member.
    private mutating func evenOut() -> Bool {
        var isChanged = false
        for place in queues.indices {
            let group = members[place]
            guard let to = fewest(copies, takers.filter { !group.contains($0) }),
                let from = group.max(by: { (copies[$0] ?? 0, $1) < (copies[$1] ?? 0, $0) }),
                (copies[from] ?? 0) - (copies[to] ?? 0) > 1
            else { continue }
            members[place] = (group.filter { $0 != from } + [to]).sorted()
            copies[from]? -= 1
            copies[to]? += 1
            isChanged = true
        }
        return isChanged
    }

    private mutating func chooseLeader(_ place: Int) {
        if !members[place].contains(leaders[place]), let next = successor(place) ?? members[place].first {
            leaders[place] = next
        }
        leads[leaders[place]]? += 1
    }

    /// The member with the fewest leaderships, of those that are up.
    private func successor(_ place: Int) -> NodeID? {
        fewest(leads, takers.filter { members[place].contains($0) })
    }

    private mutating func evenOutLeaders() -> Bool {
        var isChanged = false
        for place in queues.indices {
            let leader = leaders[place]
            guard let next = successor(place), (leads[leader] ?? 0) - (leads[next] ?? 0) > 1 else { continue }
            leaders[place] = next
            leads[leader]? -= 1
            leads[next]? += 1
            isChanged = true
        }
        return isChanged
    }
}
