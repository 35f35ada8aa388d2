import Gateway
import LogStore
import NodeTypes
import Primitives
import Replication
import Topology

/// Follows the manual's runbooks one after the other, while the other faults go on.
final class RunbookOperator: SimulationComponent {
    private static let step = Interval.milliseconds(20)

    unowned let simulation: Simulation
    private let role: OperatorRole
    private var declarations = 0

    init(_ simulation: Simulation, _ role: OperatorRole) {
        self.simulation = simulation
        self.role = role
    }

    func run() {
        while simulation.failure == nil, now < simulation.end {
            sleep(randomTime(.milliseconds(200), .seconds(3)))
            guard topology.members.count == simulation.size else { continue }
            switch (role, random.next(below: 4)) {
            case (.lostMajority, _): declareQueue()
            case (_, 0): moveDirectory(of: anyNode)
            case (.olderCopies, _): recoverFromCopies()
            case (.membership, 1): replaceOnlyDisk()
            case (.membership, 2): rebalanceDuringAlarm()
            case (.membership, _): forgetAndAdd(anyNode)
            }
        }
    }

    // MARK: Waiting and commands

    private func sleep(_ time: Interval) {
        let end = now + time
        while simulation.failure == nil, now < end {
            simulation.advance(to: min(end, now + Self.step))
            OperatorChecks.checkTolerance(in: simulation)
        }
    }

    /// Repeats a command until `isDone`. After three seconds the faults pause, and the command must then succeed.
    private func wait(_ goal: String, repeating command: () -> Void = {}, until isDone: () -> Bool) -> Bool {
        let began = now
        var nextCommand = began
        while simulation.failure == nil, !isDone() {
            if now - began > .seconds(3) { faults.pausedUntil = now + .milliseconds(100) }
            if now - began > .seconds(90) {
                fail("liveness", "\(goal): \(health.leaderlessGroup ?? health.missingVoter ?? "")")
            }
            if now >= nextCommand {
                command()
                nextCommand = now + .milliseconds(500)
            }
            sleep(Self.step)
        }
        return simulation.failure == nil
    }

    /// Runs an HTTP request on a node that serves.
    private func request(avoiding node: NodeID? = nil, _ handler: @escaping (SimulatedProcess) -> Void) {
        guard let process = pick(processes.filter { $0.isAnnounced && $0.node != node }) else { return }
        process.loop(after: .zero) { handler(process) }
    }

    private func propose(_ move: QueueRebalancer.Move, at process: SimulatedProcess) {
        _ = process.propose(.ifUnchanged(move.basis, move.command))
    }

    private func setMembers(of group: GroupID, to members: [NodeID]) -> Bool {
        wait("\(group) moves to \(members)") {
            request { [self] process in
                guard let queue = process.shard.topology.queue(group: group) else { return }
                propose(QueueRebalancer.Move(of: queue, to: members, preferredLeader: members[0]), at: process)
            }
        } until: {
            topology.queue(group: group).map { $0.members == members && $0.membership?.isSettled ?? true } ?? true
        }
    }

    private func awaitHealthyCluster() -> Bool {
        wait("the cluster is whole") {
            topology.members.count == simulation.size && health.canSpare([]) && health.missingVoter == nil
                && topology.groups.allSatisfy { $0.membership?.isSettled ?? true }
                && topology.returningDirectories.isEmpty
                && OperatorChecks.reliableNodes(in: simulation).count == simulation.size
        }
    }

    /// Runs `place` on a random event loop, after that loop has received the main loop's alarms and node states.
    ///
    /// - Parameter place: is told whether those are still current, so that its placement can be checked.
    private func onAnyLoop(of process: SimulatedProcess, _ place: @escaping (GatewayLoop, _ isCurrent: Bool) -> Void) {
        let (loop, executor) = process.broker.anyLoop()
        guard !loop.isMainLoop else { return place(loop, true) }
        let clusterState = { [process.broker.loop.alarms.alarmedNodes, Self.servingNodes(at: process)] }
        let (stateBefore, applied) = (clusterState(), process.shard.topology.lastApplied)
        process.loop(after: NodeDriver.tickInterval) {
            executor.submit {
                place(loop, clusterState() == stateBefore && process.shard.topology.lastApplied == applied)
            }
        }
    }

