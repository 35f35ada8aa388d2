import NodeTypes
package import Primitives
import Topology

/// On the metadata leader, moves replicas off nodes that have been unreachable for too long.
///
/// The healer only changes the queues' member lists in the metadata, as an operator would. Each queue's leader then
/// adds the new replica, and removes the old one once the new one votes. Every node times the absences, so that a new
/// metadata leader need not start over.
package final class ReplicaHealer {
    /// One round over all queues.
    private struct Pass {
        let lost: [NodeID]
        var unscannedGroups: ArraySlice<GroupID>
        var affectedGroups = Ring<GroupID>()
        var skippedCount = 0
    }

    /// A queue whose members are being changed.
    private struct Move {
        /// The revision that this node's proposal replaces; nil if the change was found in the metadata.
        let replacedRevision: UInt64?
        let began: Instant
    }

    private static let idleInterval = Interval.milliseconds(250)
    private static let busyInterval = Interval.milliseconds(50)
    /// The pause between two passes for the same lost nodes.
    private static let passInterval = Interval.seconds(5)
    /// The maximum number of queues that one tick examines.
    private static let stepLimit = 1_024
    /// A move no longer counts towards the concurrency after this time, because its new node's disk may be full.
    private static let moveTimeout = Interval.seconds(1_800)

    private unowned let shard: ShardContext
    private let clock: EntryClock
    private let proposer: MetadataProposer
    private var absences = AbsenceClock()
    private var pass: Pass?
    private var nextPass = Instant.zero
    private var moves: [GroupID: Move] = [:]
    private var lastEvent: HealingEvent?
    /// The nodes that are short of memory or disk space. A new replica there would block its queue's publishers.
    package var alarmedNodes: [NodeID] = []
    private(set) var nextDeadline: Instant

    init(_ shard: ShardContext, clock: EntryClock, proposer: MetadataProposer) {
        (self.shard, self.clock, self.proposer) = (shard, clock, proposer)
        nextDeadline = shard.configuration.healing.after == nil ? .distantFuture : shard.now
    }

    func runTimers() {
        guard nextDeadline != .distantFuture, nextDeadline <= shard.now else { return }
        guard shard.isMain, let delay = shard.configuration.healing.after else {
            nextDeadline = .distantFuture
            return
        }
        defer { nextDeadline = shard.now + (pass == nil ? Self.idleInterval : Self.busyInterval) }
        // Use the cluster-wide state, because a peer may be cut off from this node only.
        let absentNodes = shard.clusterMembers.filter { shard.states[$0] == .down }
        // A node whose replicas have all been rebuilt no longer counts as evidence of a partition.
        let healedNodes = absences.nodes(awayFor: delay, now: shard.now).filter {
            shard.topology.replicaCount(on: $0) == 0
        }
        let total = shard.planted(.healedDuringPartition) ? .max : shard.clusterMembers.count
        let away = absences.observe(away: absentNodes, of: total, ignoring: healedNodes, now: shard.now)
        guard shard.replicas[.topology]?.isServing ?? false else {
            (pass, moves, lastEvent) = (nil, [:], nil)
            return
        }
        if AbsenceClock.suggestsPartition(away: away.count, of: total) {
            report(.suspended(away: away.count, of: total))
        } else if away.isEmpty {
            lastEvent = nil
        }
        heal(lost: absences.nodes(awayFor: delay, now: shard.now))
    }

    private func heal(lost: [NodeID]) {
        moves = moves.filter { isRunning($0.value, of: $0.key, lost: lost) }
        if pass?.lost != lost { pass = nil }
        if pass == nil, shard.now >= nextPass, lost.contains(where: { shard.topology.replicaCount(on: $0) > 0 }) {
            pass = Pass(lost: lost, unscannedGroups: shard.topology.groupIDs[...])
        }
        guard var current = pass.take() else { return }
        scan(&current)
        // The scan also finds the moves of an earlier leader, which count towards the concurrency.
        if current.unscannedGroups.isEmpty { startMoves(&current) }
        guard current.unscannedGroups.isEmpty, current.affectedGroups.isEmpty, moves.isEmpty else {
            pass = current
            return
        }
        nextPass = shard.now + Self.passInterval
        report(.finished(remaining: current.skippedCount))
    }

    private func isRunning(_ move: Move, of group: GroupID, lost: [NodeID]) -> Bool {
        guard let queue = shard.topology.queue(group: group) else { return false }
        let age = shard.now - move.began
        guard queue.membershipRevision != move.replacedRevision else {
            return age <= shard.configuration.topologyTimeout
        }
        guard let membership = queue.membership, !membership.leaving.isEmpty else { return false }
        let hasLostNewMember = membership.replicas.contains {
            $0.since == membership.revision && lost.contains($0.node)
        }
        let hasMajority =
            membership.replicas.count { !lost.contains($0.node) } >= majority(of: membership.replicas.count)
        return hasMajority && !hasLostNewMember && age < Self.moveTimeout
    }

    private func scan(_ pass: inout Pass) {
        for group in pass.unscannedGroups.prefix(Self.stepLimit) {
            guard let queue = shard.topology.queue(group: group), !queue.isTransient else { continue }
            if queue.members.contains(where: pass.lost.contains) { pass.affectedGroups.append(group) }
            let existingMove = Move(replacedRevision: nil, began: shard.now)
            if moves[group] == nil, queue.membership?.leaving.contains(where: { !shard.reaches($0) }) ?? false,
                isRunning(existingMove, of: group, lost: pass.lost)
            {
                moves[group] = existingMove
            }
        }
        pass.unscannedGroups = pass.unscannedGroups.dropFirst(Self.stepLimit)
    }

    private func startMoves(_ pass: inout Pass) {
        guard let metadata = shard.replicas[.topology] else { return }
        let nodes = EligibleNodes(
            shard.topology.nodes.map(\.id), isUp: canHoldReplicas, alarmed: alarmedNodes, in: shard.topology,
            at: clock.time(of: metadata, now: shard.now))
        var planner = HealingPlanner(shard.topology, lost: pass.lost, among: nodes)
        for _ in 0..<Self.stepLimit {
            guard moves.count < shard.configuration.healing.concurrency, let group = pass.affectedGroups.popFirst()
            else {
                return
            }
            guard let queue = shard.topology.queue(group: group), queue.members.contains(where: pass.lost.contains)
            else { continue }
            guard moves[group] == nil,
                let members = plantedMembers(of: queue, lost: pass.lost, live: nodes.live) ?? planner.heal(queue)
            else {
                pass.skippedCount += 1
                continue
            }
            report(.started(lost: pass.lost))
            move(queue, to: members)
        }
    }

    /// Requires a registered data directory. Otherwise the queue's leader would remove the old replica but add none.
    private func canHoldReplicas(_ node: NodeID) -> Bool {
        node == shard.node
            || shard.states[node] == .serving && shard.peers[node]?.directoryID == shard.registeredDirectory(of: node)
    }

    private func move(_ queue: QueueRecord, to members: [NodeID]) {
        let successor = members.first { !queue.members.contains($0) } ?? members[0]
        let leader = members.contains(queue.preferredLeader) ? queue.preferredLeader : successor
        let revision = queue.membershipRevision
        moves[queue.group] = Move(replacedRevision: revision, began: shard.now)
        let change = TopologyCommand.setQueueMembers(queue.id, members, preferredLeader: leader)
        proposer.propose(.ifUnchanged(.queueMembers(queue.id, revision: revision), change))
    }

    /// Returns the wrong member list that a planted bug chooses; nil if none is active.
    private func plantedMembers(of queue: QueueRecord, lost: [NodeID], live: [NodeID]) -> [NodeID]? {
        guard shard.planted(.healedByShrinking) || shard.planted(.healingIgnoresZones) else { return nil }
        let keptMembers = queue.members.filter { !lost.contains($0) }
        let addedCount = shard.planted(.healedByShrinking) ? 0 : queue.members.count - keptMembers.count
        return keptMembers.isEmpty
            ? nil : (keptMembers + live.filter { !keptMembers.contains($0) }.prefix(addedCount)).sorted()
    }

    private func report(_ event: HealingEvent) {
        guard event != lastEvent else { return }
        lastEvent = event
        shard.output.events.append(.healing(event))
    }
}
