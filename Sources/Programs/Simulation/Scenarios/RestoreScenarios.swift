import LogStore
import Primitives
import Replication
import Topology

private let (one, two, three, four, five) = (NodeID(1), NodeID(2), NodeID(3), NodeID(4), NodeID(5))

/// Restarts, reboots and restored disks while other nodes are down: who serves, and who waits.
struct RestoreScenarios: SimulationComponent {
    /// A node that may be restored does not vote before a witness or its peers have confirmed it.
    static let invariant = "restored disks wait"
    /// Longer than the counts that make a peer a witness.
    private static let longAbsence = Interval.seconds(7)

    let script: Script
    private let queue: ScriptedQueue
    var simulation: Simulation { script.simulation }

    init(_ script: Script) throws {
        self.script = script
        queue = try ScriptedQueue(script, members: script.simulation.nodes)
        try awaitReady()
    }

    // MARK: Two of three nodes serve

    func restartWithNodeDown() throws {
        // Processes end without a reboot, and the majority that returns is not the last one.
        try stop([three])
        try script.sleep(Self.longAbsence)
        for node in [one, two] { script.kill(node) }
        try serve([two, three])
        try awaitReady()
        // A node reboots beside a running one.
        powerOff([three])
        try script.sleep(Self.longAbsence)
        powerOff([two])
        try script.sleep(Self.longAbsence)
        try serve([two])
        // The last two stop together, and then in turn.
        try stop([one, two])
        powerOff([one, two])
        try serve([one, two])
        for node in [one, two] {
            try stop([node])
            powerOff([node])
            try script.sleep(Self.longAbsence)
        }
        try serve([one, two])
        // They stop while the link to the third is still open.
        try awaitReady()
        powerOff([three])
        try script.wait("node 3 is suspected") { processes.allSatisfy { !$0.shard.isUp(three) } }
        for node in [two, one] { try stop([node]) }
        powerOff([one, two])
        try serve([one, two])
        // All machines lose power within two seconds, or shut down together, and one stays away.
        for isOrderly in [false, true] {
            try awaitReady()
            let order = nodes.shuffled(using: &random)
            if isOrderly { try stop(order) }
            for node in order {
                powerOff([node])
                try script.sleep(randomTime(.milliseconds(500), .seconds(1)))
            }
            try serve(Array(nodes.shuffled(using: &random).dropLast()))
        }
        try awaitReady()
    }

    // MARK: Two of three nodes wait

    func restoreWithNodeDown() throws {
        // The volume is restored without a reboot, or from a copy of its files. Node 3 could be a witness.
        for origin in [CopyDetectionStamp.Origin.original, .copy] {
            script.kill(three)
            var snapshot = try takeSnapshotAndPublish(of: two)
            snapshot.origin = origin
            try restore(snapshot, reboots: origin == .copy)
            try requireWait(of: two, origin == .copy ? .copy : .outdated, for: [one])
            try awaitReady()
        }
        // With a reboot: just after node 3 has stopped gracefully, or long after it has crashed.
        for isOrderly in [true, false] {
            if isOrderly { try stop([three]) } else { script.kill(three) }
            if !isOrderly { try script.sleep(Self.longAbsence) }
            try restore(try takeSnapshotAndPublish(of: two), reboots: true)
            try requireWait(of: two, .noWitness, for: [one])
            try awaitReady()
        }
        // Node 2 cannot save its count, which node 3 therefore still has.
        script.kill(three)
        try script.process(two).failsToSaveCounts = true
        try script.sleep(Self.longAbsence)
        try restore(try takeSnapshotAndPublish(of: two), reboots: true)
        try requireWait(of: two, .noWitness, for: [one])
        try awaitReady()
        try forgetProvedRollback()
        try restoreTwice()
        // Nothing was restored, which only the operator can know.
        try stop([three])
        try queue.publish(5, through: one)
        powerOff([one, two])
        try requireWait(of: two, .noWitness, for: [one])
        try vouch(for: two, expecting: .accepted)
        try queue.publish(through: two)
        try awaitReady()
    }

    /// Node 1 proves the rollback and fails, and node 2 reboots beside node 3, which would be its witness.
    private func forgetProvedRollback() throws {
        script.kill(three)
        let snapshot = try takeSnapshotAndPublish(of: two)
        powerOff([two])
        directories.restore(snapshot, on: two)
        simulation.start(two)
        try script.wait("the rollback is proved") { try !script.process(two).shard.trust.mayVote }
        try script.sleep(.milliseconds(100))
        powerOff([one, two])
        try requireWait(of: two, .outdated, for: [one])
        try vouch(for: two, expecting: .rollbackProved)
        try awaitReady()
    }

