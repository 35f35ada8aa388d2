package import Primitives

/// Spreads replicated queues over nodes, with as few moves as that takes: afterwards no node has two copies more than
/// another, as far as the sizes of the queues allow, and leaderships are even where members allow it.
package struct QueueSpread: Sendable {
    /// Other members for a queue.
    package struct Move: Hashable, Sendable {
        /// The queue's id.
        package let queue: UInt64
        /// Sorted.
        package let members: [NodeID]
        /// One of them.
        package let preferredLeader: NodeID
        /// The members that the queue had.
        package let basis: TopologyBasis

        /// Other members for a queue.
        package init(of queue: QueueRecord, to members: [NodeID], preferredLeader: NodeID) {
            self.queue = queue.id
            self.members = members
            self.preferredLeader = preferredLeader
            basis = .queueMembers(queue.id, revision: queue.membershipRevision)
        }

        /// The change of the metadata that makes it.
        package var command: TopologyCommand { .setQueueMembers(queue, members, preferredLeader: preferredLeader) }
    }

    private let queues: [QueueRecord]
    private let nodes: [NodeID]
    /// Those of them that may get more than they have.
    private let takers: [NodeID]
    private let sizes: [Int]
    private var members: [[NodeID]]
    private var leaders: [NodeID]
    /// Copies of each node.
    private var copies: [NodeID: Int] = [:]
    private var leads: [NodeID: Int] = [:]

    /// - Parameters:
    ///   - queues: transient ones stay where they are.
    ///   - nodes: those that may have queues; members on others are replaced by them, or go where there are too few.
    ///   - down: those of them that are not heard now: they keep what they have, and get nothing.
    ///   - copies: how many a queue is to have at least; as many as it has unless told.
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

    /// What has to be changed; empty when no node is up.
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

    /// Queues that have fewer copies than they are to have, as there are too few nodes. To be asked after `moves`.
    package var shortQueues: Int { queues.indices.count { members[$0].count < sizes[$0] } }

    private func fewest(_ counts: [NodeID: Int], _ candidates: [NodeID]) -> NodeID? {
        candidates.min { (counts[$0] ?? 0, $0) < (counts[$1] ?? 0, $1) }
    }

    /// Replaces the members that are on none of the nodes, and adds those that are missing.
    private mutating func leaveOthers(_ place: Int) {
        members[place].removeAll { copies[$0] == nil }
        while members[place].count < sizes[place] {
            guard let next = fewest(copies, takers.filter { !members[place].contains($0) }) else { break }
            members[place].append(next)
            copies[next]? += 1
        }
        members[place].sort()
    }

    /// One look at every queue: a copy moves from the member that has most to the node that has fewest.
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