    /// The main loop learns of a node's state with the next tick.
    private static func servingNodes(at process: SimulatedProcess) -> [NodeID] {
        process.shard.liveNodes.filter {
            process.shard.states[$0] == .serving && process.broker.loop.lease.status.nodeStates[$0] == nil
        }
    }

    private func declareQueue(size: Int = 3) {
        declarations += 1
        request { [self, name = "operator-\(declarations)"] process in
            onAnyLoop(of: process) { [self] loop, isCurrent in
                let placement = loop.declarer.placeQuorumQueue(size: size, isBalanced: false)
                if isCurrent, case .quorum(let members, _) = placement { check(added: members, to: [], by: process) }
                let queue = QueueDeclaration(
                    vhost: "/", name: name, durable: true, autoDelete: false, placement: placement)
                _ = process.propose(.declareQueue(queue))
            }
        }
    }

    private func rebalance(without node: NodeID? = nil) {
        request(avoiding: node) { [self] process in
            let (loop, topology) = (process.broker.loop, process.shard.topology)
            let nodes = loop.declarer.eligibleNodes(among: process.shard.clusterMembers.filter { $0 != node })
            var rebalancer = QueueRebalancer(
                topology.groups, over: nodes, zones: topology.zonesByNode, replicas: loop.declarer.targetReplicaCount)
            for move in rebalancer.moves() {
                check(added: move.members, to: topology.queue(group: GroupID(move.queue))?.members ?? [], by: process)
                propose(move, at: process)
            }
            guard let node, let departure = topology.departure(of: node, at: process.wall) else { return }
            _ = process.propose(departure)
        }
    }

    /// A node with a known alarm may get a replica only if no other live node could.
    private func check(added members: [NodeID], to old: [NodeID], by process: SimulatedProcess) {
        let alarmed = process.broker.loop.alarms.alarmedNodes
        let isFree = { (node: NodeID) in
            Self.servingNodes(at: process).contains(node) && !members.contains(node) && !alarmed.contains(node)
                && !process.shard.topology.isDeparting(node, at: process.wall)
        }
        guard cluster.alarmed != nil, process.shard.topology.nodes.count > 3,
            let alarmedMember = members.first(where: { alarmed.contains($0) && !old.contains($0) }),
            let freeNode = process.shard.clusterMembers.first(where: isFree)
        else { return }
        fail(OperatorChecks.placement, "\(process.node) prefers \(alarmedMember), which has an alarm, to \(freeNode)")
    }

    // MARK: Runbooks

    /// "Replace a lost disk", for a disk that holds a queue's only replica.
    private func replaceOnlyDisk() {
        guard awaitHealthyCluster(), let queue = topology.queue("q1"), let node = pick(queue.members),
            setMembers(of: queue.group, to: [node])
        else { return }
        let others = simulation.nodes.filter { $0 != node }.shuffled(using: &random)
        guard setMembers(of: queue.group, to: ([node] + others.prefix(2)).sorted()) else { return }
        let isSafe = wait("the status allows a failure") {
            let reliable = OperatorChecks.reliableNodes(in: simulation)
            return health.canSpare([node])
                && topology.groups.allSatisfy {
                    $0.isTransient || OperatorChecks.reportedTolerance(of: $0, among: reliable) > 0
                }
        }
        guard isSafe else { return }
        directories.replaceDisk(of: node)
        if awaitHealthyCluster() { simulation.coverage.add(.soleReplicaCopied) }
    }

    /// A moved data directory: a node restarts on a copy of its data directory.
    private func moveDirectory(of node: NodeID) {
        simulation.crash(node, isPowerLoss: false)
        simulation.setVolume(of: node) { $0.origin = .copy }
        guard wait("\(node) is verified on its copy", until: { process(node)?.shard.trust.state == .trusted }) else {
            return
        }
        simulation.coverage.add(.movedDirectory)
    }

