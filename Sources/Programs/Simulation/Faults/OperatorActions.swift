import Primitives
import Replication

/// Simulates operators who stop nodes and replace disks whenever the health checks allow it. It also blocks the data
/// connections between nodes that still exchange heartbeats, which the health checks are most likely to misjudge.
final class OperatorActions {
    private unowned let simulation: Simulation
    private var renewals: UInt64 = 0

    init(_ simulation: Simulation) { self.simulation = simulation }

    func begin() {
        simulation.chain(simulation.plan.dataLinkPartition) { [self] in
            let node = simulation.anyNode
            partitionDataLinks(node, someOthers(than: node), for: simulation.some(.milliseconds(50), .seconds(6)))
        }
        simulation.chain(simulation.plan.maintenance) { [self] in maintain() }
        simulation.chain(simulation.plan.disks.renewal) { [self] in renewNextDisk() }
    }

    /// Picks one other node, or all of them, as when a node has the wrong port or certificate.
    private func someOthers(than node: NodeID) -> [NodeID] {
        let others = simulation.nodes.filter { $0 != node }
        return simulation.random.oneIn(2) ? others : [others[Int(simulation.random.next(below: UInt64(others.count)))]]
    }

    /// Blocks the data connections between a node and `others` for a while. Heartbeats continue.
    private func partitionDataLinks(_ node: NodeID, _ others: [NodeID], for time: Interval) {
        simulation.trace.note(node, "severed", UInt64(others.count), 0)
        for other in others { simulation.network.partitionDataLinks(node, other) }
        simulation.coverage.add(.severedLink)
        simulation.scheduler.after(time) { [self] in
            guard simulation.hasFaults else { return }
            simulation.trace.note(node, "joined", UInt64(others.count), 0)
            for other in others { simulation.network.join(node, other) }
        }
    }

    // MARK: Health checks

    /// Returns the groups that would lose their majority if the node stopped, as `check quorum` does.
    private func groupsThatNeed(_ process: SimulatedProcess) -> [GroupID] {
        var apart: [NodeID: Set<NodeID>] = [:]
        for one in simulation.processes {
            for other in simulation.processes where one !== other {
                let areLinked = one.shard.isLinked(other.node) || other.shard.isLinked(one.node)
                let areWhole = [one, other].allSatisfy {
                    $0.shard.readiness.votelessReplicas + $0.shard.readiness.lateReplicas == 0
                }
                if !areLinked || !areWhole { apart[one.node, default: []].insert(other.node) }
            }
        }
        return process.shard.readiness.groupsThatNeedThisNode(apart: apart)
    }

    // MARK: Rolling disk replacement

    /// Replaces the next node's disk, once the previous node is ready and no quorum needs the next one.
    private func renewNextDisk() {
        let node = NodeID(UInt16(renewals % UInt64(simulation.size)) + 1)
        let previous = NodeID(UInt16((renewals + UInt64(simulation.size) - 1) % UInt64(simulation.size)) + 1)
        guard simulation.checker.topologyApplied > .zero, let process = simulation.process(node),
            renewals == 0 || simulation.process(previous)?.isReady == true, !simulation.hasMissedItsRemoval(process),
            groupsThatNeed(process).isEmpty, isComplete(but: renewals == 0 ? [node] : [node, previous])
        else { return }
        renewals += 1
        simulation.coverage.add(.renewedDisk)
        simulation.replaceDisk(of: node)
    }

    /// Whether every group has all of its members outside `exempt`. The health checks alone judge the exempt nodes.
    private func isComplete(but exempt: [NodeID]) -> Bool {
        simulation.expectedGroups.allSatisfy { group in
            let others = simulation.members(of: group).filter { !exempt.contains($0) }
            return simulation.processes.allSatisfy { process in
                guard let known = process.shard(of: group).inspector.configurations(of: group).last?.descriptor else {
                    return true
                }
                return others.allSatisfy { known.member($0) != nil }
            }
        }
    }

    // MARK: Maintenance

    /// Stops a node if `check quorum` allows it, while other nodes may have heartbeats but no peer link. No other fault
    /// happens meanwhile, so every queue must have a leader within seconds.
    private func maintain() {
        guard simulation.faultsPausedUntil <= simulation.now else { return }
        // Faults that have already begun end within six seconds.
        simulation.faultsPausedUntil = simulation.now + .seconds(13)
        let severed = simulation.anyNode
        if !simulation.random.oneIn(3) { partitionDataLinks(severed, someOthers(than: severed), for: .seconds(12)) }
        simulation.scheduler.after(.seconds(7)) { [self] in
            // A voter with an unverified log cannot help to elect a leader, and no health check reports that.
            guard simulation.hasFaults, simulation.canSpare([]), isCalm(since: simulation.now),
                simulation.leaderlessGroup == nil,
                let process = simulation.pick(simulation.processes.filter { groupsThatNeed($0).isEmpty })
            else { return }
            if simulation.random.oneIn(3) { drain(simulation.processes.first { $0 !== process }) }
            stopForMaintenance(process.node)
        }
    }

    /// Drains a node, and revives it after six seconds without having stopped it.
    private func drain(_ process: SimulatedProcess?) {
        guard let process else { return }
        simulation.trace.note(process.node, "drained", 0, 0)
        process.loop(after: .zero) { [self] in
            process.shard.balancer.handOver(now: simulation.now)
            process.setNeedsFlush()
        }
        process.loop(after: .seconds(6)) { process.revive() }
    }

    private func stopForMaintenance(_ node: NodeID) {
        simulation.crash(node, isMachine: simulation.random.oneIn(2))
        simulation.keptDown.insert(node)
        simulation.trace.note(node, "maintained", 0, 0)
        let stoppedAt = simulation.now
        let crashesBefore = simulation.totals.crashes
        simulation.wait(for: .seconds(4), step: .milliseconds(20)) { [self] in
            simulation.leaderlessGroup == nil
        } then: { [self] isLed in
            guard simulation.hasFaults else { return }
            if !isLed, simulation.totals.crashes == crashesBefore, isCalm(since: stoppedAt) {
                simulation.fail(
                    "check quorum",
                    "\(node) was reported safe to stop, but 4 s after it stopped \(simulation.leaderlessGroup ?? "")")
            }
            simulation.coverage.add(.maintenance)
            simulation.keptDown.remove(node)
            simulation.start(node)
        }
    }

    /// Whether the running nodes and their network have had no fault since `start`, except blocked data connections.
    private func isCalm(since start: Instant) -> Bool {
        simulation.processes.allSatisfy { one in
            simulation.isCalm(one, since: start)
                && simulation.processes.allSatisfy { other in
                    one === other || simulation.network.hasPartitionedDataLinks(one.node, other.node)
                        || simulation.network.isCalm(one.node, other.node, since: start)
                }
        }
    }
}
