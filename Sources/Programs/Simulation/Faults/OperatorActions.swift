import Primitives
import Replication
import Topology

/// Simulates operators who stop nodes and replace disks whenever the health checks allow it. It also blocks the data
/// connections between nodes that still exchange heartbeats, which the health checks are most likely to misjudge.
final class OperatorActions: SimulationComponent {
    unowned let simulation: Simulation
    private var replacedDiskCount: UInt64 = 0

    init(_ simulation: Simulation) { self.simulation = simulation }

    func begin() {
        faults.every(plan.dataLinkPartition) { [self] in
            let node = anyNode
            partitionDataLinks(node, randomPeers(than: node), for: randomTime(.milliseconds(50), .seconds(6)))
        }
        faults.every(plan.maintenance) { [self] in runMaintenance() }
        faults.every(plan.disks.renewal) { [self] in replaceNextDisk() }
    }

    /// Picks one other node, or all of them, as when a node has the wrong port or certificate.
    private func randomPeers(than node: NodeID) -> [NodeID] {
        let others = nodes.filter { $0 != node }
        return random.oneIn(2) ? others : [random.pick(from: others)]
    }

    /// Blocks the data connections between a node and `others` for a while. Heartbeats continue.
    private func partitionDataLinks(_ node: NodeID, _ others: [NodeID], for time: Interval) {
        simulation.trace.note(node, "severed", UInt64(others.count), 0)
        for other in others { network.partitionDataLinks(node, other) }
        simulation.coverage.add(.dataLinkPartition)
        scheduler.after(time) { [self] in
            guard hasFaults else { return }
            simulation.trace.note(node, "joined", UInt64(others.count), 0)
            for other in others { network.join(node, other) }
        }
    }

    // MARK: Health checks

    /// Returns the groups that would lose their majority if the node stopped, as `check quorum` does.
    private func groupsThatNeed(_ process: SimulatedProcess) -> [GroupID] {
        var unlinkedPeers: [NodeID: Set<NodeID>] = [:]
        for first in processes {
            for other in processes where first !== other {
                let areLinked = first.shard.isLinked(other.node) || other.shard.isLinked(first.node)
                let areHealthy = [first, other].allSatisfy {
                    $0.shard.readiness.votelessReplicas + $0.shard.readiness.lateReplicas == 0
                }
                if !areLinked || !areHealthy { unlinkedPeers[first.node, default: []].insert(other.node) }
            }
        }
        return process.shard.readiness.groupsThatNeedThisNode(apart: unlinkedPeers)
    }

    // MARK: Rolling disk replacement

    /// Replaces the next node's disk, once the previous node is ready and no quorum needs the next one.
    private func replaceNextDisk() {
        let node = NodeID(UInt16(replacedDiskCount % UInt64(simulation.size)) + 1)
        let previous = NodeID(UInt16((replacedDiskCount + UInt64(simulation.size) - 1) % UInt64(simulation.size)) + 1)
        guard topology.lastApplied > .zero, let process = simulation.process(node),
            replacedDiskCount == 0 || simulation.process(previous)?.isReady == true,
            !faults.membership.hasMissedMemberRemoval(process),
            groupsThatNeed(process).isEmpty, isComplete(but: replacedDiskCount == 0 ? [node] : [node, previous])
        else { return }
        replacedDiskCount += 1
        simulation.coverage.add(.replacedDisk)
        directories.replaceDisk(of: node)
    }

    /// Whether every group has all of its members outside `exempt`. The health checks alone judge the exempt nodes.
    private func isComplete(but exempt: [NodeID]) -> Bool {
        cluster.expectedGroups.allSatisfy { group in
            let others = cluster.members(of: group).filter { !exempt.contains($0) }
            return processes.allSatisfy { process in
                guard let descriptorOnProcess = process.configurations(of: group).last?.descriptor else { return true }
                return others.allSatisfy { descriptorOnProcess.member($0) != nil }
            }
        }
    }

    // MARK: Maintenance

    /// Stops a node if `check quorum` allows it, while other nodes may have heartbeats but no peer link. No other fault
    /// happens meanwhile, so every queue must have a leader within seconds.
    private func runMaintenance() {
        guard faults.pausedUntil <= now else { return }
        // Faults that have already begun end within six seconds.
        faults.pausedUntil = now + .seconds(13)
        let partitioned = anyNode
        if !random.oneIn(3) { partitionDataLinks(partitioned, randomPeers(than: partitioned), for: .seconds(12)) }
        scheduler.after(.seconds(7)) { [self] in
            // A voter with an unverified log cannot help to elect a leader, and no health check reports that.
            guard hasFaults, health.canSpare([]), isStable(since: now), health.leaderlessGroup == nil,
                let process = pick(processes.filter { groupsThatNeed($0).isEmpty })
            else { return }
            if random.oneIn(3) { drain(processes.first { $0 !== process }) }
            stopForMaintenance(process.node)
        }
    }

    /// Drains a node, and revives it after six seconds without having stopped it.
    private func drain(_ process: SimulatedProcess?) {
        guard let process else { return }
        simulation.trace.note(process.node, "drained", 0, 0)
        process.loop(after: .zero) { [self] in
            process.shard.at(now).balancer.handOver()
            process.setNeedsFlush()
        }
        process.loop(after: .seconds(6)) { process.revive() }
    }

    private func stopForMaintenance(_ node: NodeID) {
        simulation.crash(node, isPowerLoss: random.oneIn(2))
        simulation.nodesKeptDown.insert(node)
        simulation.trace.note(node, "maintained", 0, 0)
        let stoppedAt = now
        let crashesBefore = simulation.totals.crashes
        simulation.wait(for: .seconds(4), step: .milliseconds(20)) { [self] in
            health.leaderlessGroup == nil
        } then: { [self] hasLeaders in
            guard hasFaults else { return }
            if !hasLeaders, simulation.totals.crashes == crashesBefore, isStable(since: stoppedAt) {
                fail(
                    "check quorum",
                    "\(node) was reported safe to stop, but 4 s after it stopped \(health.leaderlessGroup ?? "")")
            }
            simulation.coverage.add(.maintenance)
            simulation.nodesKeptDown.remove(node)
            simulation.start(node)
        }
    }

    /// Whether the running nodes and their network have had no fault since `start`, except blocked data connections.
    private func isStable(since start: Instant) -> Bool {
        processes.allSatisfy { first in
            simulation.isStable(first, since: start)
                && processes.allSatisfy { other in
                    first === other || network.hasPartitionedDataLinks(first.node, other.node)
                        || network.isStable(first.node, other.node, since: start)
                }
        }
    }
}
