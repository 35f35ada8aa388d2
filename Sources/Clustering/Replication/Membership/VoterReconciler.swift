import Primitives
import Raft
import Topology

/// On the metadata leader of a cluster in which not all nodes vote, monitors the members and runs `VoterPlanner`.
final class VoterReconciler {
    private static let reviewInterval = Interval.milliseconds(250)
    /// How long the voters must be stable, with a live quorum, before they change again. This exceeds a metadata lease,
    /// because the majorities of configurations that are two steps apart need not overlap.
    private static let requiredStableTime = Interval.seconds(3)

    private unowned let shard: Shard
    private(set) var nextDeadline = Instant.distantFuture
    private var term = Term.zero
    private var observations: [NodeID: (isLive: Bool, since: Instant)] = [:]
    /// Since when the voters have been committed and have had a live quorum.
    private var stableSince: Instant?

    init(_ shard: Shard) { self.shard = shard }

    /// Returns whether this reconciler manages the group's members, and if so schedules a review.
    func scheduleIfResponsible(_ replica: Replica) -> Bool {
        guard isResponsible(for: replica) else { return false }
        nextDeadline = min(nextDeadline, shard.now)
        return true
    }

    /// A cluster in which all nodes vote keeps that configuration until another node joins.
    private func isResponsible(for replica: Replica) -> Bool {
        guard replica.group == .topology, replica.isServing else {
            return false
        }
        let nodes = shard.clusterMembers
        guard nodes.count > 3 else { return false }
        return replica.descriptor.hasPermanentLearners(in: .topology) || nodes.count > GroupDescriptor.voterLimit
            || nodes.contains { replica.descriptor.member($0) == nil && !hasReplacedDirectory($0) }
    }

    private func hasReplacedDirectory(_ node: NodeID) -> Bool {
        shard.topology.dataDirectories(of: node).dropLast().last.map { !$0.isGone } ?? false
    }

    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        nextDeadline = .distantFuture
        guard let replica = shard.replicas[.topology] else { return }
        guard isResponsible(for: replica) else {
            term = .zero
            return shard.membership.reconcileIfNeeded(replica)
        }
        guard replica.raft.configurationIndex <= replica.raft.commit else {
            nextDeadline = shard.now + shard.configuration.sweepInterval
            return
        }
        nextDeadline = shard.now + Self.reviewInterval
        observe(replica)
        let planner = makePlanner(for: replica)
        stableSince = planner.hasLiveQuorum ? stableSince ?? shard.now : nil
        if let step = planner.learnerStep() {
            take(step, replica)
        } else if let since = stableSince, shard.now - since >= Self.requiredStableTime, let step = planner.voterStep()
        {
            take(step, replica)
            if replica.raft.configurationIndex > replica.raft.commit { stableSince = nil }
        }
    }

    private func observe(_ replica: Replica) {
        if term != replica.raft.term {
            term = replica.raft.term
            observations = [:]
            stableSince = nil
        }
        observations = observations.filter { replica.descriptor.member($0.key) != nil }
        for node in replica.descriptor.members.map(\.node) {
            let isLive = node == shard.node || couldVote(node, replica)
            if observations[node]?.isLive != isLive { observations[node] = (isLive, shard.now) }
        }
    }

    private func couldVote(_ peer: NodeID, _ replica: Replica) -> Bool {
        guard shard.isMember(peer, of: replica), let progress = replica.raft.progress(of: peer) else { return false }
        return shard.memberProgress.hasCaughtUp(peer, replica) && progress.commitMatch >= progress.match
    }

    private func makePlanner(for replica: Replica) -> VoterPlanner {
        var zones: [NodeID: String] = [:]
        var health: [NodeID: VoterPlanner.Health] = [:]
        for (node, observed) in observations {
            if !shard.planted(.votersIgnoreZones) { zones[node] = shard.topology.zone(of: node) }
            let hasDelayPassed = shard.now - observed.since >= shard.configuration.voterReplacementDelay
            if observed.isLive {
                health[node] = hasDelayPassed ? .steady : .fresh
            } else {
                health[node] = hasDelayPassed && !shard.planted(.absentVoterKept) ? .absent : .interrupted
            }
        }
        return VoterPlanner(
            leader: shard.node, current: replica.descriptor, nodes: shard.membership.metadataMembers(of: replica),
            zones: zones, health: health)
    }

    private func take(_ step: VoterPlanner.Step, _ replica: Replica) {
        switch step {
        case .configure(let next):
            shard.proposeConfiguration(replica, to: next)
            shard.activate(replica)
            shard.enqueue(replica)
        case .handOver(let remainingVoters):
            guard let successor = shard.balancer.bestSuccessor(of: replica, among: remainingVoters) else { return }
            shard.balancer.transfer(replica, to: successor)
        }
    }
}
