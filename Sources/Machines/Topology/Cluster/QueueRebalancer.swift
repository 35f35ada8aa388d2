package import Primitives

/// Rebalances replicated queues over nodes with few moves. It first spreads each queue over the zones. Then it evens
/// the replica counts, as far as that spread and the group sizes allow, and the leaders, as far as memberships allow.
package struct QueueRebalancer: Sendable {
    package struct Move: Hashable, Sendable {
        package let queue: UInt64
        package let members: [NodeID]
        /// One of `members`.
        package let preferredLeader: NodeID
        /// The membership revision on which the move is based.
        package let basis: TopologyPrecondition

        package init(of queue: QueueRecord, to members: [NodeID], preferredLeader: NodeID) {
            self.queue = queue.id
            self.members = members
            self.preferredLeader = preferredLeader
            basis = .queueMembers(queue.id, revision: queue.membershipRevision)
        }

        package var command: TopologyCommand { .setQueueMembers(queue, members, preferredLeader: preferredLeader) }
    }

    /// Bounds the passes over all queues. Each moves one replica or leader per queue, so a few are normally enough.
    private static let passLimit = 64

    private let queues: [QueueRecord]
    private let nodes: [NodeID]
    private let eligible: EligibleNodes
    private let liveNodes: [NodeID]
    /// The nodes to which replicas are spread. Other live nodes only receive replacements for missing replicas.
    private let preferredNodes: [NodeID]
    private let targetSizes: [Int]
    private var members: [[NodeID]]
    private var leaders: [NodeID]
    private var placer: ReplicaPlacer
    private var leaderCounts: [NodeID: Int] = [:]

    /// - Parameters:
    ///   - queues: the queues to rebalance; transient queues are ignored.
    ///   - nodes: replicas on other nodes move to these, or are dropped if too few are up.
    ///   - zones: see `Topology.zonesByNode`.
    ///   - replicas: the minimum number of replicas of a queue; by default its current number.
    package init(
        _ queues: [QueueRecord], over nodes: EligibleNodes, zones: [NodeID: String] = [:],
        replicas: (QueueRecord) -> Int = { $0.members.count }
    ) {
        self.queues = queues.filter { !$0.isTransient }
        self.nodes = (nodes.live + nodes.down).sorted()
        eligible = nodes
        liveNodes = nodes.live.sorted()
        preferredNodes = nodes.preferred.sorted()
        targetSizes = self.queues.map { max($0.members.count, min(replicas($0), TopologyLimit.replicas)) }
        placer = ReplicaPlacer(zones: zones)
        placer.avoided = nodes.alarmed + nodes.departing
        members = self.queues.map(\.members)
        leaders = self.queues.map(\.preferredLeader)
    }

    /// Computes the moves; empty if no node is up.
    package mutating func moves() -> [Move] {
        guard !liveNodes.isEmpty else { return [] }
        for node in nodes { leaderCounts[node] = 0 }
        for group in members { for node in group { placer.count(1, on: node) } }
        for index in queues.indices { replaceRemovedMembers(index) }
        for index in queues.indices {
            while placer.improve(&members[index], among: preferredNodes, balancesLoad: false) {}
        }
        for _ in 0..<QueueRebalancer.passLimit { guard balanceReplicas() else { break } }
        for index in queues.indices { chooseLeader(index) }
        for _ in 0..<QueueRebalancer.passLimit { guard balanceLeaders() else { break } }
        return queues.indices.compactMap { index in
            let queue = queues[index]
            invariant(members[index].contains(leaders[index]), "a queue's preferred leader is one of its members")
            guard queue.members != members[index] || queue.preferredLeader != leaders[index] else { return nil }
            return Move(of: queue, to: members[index], preferredLeader: leaders[index])
        }
    }

    /// Assigns the replicas that queues lack to nodes that are down, which copy them when they return. A queue with a
    /// leaving replica gets none, because that replica would have to wait for the copy.
    package mutating func reservations() -> [Move] {
        let downNodes = eligible.down.filter { !eligible.departing.contains($0) }.sorted()
        for group in members { for node in group { placer.count(1, on: node) } }
        return queues.indices.compactMap { index in
            guard queues[index].membership?.leaving.isEmpty ?? true else { return nil }
            while members[index].count < targetSizes[index],
                let next = placer.addReplica(to: members[index], among: downNodes)
            {
                members[index] = (members[index] + [next]).sorted()
            }
            guard members[index] != queues[index].members else { return nil }
            return Move(of: queues[index], to: members[index], preferredLeader: leaders[index])
        }
    }

    /// The number of queues that stay under-replicated because there are too few nodes. Valid after `moves`.
    package var underReplicatedCount: Int { queues.indices.count { members[$0].count < targetSizes[$0] } }

    /// Removes the members that are not in `nodes`, then adds members up to the queue's target size.
    private mutating func replaceRemovedMembers(_ index: Int) {
        if !members[index].allSatisfy(nodes.contains) {
            // Drop joining replicas on nodes that are down, or the leaving replica would wait for their copy.
            let stalledNodes = queues[index].replicas.filter { $0.isJoining && !liveNodes.contains($0.node) }.map(
                \.node)
            members[index].removeAll { [nodes] in !nodes.contains($0) || stalledNodes.contains($0) }
        }
        while members[index].count < targetSizes[index] {
            guard let next = placer.addReplica(to: members[index], among: liveNodes) else { break }
            members[index].append(next)
        }
        members[index].sort()
    }

    /// One pass over all queues, moving at most one replica of each to a node that has fewer.
    private mutating func balanceReplicas() -> Bool {
        var isChanged = false
        for index in queues.indices where placer.improve(&members[index], among: preferredNodes, balancesLoad: true) {
            isChanged = true
        }
        return isChanged
    }

    private mutating func chooseLeader(_ index: Int) {
        if !members[index].contains(leaders[index]), let next = leastLoadedMember(index) ?? members[index].first {
            leaders[index] = next
        }
        leaderCounts[leaders[index]]? += 1
    }

    private func leastLoadedMember(_ index: Int) -> NodeID? {
        members[index].filter { liveNodes.contains($0) }.min { (leaderCounts[$0] ?? 0) < (leaderCounts[$1] ?? 0) }
    }

    private mutating func balanceLeaders() -> Bool {
        var isChanged = false
        for index in queues.indices {
            let leader = leaders[index]
            guard let next = leastLoadedMember(index) else { continue }
            guard (leaderCounts[leader] ?? 0) - (leaderCounts[next] ?? 0) > 1 else { continue }
            leaders[index] = next
            leaderCounts[leader]? -= 1
            leaderCounts[next]? += 1
            isChanged = true
        }
        return isChanged
    }
}
