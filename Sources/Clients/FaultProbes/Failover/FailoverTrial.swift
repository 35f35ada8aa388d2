import AMQPClient
import Bench
import MQTT
import Primitives

/// One failover trial: a dedicated queue, a second queue with a backlog, their clients, and one fault.
final class FailoverTrial: @unchecked Sendable {
    private static let recoveryLimit = 30.0

    private let number: Int
    private let options: FailoverOptions
    private let progress: @Sendable (FailoverProgress) -> Void
    /// The name of the queue, the stream or the topic.
    private let name: String
    /// The queue whose leader gets the fault, or the name of the MQTT store's Raft group.
    private let queue: String
    /// The node that may be down because of this trial's fault.
    private(set) var downNode: Int?
    private var fault: LeaderFault?
    private var clients: TrialClients?
    private var report: FailoverTrialReport

    init(number: Int, run: String, options: FailoverOptions, progress: @escaping @Sendable (FailoverProgress) -> Void) {
        (self.number, self.options, self.progress, name) = (number, options, progress, "\(run)-\(number)")
        queue = options.target == .mqtt ? "amq.mqtt-store" : name
        report = FailoverTrialReport(number: number, queue: queue)
        (report.fault, report.target, report.figureName) = (options.fault, options.target, options.figureName)
    }

    private var timeoutText: String { "\(options.recoveryTimeout.fixed(0)) s" }

    private func reportStep(_ activity: String) {
        progress(.step("\(options.title), trial \(number) of \(options.trials): \(activity)"))
    }

    /// Runs the trial, and always restarts the node and deletes the queues.
    ///
    /// - Throws: `BenchError` (after `leaderMoved` the trial can be repeated), `CancellationError`.
    func run() async throws -> FailoverTrialReport {
        do {
            reportStep("finding the leader")
            try await declare()
            let leader = try await findLeader()
            (report.leader, report.process) = leader
            // Measure after the leader command has exited, so that its CPU use is not counted.
            report.load = try await MachineLoad.measure(seconds: 0.5)
            let clients = TrialClients(queue: name, leader: leader.node, options: options, server: report.server)
            let fault = LeaderFault(
                options.fault, node: leader.node, process: leader.process, command: options.faultCommand)
            (self.clients, self.fault) = (clients, fault)
            reportStep("filling the backlog")
            if options.backlogCount > 0 { try await clients.fillBacklog() }
            let watch = try await EventWatch(options, queue: queue, leader: leader.node)
            let faultTime = try await measure(clients, leader, fault, watch)
            reportStep("checking every message")
            try await clients.drain()
            // Ask last: the old leader can now add its events, and idle nodes estimate clock offsets better.
            report.timeline = await watch?.timeline(fault: faultTime)
            if let timeline = report.timeline { report.stages?.add(timeline) }
            // Wait for late duplicates.
            try await pause(seconds: 0.3)
            report = try await clients.finish(report)
        } catch {
            let problem = await Task { await self.cleanUp() }.value
            if let problem { progress(.line(TerminalText.wrap(problem))) }
            throw error
        }
        // A node that has not returned may still hold what is missing.
        if downNode != nil { report.integrity.unchecked = exchange(&report.integrity.lost, with: 0) }
        if report.problems.isEmpty && report.longestGap.inSeconds > options.maximumOutage {
            report.problems.append("no service for \(report.longestGap.phrase), which is more than --max-outage")
        }
        await deleteQueues()
        return report
    }

    // MARK: Preparation

    private func declare() async throws {
        // Rotate the declaring node, so that trials have different leaders.
        let declaringNode = options.addresses[(number - 1) % options.addresses.count]
        let deadline = Instant.now() + .seconds(30)
        while true {
            do {
                guard options.target != .mqtt else { return try await createMQTTStore() }
                let queues = QueueSet(names: [queue], addresses: [declaringNode], type: options.target.queueType)
                report.server = try await queues.declare()
                return
            } catch let error as BenchError {
                guard Instant.now() < deadline else { throw error }
                try await pause(seconds: 0.2)
            }
        }
    }

