import Primitives
import Replication
import Topology

// Nodes that hear each other and have no link, and people who go by what the probes of the nodes answer, whatever the
// checker knows.
extension Simulation {
    func beginOperators() {
        chain(plan.severance) { [unowned self] in
            let node = anyNode
            sever(node, someOthers(than: node), for: some(.milliseconds(50), .seconds(6)))
        }
        chain(plan.maintenance) { [unowned self] in maintain() }
        chain(plan.disks.renewal) { [unowned self] in renewNextDisk() }
    }

    /// One other node; or all, as where a node has another port or certificate.
    private func someOthers(than node: NodeID) -> [NodeID] {
        let others = nodes.filter { $0 != node }
        return random.oneIn(2) ? others : [others[Int(random.next(below: UInt64(others.count)))]]
    }

    /// The data connections between nodes cannot be made for a while; heartbeats go on.
    private func sever(_ node: NodeID, _ others: [NodeID], for time: Interval) {
        trace.note(node, "severed", UInt64(others.count), 0)
        for other in others { network.sever(node, other) }
        coverage.add(.severedLink)
        scheduler.after(time) { [unowned self] in
            guard hasFaults else { return }
            trace.note(node, "joined", UInt64(others.count), 0)
            for other in others { network.join(node, other) }
        }
    }

    // MARK: Probes

    /// What `check quorum` answers: the groups that would be without a majority if the node stopped.
    private func groupsThatNeed(_ process: SimulatedProcess) -> [GroupID] {
        var apart: [NodeID: Set<NodeID>] = [:]
        for one in processes {
            for other in processes where one !== other {
                let areLinked = one.shard.isLinked(other.node) || other.shard.isLinked(one.node)
                let areWhole = [one, other].allSatisfy { $0.shard.votelessCopies + $0.shard.lateCopies == 0 }
                if !areLinked || !areWhole { apart[one.node, default: []].insert(other.node) }
            }
        }
        return process.shard.groupsThatNeedThisNode(apart: apart)
    }

    /// What `check ready` answers.
    private func isReady(_ node: NodeID) -> Bool {
        process(node).map { $0.isAnnounced && $0.shard.serviceObstacle == nil } ?? false
    }

    // MARK: One disk after the other

    /// Replaces the disk of the next node once the one before is ready, and the next one is not needed.
    private func renewNextDisk() {
        let node = NodeID(UInt16(renewals % UInt64(size)) + 1)
        let previous = NodeID(UInt16((renewals + UInt64(size) - 1) % UInt64(size)) + 1)
        guard checker.topologyApplied > .zero, let process = process(node), renewals == 0 || isReady(previous),
            groupsThatNeed(process).isEmpty, isComplete(but: renewals == 0 ? [node] : [node, previous])
        else { return }
        renewals += 1
        coverage.add(.renewedDisk)
        replaceDisk(of: node)
    }

    /// Whether no group is about to let a member go, or has done so: nobody replaces disks at the same time. Nothing is
    /// said of the members on `nodes`, which the probes have to know.
    private func isComplete(but nodes: [NodeID]) -> Bool {
        expectedGroups.allSatisfy { group in
            let others = members(of: group).filter { !nodes.contains($0) }
            return processes.allSatisfy { process in
                guard let known = process.shard.configurations(of: group).last?.descriptor else { return true }
                return others.allSatisfy { known.member($0) != nil }
            }
        }
    }

    // MARK: A node at a time

    /// Stops a node where the probe allows it, while others may hear each other without a link. Nothing else happens
    /// meanwhile: within seconds every queue has a leader without it.
    private func maintain() {
        guard truceUntil <= now else { return }
        // What is wrong already is over after six seconds.
        truceUntil = now + .seconds(13)
        let severed = anyNode
        if !random.oneIn(3) { sever(severed, someOthers(than: severed), for: .seconds(12)) }
        scheduler.after(.seconds(7)) { [unowned self] in
            // A voter whose disk is in doubt cannot help to elect anybody, which no probe tells.
            guard hasFaults, canSpare([]), isCalm(since: now), leaderlessGroup == nil,
                let process = pick(processes.filter { groupsThatNeed($0).isEmpty })
            else { return }
            if random.oneIn(3) { drain(processes.first { $0 !== process }) }
            stopForMaintenance(process.node)
        }
    }

    /// Somebody wants to stop a node, and forgets it for a while.
    private func drain(_ process: SimulatedProcess?) {
        guard let process else { return }
        trace.note(process.node, "drained", 0, 0)
        process.loop(after: .zero) { [unowned self] in
            process.shard.handOver(now: now)
            process.setNeedsFlush()
        }
        process.loop(after: .seconds(6)) { [unowned self] in
            process.shard.revive(now: now)
            process.setNeedsFlush()
        }
    }

    private func stopForMaintenance(_ node: NodeID) {
        crash(node, isMachine: random.oneIn(2))
        keptDown.insert(node)
        trace.note(node, "maintained", 0, 0)
        let (stoppedAt, crashes) = (now, crashes)
        wait(for: .seconds(4), step: .milliseconds(20)) { [unowned self] in
            leaderlessGroup == nil
        } then: { [unowned self] isLed in
            guard hasFaults else { return }
            if !isLed, self.crashes == crashes, isCalm(since: stoppedAt) {
                fail(
                    "check quorum",
                    "\(node) was reported safe to stop, but 4 s after it stopped \(leaderlessGroup ?? "")")
            }
            coverage.add(.maintenance)
            keptDown.remove(node)
            start(node)
        }
    }

    /// Whether nothing was wrong since then with the nodes that run, nor between them, but for links that are severed.
    private func isCalm(since start: Instant) -> Bool {
        processes.allSatisfy { one in
            isCalm(one, since: start)
                && processes.allSatisfy { other in
                    one === other || network.isSevered(one.node, other.node)
                        || network.isCalm(one.node, other.node, since: start)
                }
        }
    }
}