    private func rebalanceDuringAlarm() {
        let node = anyNode
        cluster.alarmed = node
        for round in 0..<8 {
            sleep(randomTime(.milliseconds(50), .milliseconds(500)))
            if round % 2 == 0 { declareQueue() } else { rebalance() }
        }
        sleep(Self.step)
        cluster.alarmed = nil
        simulation.coverage.add(.rebalancedDuringAlarm)
    }

    /// "Replace a lost machine", with the same node ID for the new one. The old machine may be running or lost.
    private func forgetAndAdd(_ node: NodeID) {
        guard simulation.size > 3, awaitHealthyCluster(), let directoryID = topology.directoryID(of: node) else {
            return
        }
        // With verified starts, the nodes that crash meanwhile would wait for the lost one.
        let isLost = random.oneIn(2) && !plan.shard.verifiesEveryStart
        if isLost {
            simulation.nodesKeptDown.insert(node)
            simulation.crash(node, isPowerLoss: true)
        }
        let began = now
        let isRemoved = wait("\(node) is removed") {
            if now - began > .seconds(20) { vouchForNodes(awaiting: node) }
            request(avoiding: node) { _ = $0.propose(.forgetNode(node, directoryID)) }
            rebalance(without: node)
        } until: {
            topology.directoryID(of: node) != directoryID
        }
        guard isRemoved else { return }
        if isLost {
            directories.replaceDisk(of: node)
            simulation.nodesKeptDown.remove(node)
        }
        guard awaitHealthyCluster() else { return }
        rebalance()
        simulation.coverage.add(.forgottenNode)
    }

    /// A node that has rebooted without a witness waits for the lost node until an operator vouches for its disk.
    private func vouchForNodes(awaiting lost: NodeID) {
        for process in processes where process.shard.verifier.wait == DirectoryWait(.noWitness, for: [lost]) {
            process.vouch()
        }
    }

    /// A restored majority. The copies are taken at different times, and queues are declared in between and afterwards.
    private func recoverFromCopies() {
        guard awaitHealthyCluster() else { return }
        let next = EpochRange(number: (processes.first?.shard.epoch.range.number ?? 0) + 1)
        var copies: [NodeID: Volume] = [:]
        for node in simulation.nodes.shuffled(using: &random) {
            copies[node] = simulation.volume(of: node).snapshot(&random)
            guard random.oneIn(2) else { continue }
            declareQueue()
            sleep(randomTime(.milliseconds(10), .milliseconds(400)))
        }
        repeat {
            declareQueue()
            sleep(randomTime(.milliseconds(100), .seconds(2)))
            cluster.operatorChecks.forgetQueues(from: next)
            guard restore(copies), awaitHealthyCluster() else { return }
            simulation.coverage.add(.restoredCluster)
            declareQueue()
        } while random.oneIn(3)
    }

    private func restore(_ copies: [NodeID: Volume]) -> Bool {
        simulation.nodesKeptDown = Set(simulation.nodes)
        for node in simulation.nodes { simulation.crash(node, isPowerLoss: true) }
        // Incarnations come from the clock. A real restore takes long enough for it to pass all earlier incarnations.
        while simulation.nodes.contains(where: { simulation.incarnations.unused(for: $0) == nil }) {
            simulation.advance(to: now + Self.step)
            guard simulation.failure == nil else { return false }
        }
        var directories: [(node: NodeID, contents: DirectoryContents)] = []
        for (node, copy) in copies.sorted(by: { $0.key < $1.key }) {
            let volume = copy.snapshot(&random)
            simulation.discardDisk(of: node, for: volume)
            MajorityLoss(simulation: simulation).recover(node, by: .olderCopy)
            guard let contents = try? DirectoryInspection(disk: volume.disk).contents() else {
                fail("recovery", "the copy of \(node) cannot be read")
                return false
            }
            directories.append((node, contents))
            simulation.trace.note(node, "recovered from a copy", 0, 0)
        }
        simulation.raftChecker.restored(
            directories.map(\.contents.directoryID), SurvivingReplicas(directories, lost: [], hasOlderCopy: true))
        simulation.rounds.restart()
        simulation.nodesKeptDown = []
        return simulation.failure == nil
    }
}
