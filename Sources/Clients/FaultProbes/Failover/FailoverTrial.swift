import AMQPClient
import Bench
import MQTT
import NIOCore
import Primitives

/// One failover trial: a dedicated queue, a second queue with a backlog, their clients, and one fault.
final class FailoverTrial: @unchecked Sendable {
    private static let recoveryLimit = 30.0

    private let number: Int
    private let options: FailoverOptions
    private let eventLoop: any EventLoop
    private let progress: @Sendable (FailoverProgress) -> Void
    private let state: TrialState
    /// The queue whose leader gets the fault, or the name of the MQTT store's Raft group.
    private let queue: String
    /// The node that may be down because of this trial's fault.
    private(set) var downNode: Int?
    private var fault: LeaderFault?
    private var clients: TrialClients?
    private var backlog: TrialBacklog?
    private var report: FailoverTrialReport

    init(
        number: Int, run: UInt32, options: FailoverOptions, eventLoop: any EventLoop,
        progress: @escaping @Sendable (FailoverProgress) -> Void
    ) {
        self.progress = progress
        self.number = number
        self.options = options
        self.eventLoop = eventLoop
        let name = "failover-\(String(run, radix: 16))-\(number)"
        queue = options.target == .mqtt ? "amq.mqtt-store" : name
        state = TrialState(queue: name, run: run &+ UInt32(number), bodySize: options.bodySize, target: options.target)
        report = FailoverTrialReport(number: number, queue: queue)
        report.fault = options.fault
        report.target = options.target
    }