    /// Creates the MQTT store by opening a persistent session. The session stays offline until the end of the trial, so
    /// that the MQTT store has to keep all messages.
    private func createMQTTStore() async throws {
        try await touchOfflineSession(isKept: true)
        report.server = try await ServerIdentity.ask(options.addresses[0])
    }

    /// Begins the session anew, which ends any earlier one, and leaves it offline or closes it.
    private func touchOfflineSession(isKept: Bool) async throws {
        let load = Load(queues: [name], sizes: [options.bodySize])
        let plan = ClientPlan(
            name, options.mqttAddresses, wire: .mqtt(.exactlyOnce, isPersistent: isKept, prefetch: 0), retryDelay: nil)
        let session = Consumer(plan, Consumer.Options(queues: [0], prefetch: 0), of: load).client
        try await session.connect()
        if isKept { try await load.ask { session.drop("the session goes offline") } }
        await session.close()
    }

    private func findLeader() async throws -> QueueLeader {
        var failure = "the management API reports no leader for \(queue)"
        let deadline = Instant.now() + .seconds(20)
        repeat {
            var found = try await options.directory?.leader(of: queue, listeningAt: options.addresses)
            if options.directory == nil {
                let commandResult = try await ChildCommand.run(options.leaderCommand + [queue])
                found = commandResult.status == 0 ? Self.leader(in: commandResult.output) : nil
                failure = "\(options.leaderCommand[0]) did not print the leader of \(queue): \(commandResult.lastLine)"
            }
            if let leader = found {
                guard leader.node <= options.addresses.count else {
                    throw BenchError.setupFailed(
                        "node \(leader.node) leads the queue, but no AMQP address was given for it")
                }
                return leader
            }
            try await pause(seconds: 0.2)
        } while Instant.now() < deadline
        throw BenchError.commandFailed(failure)
    }

    /// Parses `N PID`, which may follow other lines.
    private static func leader(in output: String) -> QueueLeader? {
        for line in output.split(separator: "\n").reversed() {
            let words = line.split(separator: " ")
            guard words.count == 2, let node = Int(words[0]), let process = Int32(words[1]) else { continue }
            if node >= 1 && process > 1 { return (node, process) }
        }
        return nil
    }

    // MARK: The trial

    /// - Returns: the time of the fault in microseconds since 1970.
    private func measure(
        _ clients: TrialClients, _ leader: QueueLeader, _ fault: LeaderFault, _ watch: EventWatch?
    ) async throws -> UInt64 {
        let load = clients.load
        downNode = leader.node
        reportStep("publishing before the fault")
        try await fault.arm()
        try await clients.start()
        let leaderCheckAdvance = min(0.5, options.warmup / 2)
        try await pause(seconds: leaderCheckAdvance)
        // Ask early, so that the request does not compete with the traffic around the fault.
        let current = try await options.directory?.leader(of: queue, listeningAt: options.addresses) ?? leader
        try await load.ask { clients.timing.enter(.before) }
        try await pause(seconds: options.warmup - leaderCheckAdvance)
        if try await watch?.has("elected") ?? (current != leader) {
            throw BenchError.leaderMoved("node \(leader.node) lost the leadership of \(queue) before the fault")
        }
        let faultAt = try await load.ask {
            let now = Instant.now()
            try fault.inject()
            clients.noteFault(at: now)
            return now
        }
        reportStep("fault injected into node \(leader.node), waiting for recovery")
        try await fault.settle()
        let recovered = try await load.wait(seconds: options.recoveryTimeout) { clients.timing.isRecovered }
        clients.releaseHeldMessages()
        if !recovered {
            report.problems.append("no recovery within \(timeoutText)")
        } else if let watch {
            // The old leader may keep confirming until the fault takes effect, so wait until another node has led.
            try await expect("no other node led the queue within") { try await watch.has("committed") }
        }
        // The elections of the idle queues may finish later than that of the measured queue.
        if let watch, options.idleQueues > 0 {
            try await expect("some queues had no leader after", watch.allHaveLeaders)
        }
        try await pause(seconds: max(0, options.hold - (Instant.now() - faultAt).inSeconds))
        if recovered && watch == nil { try await awaitTraffic(clients) }
        try await pause(seconds: 1)
        try await load.ask { clients.timing.enter(.restored) }
        report.restart.began = Instant.now() - faultAt
        let faultTime = WallClock().microseconds(at: faultAt)
        report.stages = try await watch?.elections(since: faultTime)
        reportStep("bringing node \(leader.node) back")
        if let problem = try await restart() { report.problems.append(problem) }
        if options.isCompared && downNode == nil { try await awaitConnection(to: leader.node) }
        try await awaitFullCluster()
        if try await awaitCatchUp(watch) { report.restart.caughtUp = Instant.now() - faultAt }
        try await pause(seconds: options.warmup)
        if recovered && downNode == nil { try await awaitTraffic(clients) }
        return faultTime
    }

