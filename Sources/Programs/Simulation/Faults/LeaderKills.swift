import Primitives
import Topology

/// Implements `SimulationOptions.leaderKills`, which replaces all other faults.
struct LeaderKills: SimulationComponent {
    unowned let simulation: Simulation

    /// Kills the leader of `q1` repeatedly. Before each kill, all nodes are back and the queue has made progress.
    func run() {
        for _ in 0..<options.leaderKills {
            let entries = firstQueue.map(queueChecker.applied) ?? 0
            simulation.eventually("the cluster recovers from the loss of a leader", within: .seconds(30)) {
                guard let group = firstQueue, queueChecker.applied(of: group) >= entries + 10 else {
                    return "q1 is idle"
                }
                return health.leaderlessGroup ?? health.missingVoter
            }
            simulation.advance(to: now + randomTime(.zero, .milliseconds(500)))
            simulation.eventually("q1 has a leader", within: .seconds(5)) {
                firstQueue.flatMap(cluster.leader) == nil ? "it has none" : nil
            }
            guard simulation.failure == nil, let node = firstQueue.flatMap(cluster.leader) else { return }
            simulation.coverage.add(.leaderKill)
            simulation.crash(node, isPowerLoss: random.oneIn(2))
            simulation.advance(to: now + randomTime(.milliseconds(20), .seconds(2)))
            simulation.start(node)
        }
    }

    private var firstQueue: GroupID? { topology.queue("q1")?.group }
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