    private var maximumOutageText: String { options.maximumOutage.fixed(3).replacing(#/\.?0+$/#, with: "") + " s" }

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
            report.leader = leader.node
            report.process = leader.process
            // Measure after the leader command has exited, so that its CPU use is not counted.
            report.load = try await MachineLoad.measure(seconds: 0.5)
            if options.backlogCount > 0 {
                reportStep("filling the backlog")
                backlog = try TrialBacklog(beside: state, leader: leader.node, options: options, eventLoop: eventLoop)
                try await backlog?.fill()
            }
            let watch = options.observer.map {
                EventWatch(observer: $0, leader: leader.node, survivors: options.survivors(leader: leader.node))
            }
            try await watch?.begin()
            let newClients = try TrialClients(state: state, leader: leader.node, options: options, eventLoop: eventLoop)
            clients = newClients
            let fault = LeaderFault(
                options.fault, node: leader.node, process: leader.process, command: options.faultCommand)
            self.fault = fault
            let faultTime = try await measure(newClients, leader, fault, watch)
            try await finish(newClients)
            // Ask last: the old leader can now add its events, and idle nodes estimate clock offsets better.
            report.timeline = await watch?.timeline(of: queue, in: options.addresses[0].virtualHost, fault: faultTime)
        } catch {
            let problem = await Task { await self.cleanUp() }.value
            if let problem { progress(.line(TerminalText.wrap(problem))) }
            throw error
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
                report.server = try await queues.declare(on: eventLoop)
                state.ledger.offsets.allowsTrackingRecords = report.server.isRabbitMQ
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
        let address = options.mqttAddresses[0]
        let client = MQTTClient(
            clientID: state.offlineSession, qos: .exactlyOnce, isPersistent: true, prefetch: 0, on: eventLoop)
        try await client.perform { $0.open(address, then: $1) }
        try await client.perform { [state] in $0.subscribe([state.queue], then: $1) }
        try await eventLoop.submit { client.end("the session goes offline") }.get()
        report.server = try await ServerIdentity.ask(options.addresses[0], on: eventLoop)
    }

    private func findLeader() async throws -> QueueLeader {
        var failure = "the management API reports no leader for \(queue)"
        let deadline = Instant.now() + .seconds(20)
        repeat {
            var found = try await options.directory?.leader(of: queue)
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
            if node >= 1 && process > 1 { return QueueLeader(node: node, process: process) }
        }
        return nil
    }

    // MARK: The trial

    /// - Returns: the time of the fault in microseconds since 1970.
    private func measure(
        _ clients: TrialClients, _ leader: QueueLeader, _ fault: LeaderFault, _ watch: EventWatch?
    ) async throws -> UInt64 {
        let state = state
        downNode = leader.node
        reportStep("publishing before the fault")
        try await fault.arm()
        try await clients.start()
        let leaderCheckAdvance = min(0.5, options.warmup / 2)
        try await pause(seconds: leaderCheckAdvance)
        // Ask early, so that the request does not compete with the traffic around the fault.
        let current = try await options.directory?.leader(of: queue) ?? leader
        try await eventLoop.submit { state.ledger.enter(.before) }.get()
        try await pause(seconds: options.warmup - leaderCheckAdvance)
        if try await watch?.hasMoved(queue) ?? (current != leader) {
            throw BenchError.leaderMoved("node \(leader.node) lost the leadership of \(queue) before the fault")
        }
        let faultAt = try await eventLoop.submit { [backlog] in
            let now = Instant.now()
            state.ledger.fault(at: now)
            try fault.inject()
            backlog?.state.ledger.fault(at: now)
            backlog?.stop()
            return now
        }.get()
        reportStep("fault injected into node \(leader.node), waiting for recovery")
        try await fault.settle()
        let recovered = try await wait(on: eventLoop, seconds: options.maximumOutage) { state.ledger.isRecovered }
        try await clients.releaseHeldMessages()
        if recovered {
            try await awaitTakeover(watch, since: faultAt)
        } else {
            report.problems.append("no recovery within \(maximumOutageText)")
        }
        try await awaitLeaders(watch)
        try await pause(seconds: max(0, options.hold - (Instant.now() - faultAt).inSeconds))
        if recovered && watch == nil { try await awaitTraffic() }
        try await pause(seconds: options.tail)
        try await eventLoop.submit { state.ledger.enter(.restored) }.get()
        report.restart.began = Instant.now() - faultAt
        let faultTime = WallClock().microseconds(at: faultAt)
        report.stages = try await watch?.stages(of: queue, fault: faultTime)
        reportStep("bringing node \(leader.node) back")
        if let problem = try await restart() { report.problems.append(problem) }
        if options.isCompared && downNode == nil { try await awaitConnection(to: leader.node) }
        try await awaitFullCluster()
        if try await awaitCatchUp(watch) { report.restart.caughtUp = Instant.now() - faultAt }
        try await pause(seconds: options.afterRestart)
        if recovered && downNode == nil { try await awaitTraffic() }
        return faultTime
    }

    /// - Returns: false if the nodes do not report commit indexes, or the node has not caught up in time.
    private func awaitCatchUp(_ watch: EventWatch?) async throws -> Bool {
        guard let watch, downNode == nil else { return false }
        let queues = (options.target == .mqtt ? [] : [queue]) + (backlog.map { [$0.state.queue] } ?? [])
        return try await watch.awaitCatchUp(
            of: queues, in: options.addresses[0].virtualHost, seconds: options.maximumOutage)
    }

    /// Waits for a new confirm and delivery, so that a gap which began after the first recovery is measured in full.
    private func awaitTraffic() async throws {
        let state = state
        let now = Instant.now()
        if try await !wait(on: eventLoop, seconds: options.maximumOutage, until: { state.ledger.isServed(since: now) })
        {
            report.problems.append("no recovery within \(maximumOutageText)")
        }
    }

    /// A restart command such as `rabbitmq-server -detached` returns before the node accepts clients.
    private func awaitConnection(to node: Int) async throws {
        let deadline = Instant.now() + .seconds(120)
        while Instant.now() < deadline {
            let settings = options.addresses[node - 1].named("failover readiness check")
            if let connection = try? await AMQPConnection.connect(settings, on: eventLoop) {
                await connection.close()
                return
            }
            try await pause(seconds: 0.25)
        }
        downNode = node
        report.problems.append("node \(node) accepted no connection within 120 s of its restart")
    }

    /// The old leader may keep confirming until the fault takes effect, so wait until another node has led.
    private func awaitTakeover(_ watch: EventWatch?, since faultAt: Instant) async throws {
        guard let watch else { return }
        let fault = WallClock().microseconds(at: faultAt)
        while true {
            let stages = try await watch.stages(of: queue, fault: fault)
            if stages.committed != nil || stages.isIncomplete { return }
            guard (Instant.now() - faultAt).inSeconds < options.maximumOutage else {
                report.problems.append("no other node led the queue within \(maximumOutageText)")
                return
            }
            try await pause(seconds: 0.05)
        }
    }

    /// Waits for the elections of the idle queues, which may finish later than that of the measured queue.
    private func awaitLeaders(_ watch: EventWatch?) async throws {
        guard let watch, options.idleQueues > 0 else { return }
        let deadline = Instant.now() + Interval(inSeconds: options.maximumOutage)
        while try await !watch.allHaveLeaders() {
            guard Instant.now() < deadline else {
                report.problems.append("some queues had no leader after \(maximumOutageText)")
                return
            }
            try await pause(seconds: 0.1)
        }
    }

    /// Waits until all nodes are connected again. Otherwise the next fault could cost the majority.
    private func awaitFullCluster() async throws {
        guard downNode == nil else { return }
        func unreachable() async -> [String] {
            if let observer = options.observer { return await observer.unreachableNodes() }
            return await options.directory?.unreachableNodes() ?? []
        }
        let deadline = Instant.now() + Interval(inSeconds: Self.recoveryLimit)
        var missing = await unreachable()
        while !missing.isEmpty {
            guard Instant.now() < deadline else {
                report.problems.append("the nodes did not reconnect: " + missing.joined(separator: ", "))
                return
            }
            try await pause(seconds: 0.1)
            missing = await unreachable()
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

    private func finish(_ clients: TrialClients) async throws {
        reportStep("checking every message")
        try await clients.drain()
        report.problems += try await backlog?.drain() ?? []
        // Wait for late duplicates.
        try await pause(seconds: 0.3)
        report = try await clients.finish(report)
        if let backlog { report.add(backlog: try await eventLoop.submit { backlog.state.ledger }.get()) }
        if report.problems.isEmpty && report.longestGap.inSeconds > options.maximumOutage {
            report.problems.append("no service for \(report.longestGap.phrase), which is more than --max-outage")
        }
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
        if options.target == .mqtt { await deleteOfflineSession() }
        return problem
    }

    private func deleteOfflineSession() async {
        let client = MQTTClient(
            clientID: state.offlineSession, qos: .atMostOnce, isPersistent: false, prefetch: 0, on: eventLoop)
        try? await client.perform { [options] in $0.open(options.mqttAddresses[0], then: $1) }
        try? await eventLoop.submit { client.disconnect() }.get()
    }

    private func deleteQueues() async {
        await backlog?.delete()
        let names = (options.target == .mqtt ? [] : [queue]) + [state.redeclaredQueue]
        await QueueSet(names: names, addresses: options.addresses).delete(on: eventLoop)
    }
}
