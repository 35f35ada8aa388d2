import Primitives
import Replication

/// The steps that scenarios are written in. Each one lets simulated time pass, and throws once the run has failed.
struct Script {
    private struct RunFailed: Error {}

    let simulation: Simulation

    func run(_ scenario: Scenario) {
        do {
            try wait("the cluster starts", within: .seconds(600), step: .milliseconds(250)) {
                IdleQueues(simulation: simulation).missing.isEmpty && simulation.queueChecker.confirmedCount > 0
            }
            try settle()
            let before = simulation.coverage[scenario.goal]
            try scenario.play(self)
            try require(simulation.coverage[scenario.goal] > before, "there were no \(scenario.goal.rawValue)")
        } catch {
            precondition(simulation.failure != nil)
        }
    }

    func require(_ condition: Bool, invariant: String = "scenario", _ detail: @autoclosure () -> String) throws {
        if !condition { simulation.fail(invariant, detail()) }
        if simulation.failure != nil { throw RunFailed() }
    }

    func unwrap<Value>(_ value: Value?, _ name: String) throws -> Value {
        guard let value else {
            simulation.fail("scenario", "there is no \(name)")
            throw RunFailed()
        }
        return value
    }

    // MARK: Time

    func sleep(_ time: Interval) throws {
        simulation.advance(to: simulation.now + time)
        if simulation.failure != nil { throw RunFailed() }
    }

    func wait(
        _ goal: String, invariant: String = "scenario", within limit: Interval = .seconds(30),
        step: Interval = .milliseconds(10), until condition: () throws -> Bool
    ) throws {
        let start = simulation.now
        while try !condition() {
            try require(
                simulation.now - start < limit, invariant: invariant,
                "expected within \(limit.nanoseconds / 1_000_000) ms: \(goal)")
            try sleep(step)
        }
        simulation.trace.log("after \((simulation.now - start).nanoseconds / 1_000_000) ms, \(goal)")
    }

    /// Waits until all nodes are in contact, and every group has its leader and its voters.
    func settle() throws {
        try wait("the cluster is complete", within: .seconds(60), step: .milliseconds(250)) {
            simulation.isUndisturbed && simulation.health.leaderlessGroup == nil
                && simulation.health.missingVoter == nil
        }
    }

    // MARK: Nodes

    func process(_ node: NodeID) throws -> SimulatedProcess {
        try unwrap(simulation.process(node), "process on \(node)")
    }

    func state(of group: GroupID, on node: NodeID) throws -> ReplicaState {
        try unwrap(process(node).state(of: group), "replica of \(group) on \(node)")
    }

    func inspector(of group: GroupID, on node: NodeID) throws -> ShardInspector {
        try process(node).shard(of: group).inspector
    }

    func roles(in group: GroupID) throws -> (leader: NodeID, others: [NodeID]) {
        try wait("\(group) has a leader") { simulation.cluster.leader(of: group) != nil }
        let leader = try unwrap(simulation.cluster.leader(of: group), "leader")
        return (leader, simulation.nodes.filter { $0 != leader })
    }

    func kill(_ node: NodeID) { simulation.crash(node, isPowerLoss: false) }

    func cut(_ a: NodeID, _ b: NodeID) {
        simulation.network.cut(a, b)
        simulation.network.cut(b, a)
    }
}
