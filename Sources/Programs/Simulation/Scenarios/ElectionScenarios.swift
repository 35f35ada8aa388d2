import PeerLink
import Primitives
import Raft
import Replication

struct ElectionScenarios: SimulationComponent {
    private static let overloadInvariant = "overload ends"
    /// The units of work that a node may spend on each group until all have a leader. An election takes about 15.
    private static let workPerGroup: UInt64 = 60

    let script: Script
    var simulation: Simulation { script.simulation }
    private var elections: UInt64 { simulation.totals.elections }

    // MARK: Many groups

    func restartAllNodes() throws {
        let queue = try ScriptedQueue(script)
        try requireRecovery {
            for node in nodes { script.kill(node) }
            for node in nodes {
                try script.sleep(randomTime(.milliseconds(20), .milliseconds(300)))
                simulation.start(node)
            }
        }
        try queue.publish(through: NodeID(1))
    }

    /// Pauses a node that many groups need for their majority, because another one is down.
    func pauseSurvivor() throws {
        let queue = try ScriptedQueue(script)
        try requireRecovery { script.kill(NodeID(3)) }
        try queue.publish(through: NodeID(1))
        try requireRecovery {
            try script.process(NodeID(2)).pause(for: .milliseconds(500))
            try script.sleep(.milliseconds(500))
            // A queue with a client does not wait for the elections of the idle queues.
            try queue.publish(
                through: NodeID(1), invariant: Self.overloadInvariant, within: .seconds(2) + work(perGroup: 4))
        }
        try requireRecovery { simulation.start(NodeID(3)) }
    }

    /// The time that a node needs for this many units of work on each of its replicas.
    private func work(perGroup units: UInt64) -> Interval {
        plan.load.workCost * units * UInt64(3 * plan.load.idleQueues / simulation.size)
    }

    /// Requires that all groups find a lasting leader after a fault, with at most two elections each on average.
    private func requireRecovery(from fault: () throws -> Void) throws {
        let before = elections
        let groups = UInt64(cluster.expectedGroups.count)
        try fault()
        var lastUnhealthy = now
        try script.wait(
            "all groups have a leader, and no running node is suspected", invariant: Self.overloadInvariant,
            within: .seconds(5) + work(perGroup: Self.workPerGroup), step: .milliseconds(250)
        ) {
            try script.require(
                elections - before <= 2 * groups, invariant: Self.overloadInvariant,
                "\(elections - before) elections in \(groups) groups")
            let running = processes
            let areInContact = running.allSatisfy { observer in
                running.allSatisfy { $0 === observer || observer.shard.isUp($0.node) }
            }
            if !areInContact || health.leaderlessGroup != nil { lastUnhealthy = now }
            return now - lastUnhealthy >= .seconds(2)
        }
    }

    // MARK: Short faults

    private enum ShortFault: CaseIterable {
        case partition, pause, loopStall, diskStall
    }

    /// Injects each kind of fault for less than half the failure timeout: on a leader, and on both of its followers.
    /// A silence is shorter still, because waiting clients may replace a leader that is late.
    func injectShortFaults() throws {
        let queue = try ScriptedQueue(script)
        try script.wait("all leaders are the preferred ones") { health.misplacedQueue == nil }
        let (leader, followers) = try script.roles(in: queue.group)
        for fault in ShortFault.allCases {
            for victims in [[leader], followers] {
                let isSilent = fault == .partition || fault == .pause
                let duration = options.liveness.minimumFailureTimeout * (isSilent ? 27 : 45) / 100
                let before = try terms(on: leader)
                for node in victims { try inject(fault, on: node, for: duration) }
                simulation.coverage.add(.shortFault)
                let end = now + duration + .seconds(1)
                try queue.publish(through: leader)
                try script.sleep(end - now)
                try script.require(
                    terms(on: leader).allSatisfy { before[$0.key] ?? $0.value == $0.value },
                    invariant: "short faults cause no election",
                    "a \(fault) of \(duration.nanoseconds / 1_000_000) ms on \(victims) began a new term")
            }
        }
    }

    private func terms(on node: NodeID) throws -> [GroupID: Term] {
        var terms: [GroupID: Term] = [:]
        for group in cluster.expectedGroups { terms[group] = try script.state(of: group, on: node).term }
        return terms
    }

    private func inject(_ fault: ShortFault, on node: NodeID, for duration: Interval) throws {
        let process = try script.process(node)
        switch fault {
        case .partition: faults.cut(process.peers.flatMap { [(node, $0), ($0, node)] }, for: duration)
        case .pause: process.pause(for: duration)
        case .loopStall: process.stall(for: duration)
        case .diskStall: process.diskStalledUntil = now + duration
        }
    }

    // MARK: Candidates

    /// Cuts the power of a candidate and its voter after the request for votes, and before either has synced.
    func crashCandidates() throws {
        let queue = try ScriptedQueue(script)
        for _ in 0..<4 {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            for node in others { try script.process(node).diskStalledUntil = now + .milliseconds(900) }
            script.kill(leader)
            try script.wait("a follower asks for votes", step: .milliseconds(1)) {
                try others.contains { try script.state(of: queue.group, on: $0).role == .candidate }
            }
            try script.sleep(.milliseconds(10))
            simulation.coverage.add(.forgottenCandidacy)
            for node in others { simulation.crash(node, isPowerLoss: true) }
            for node in others { simulation.start(node) }
            try queue.publish(through: others[0])
            simulation.start(leader)
        }
    }

    // MARK: Reads

    /// Asks a leader for a queue's counts after its successor has confirmed a message, and before it hears of that.
    func readAtDeposedLeader() throws {
        let queue = try ScriptedQueue(script)
        try script.wait("a replaced leader still believes that it leads", within: .seconds(120)) {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            try queue.publish(through: leader)
            try script.sleep(.milliseconds(500))
            let process = try script.process(leader)
            let term = try script.state(of: queue.group, on: leader).term
            process.shard.workers.run(for: queue.group) { [group = queue.group] in
                $0.inspector.transfer(group, to: others[0])
            }
            process.setNeedsFlush()
            faults.cut(others.map { ($0, leader) }, for: .seconds(1))
            try queue.publish(through: others[0])
            let state = try script.state(of: queue.group, on: leader)
            guard state.term == term, state.role == .leader,
                try script.state(of: queue.group, on: others[0]).term > term
            else { return false }
            process.loop(after: .zero) { [unowned process, record = queue.record] in
                process.clients.readCounts(of: record)
            }
            return true
        }
        simulation.coverage.add(.readAtDeposedLeader)
    }

    // MARK: Preferred leaders

    /// Moves a leadership long after any node came up. The final phase requires that it returns.
    func misplaceLeader() throws {
        let group = try ScriptedQueue(script).group
        try script.sleep(plan.shard.leaderReturnDelay + .seconds(2))
        let (leader, others) = try script.roles(in: group)
        let process = try script.process(leader)
        process.shard.workers.run(for: group) { $0.inspector.transfer(group, to: others[0]) }
        process.setNeedsFlush()
        try script.wait("another node leads", step: .microseconds(200)) { cluster.leader(of: group) == others[0] }
        simulation.coverage.add(.misplacedLeader)
    }
}
