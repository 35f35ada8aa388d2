import Primitives
import Topology

// Implements `SimulationOptions.leaderKills`, which replaces all other faults.
extension Simulation {
    /// Kills the leader of `q1` repeatedly. Before each kill, all nodes are back and the queue has made progress.
    func killLeaders() {
        for _ in 0..<options.leaderKills {
            let entries = firstQueue.map(checker.applied) ?? 0
            reach("the cluster recovers from the loss of a leader", within: .seconds(30)) {
                guard let group = firstQueue, checker.applied(of: group) >= entries + 10 else { return "q1 is idle" }
                return leaderlessGroup ?? voteless
            }
            advance(to: now + some(.zero, .milliseconds(500)))
            reach("q1 has a leader", within: .seconds(5)) { firstQueue.flatMap(leader) == nil ? "it has none" : nil }
            guard failure == nil, let node = firstQueue.flatMap(leader) else { return }
            coverage.add(.leaderKill)
            crash(node, isMachine: random.oneIn(2))
            advance(to: now + some(.milliseconds(20), .seconds(2)))
            start(node)
        }
    }

    private var firstQueue: GroupID? { checker.topology.queue("q1", vhost: "/")?.group }
}

extension FaultPlan {
    /// Turns off the faults that happen without `FaultInjector.begin()`, and lets every kind of client use `q1`.
    mutating func prepareForScript() {
        damage = nil
        diskLoss = nil
        disks = DiskFaults()
        misdirection = 0
        newLeaderFaultOdds = 0
        rawLoss = 0
        clientLoss = 0
        if !profile.isEmpty { profile[0].isExclusive = false }
    }
}