    /// Waits for a condition, and otherwise records the problem with the time that has passed.
    private func expect(_ problem: String, _ condition: () async throws -> Bool) async throws {
        if try await !poll(seconds: options.recoveryTimeout, until: condition) {
            report.problems.append("\(problem) \(timeoutText)")
        }
    }

    /// - Returns: false if the nodes do not report commit indexes, or the node has not caught up in time.
    private func awaitCatchUp(_ watch: EventWatch?) async throws -> Bool {
        guard let watch, downNode == nil else { return false }
        let queues = (options.target == .mqtt ? [] : [queue]) + (options.backlogCount > 0 ? [name + "-backlog"] : [])
        return try await watch.awaitCatchUp(of: queues, seconds: options.recoveryTimeout)
    }

    /// Waits for a new confirm and delivery, so that a gap which began after the first recovery is measured in full.
    private func awaitTraffic(_ clients: TrialClients) async throws {
        let now = Instant.now()
        try await expect("no recovery within") { try await clients.load.ask { clients.timing.isServed(since: now) } }
    }

    /// A restart command such as `rabbitmq-server -detached` returns before the node accepts clients.
    private func awaitConnection(to node: Int) async throws {
        let address = options.addresses[node - 1]
        if try await poll(seconds: 120, until: { (try? await ServerIdentity.ask(address)) != nil }) { return }
        downNode = node
        report.problems.append("node \(node) accepted no connection within 120 s of its restart")
    }

    /// Waits until all nodes are connected again. Otherwise the next fault could cost the majority.
    private func awaitFullCluster() async throws {
        guard downNode == nil, let observer = options.observer ?? options.directory else { return }
        var missing: [String] = []
        try await poll(seconds: Self.recoveryLimit) {
            missing = await observer.unreachableNodes()
            return missing.isEmpty
        }
        if !missing.isEmpty {
            report.problems.append("the nodes did not reconnect: " + missing.joined(separator: ", "))
        }
    }

    /// Heals the fault and restarts the node. Returns an error description, or nil on success.
    private func restart() async throws -> String? {
        guard let node = downNode else { return nil }
        let began = Instant.now()
        // A separate task, so that cancelling the run does not interrupt it.
        let problem = try await Task { [options, fault] () -> String? in
            try await fault?.heal()
            if options.isCompared && fault?.isEnding != true { return nil }
            for faultedNode in options.faultedNodes(leader: node) {
                let commandResult = try await ChildCommand.run(options.restartCommand + [String(faultedNode), "start"])
                if commandResult.status != 0 { return "cannot restart node \(faultedNode): \(commandResult.lastLine)" }
            }
            return nil
        }.value
        if let problem { return problem }
        downNode = nil
        report.restart.duration = Instant.now() - began
        return nil
    }

    // MARK: Cleanup

    /// Returns an error description if the node could not be restarted.
    private func cleanUp() async -> String? {
        await clients?.close()
        let problem: String?
        do {
            problem = try await restart()
        } catch {
            problem = "\(error)"
        }
        await deleteQueues()
        if options.target == .mqtt { try? await touchOfflineSession(isKept: false) }
        return problem
    }

    private func deleteQueues() async {
        let names = (options.target == .mqtt ? [] : [queue]) + [name + "-backlog", name + "-redeclared"]
        await QueueSet(names: names, addresses: options.addresses).delete()
    }
}