    /// A harmless restore takes back the seconds that node 3 has witnessed, and node 2 works as many again.
    private func restoreTwice() throws {
        simulation.plan.load.clientsRest = true
        defer { simulation.plan.load.clientsRest = false }
        script.kill(one)
        try script.sleep(.seconds(2))
        let snapshot = simulation.volume(of: two).snapshot(&random)
        try script.sleep(Self.longAbsence)
        powerOff([two, three])
        directories.restore(snapshot, on: two)
        try serve([one, two])
        try script.sleep(Self.longAbsence + .seconds(1))
        try restore(try takeSnapshotAndPublish(of: two), reboots: true)
        try requireWait(of: two, .noWitness, for: [one])
        try awaitReady()
    }

    // MARK: Five nodes

    /// Nodes 4 and 5 are restored from snapshots of the same moment, beside a node that has long been away.
    func restoreMinority() throws {
        script.kill(three)
        try script.sleep(Self.longAbsence)
        let snapshots = [four, five].map { simulation.volume(of: $0).snapshot(&random) }
        try queue.publish(5, through: one)
        try script.sleep(.seconds(1))
        powerOff([one, two, four, five])
        for (node, snapshot) in zip([four, five], snapshots) { directories.restore(snapshot, on: node) }
        simulation.start(five)
        try requireWait(of: four, .noWitness, for: [one, two])
        try awaitReady()
        // Node 4 has no witness, and node 5 is dead. That matters only once a queue needs one of them.
        powerOff([four, five])
        try loseCounts(of: four)
        simulation.start(four)
        try script.wait("a dead member keeps no node out", invariant: "liveness") { try script.process(four).isReady }
        try awaitReady()
        _ = try ScriptedQueue(script, members: [three, four, five], name: "needy")
        try awaitReady()
        powerOff([four, five])
        try loseCounts(of: four)
        try requireWait(of: four, .noWitness, for: [five])
        try awaitReady()
        // Node 4 is away while the others restart in turn. They are still its witnesses.
        powerOff([four])
        try script.sleep(Self.longAbsence)
        for node in [one, two, three, five] {
            try stop([node])
            simulation.start(node)
            try script.wait("\(node) is ready", invariant: "liveness") { try script.process(node).isReady }
        }
        powerOff([five])
        simulation.start(four)
        try script.wait("node 4 has witnesses", invariant: "liveness") { try script.process(four).isReady }
        try awaitReady()
    }

    private func loseCounts(of node: NodeID) throws {
        let isWritten = (try? simulation.disk(of: node).replace("counts", with: "", isDurable: true)) != nil
        try script.require(isWritten, "the disk of \(node) fails")
    }

    // MARK: Steps

    private func powerOff(_ stopped: [NodeID]) { for node in stopped { simulation.crash(node, isPowerLoss: true) } }

    private func stop(_ stopped: [NodeID]) throws {
        for process in try stopped.map(script.process) { faults.stop(process) }
        try script.wait("\(stopped) have stopped") { stopped.allSatisfy { process($0) == nil } }
    }

    private func serve(_ started: [NodeID]) throws {
        for node in started { simulation.start(node) }
        try queue.publish(through: started[0], within: .seconds(2))
        try script.wait("all are ready", invariant: "liveness", within: .seconds(2)) { processes.allSatisfy(\.isReady) }
    }

    private func awaitReady() throws {
        try script.wait("all nodes are ready", invariant: "liveness") {
            for node in nodes { simulation.start(node) }
            return processes.count == simulation.size && processes.allSatisfy(\.isReady)
        }
        try script.settle()
    }

    private func takeSnapshotAndPublish(of node: NodeID) throws -> Volume {
        let snapshot = simulation.volume(of: node).snapshot(&random)
        try queue.publish(5, through: one)
        try script.sleep(.seconds(1))
        return snapshot
    }

    private func restore(_ snapshot: Volume, reboots: Bool) throws {
        for node in [one, two] { simulation.crash(node, isPowerLoss: reboots) }
        directories.restore(snapshot, on: two)
    }

    /// Starts a node beside node 3, and requires that it keeps waiting.
    private func requireWait(of node: NodeID, _ cause: DirectoryWait.Cause, for awaited: [NodeID]) throws {
        for started in [node, three] { simulation.start(started) }
        for _ in 0..<800 {
            try script.sleep(.milliseconds(10))
            try script.require(
                !script.process(node).shard.trust.mayReplicate, invariant: Self.invariant, "\(node) votes")
        }
        let wait = try script.process(node).shard.verifier.wait
        try script.require(
            wait == DirectoryWait(cause, for: awaited), "\(node) reports \(wait?.description ?? "no wait")")
    }

    private func vouch(for node: NodeID, expecting expected: VouchRequest.Answer) throws {
        let result = try script.process(node).vouch()
        try script.require(result == expected, invariant: Self.invariant, "vouching for \(node) ends with \(result)")
    }
}
