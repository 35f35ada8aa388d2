import AMQPClient
import Bench
package import LocalCluster
import ManagementFormat
import NIOCore
import Primitives

/// Runs a ``CheckedQueue`` and a backlog on any broker while someone else injects faults. Its state lives on the load's
/// event loop.
package final class Measurement: @unchecked Sendable {
    /// Callbacks into the command that runs the measurement.
    package struct Host: Sendable {
        /// Returns the faults and repairs that were announced since the last call.
        package var announcements: @Sendable () -> [Announcement] = { [] }
        /// Returns true once for each interrupt from the user.
        package var isInterrupted: @Sendable () -> Bool = { false }
        package var print: @Sendable (String) -> Void = { _ in }
        /// Shows a line that the next one replaces.
        package var status: @Sendable (String) -> Void = { _ in }

        package init() {}
    }

    private static let setupTimeout = Interval.seconds(15)
    private static let tick = Interval.milliseconds(10)

    private let options: MeasureOptions
    private let host: Host
    private let load: Load
    /// The first one is timed.
    private let queues: [CheckedQueue]
    /// One for each lane, because a policy would also remove the dead letters that wait for a silent node.
    private let deadLetters: [Consumer]
    private var run: MeasuredRun
    private var tasks: [Task<Void, any Error>] = []
    private var ticks: RepeatedTask?
    private var lastTick = Instant.distantFuture
    /// When this process was last held up, and when the cluster was last seen without a majority.
    private var lastPause = Instant.zero
    private var lastWithoutMajority = Instant.zero
    private var isTiming = false

    /// - Parameter names: the measured queue, that of the backlog, and the one that takes their dead letters.
    package init(_ options: MeasureOptions, queues names: [String], host: Host = Host()) {
        (self.options, self.host, run) = (options, host, MeasuredRun(options: options, start: .now()))
        let load = Load(queues: names, sizes: [options.bodySize])
        (self.load, load.ignoresStrangers) = (load, true)
        queues = options.shapes.enumerated().map { CheckedQueue($0, of: load, at: options.addresses, shape: $1) }
        for queue in queues { queue.holdTime = max(options.holdTime, options.drainTimeout) }
        deadLetters = (0..<options.lanes).map { lane in
            let plan = ClientPlan("\(names[2]) consumer", options.addresses, first: lane, patience: options.patience)
            return Consumer(plan, deadLettersIn: 2, of: load)
        }
        for consumer in deadLetters {
            consumer.onDeadLetter = { [self] _, _, reason, isNew in if isNew { run.removals[reason, default: 0] += 1 } }
        }
    }

    /// Returns once every lane is served and the backlogs are confirmed, so that they are in place at the first fault.
    ///
    /// - Parameter unreachable: the addresses that do not answer.
    /// - Throws: `setupFailed`, or `CancellationError` if the user interrupts the set-up.
    package func begin(unreachable: Set<String> = []) async throws {
        var set = options.queueSet(load.queues)
        set.addresses.removeAll { unreachable.contains("\($0)") }
        do {
            let (machineLoad, server) = (try await MachineLoad.measure(seconds: 0.1), try await set.declareInTurn())
            try await fill()
            try await load.ask { [self] in
                run = MeasuredRun(options: options, start: .now(), removals: run.removals)
                (run.server, run.machineLoad, isTiming, lastTick) = (server, machineLoad, true, .now())
                run.downAtStart = unreachable.map { "\(options.name(of: $0)) was already down" }.sorted()
                queues[0].onWait = { [self] in record($0) }
                queues[0].onConfirm = { [self] in if isTiming { run.confirms.record($0, at: $1) } }
            }
        } catch {
            await cleanUp()
            throw error
        }
        host.print(TerminalText.wrap("Measuring \(run.server.text) with \(options.loadDescription)."))
        let delay = TimeAmount.nanoseconds(Int64(Self.tick.nanoseconds))
        ticks = Load.eventLoop.scheduleRepeatedTask(initialDelay: .zero, delay: delay) { _ in self.detectPause() }
        tasks = [
            Task { try await watch() }, Task { try await watchLeader() }, Task { try await replaceMissingQueues() },
        ]
    }

    private func fill() async throws {
        for consumer in deadLetters { consumer.client.start() }
        try await load.ask { [self] in for queue in queues { queue.start() } }
        let began = Instant.now()
        while try await !load.wait(seconds: 0.05, until: { self.queues.allSatisfy(\.isFilled) }) {
            try await load.ask { [self] in
                // Time the measured queue from the start: it gets confirms even if its consumers are refused.
                for queue in queues where !queue.isFilled {
                    let lastProgress = queue.index == 0 ? began : max(began, queue.lastConfirm)
                    guard .now() - lastProgress > Self.setupTimeout else { continue }
                    throw BenchError.setupFailed(
                        "the load got no messages through: \(queue.obstacle ?? "the broker does not confirm")")
                }
            }
            if host.isInterrupted() { throw CancellationError() }
        }
    }

    // MARK: Timing

    private func detectPause() {
        let now = Instant.now()
        let pause = now - exchange(&lastTick, with: now)
        guard pause > Self.tick * 3 else { return }
        (lastPause, run.longestPause) = (now, max(run.longestPause, pause))
    }

    private func record(_ wait: OutageLog.Wait) {
        guard isTiming else { return }
        detectPause()
        var wait = wait
        wait.isUpperBound = lastPause > wait.from
        if lastWithoutMajority > wait.from { wait.reason = "no majority" }
        run.log.record(wait)
    }

    private func watch() async throws {
        for round in 0... {
            try await poll()
            if round % 10 == 0 { host.status(try await load.ask { self.status() }) }
            try await pause(seconds: 0.05)
        }
    }

    private func status() -> String {
        let now = Instant.now()
        let wait = queues[0].waits(at: now).filter { $0.lane == nil }.map(\.length).max() ?? .zero
        let lost = queues[0].lostCount
        return "\((now - run.start).inSeconds.fixed(0)) s: \(load.ledger.confirmed.withCommas) confirmed, "
            + run.log.count.counted("outage") + (lost > 0 ? ", \(lost.withCommas) missing" : "")
            + (wait >= options.minimumOutage ? "; OUTAGE for \(wait.phrase) so far" : "")
    }

    /// - Parameter end: makes this the last poll, in which the waits from before that time have not ended.
    private func poll(end: Instant? = nil) async throws {
        let isLast = end != nil
        let (readAt, announcements) = (Instant.now(), host.announcements())
        let nodes = options.cluster?.members.map { (MeasuredRun.name(ofNode: $0.number), $0.state != .running) }
        let lines = try await load.ask { [self] () -> [String] in
            guard isTiming else { return [] }
            let now = Instant.now()
            // Only the local cluster's processes can be seen.
            let lanes =
                options.addresses.count > 1 ? zip(options.addresses, queues[0].lanes).map { ("\($0)", $1.isAway) } : []
            for (name, isDown) in nodes ?? lanes { run.downTimes[name, default: Spans()].set(isDown, at: now) }
            if let nodes, nodes.count(where: { !$0.1 }) < majority(of: nodes.count) { lastWithoutMajority = now }
            let waits = queues[0].waits(at: now)
            for var wait in waits where wait.from <= end ?? .zero && wait.length >= OutageLog.defaultMinimumOutage {
                (wait.hasEnded, wait.reason) = (false, wait.reason ?? queues[0].obstacle)
                record(wait)
            }
            for announcement in announcements { run.log.add(announcement) }
            let outages = run.log.settle(before: isLast ? .distantFuture : readAt, ongoing: isLast ? [] : waits)
            if isLast { (isTiming, run.end, run.longestHold) = (false, now, queues[0].longestHold) }
            // A wait may begin a moment before its fault, so it is placed by its end.
            let lines = outages.filter(run.isWorthALine).map { ($0.wait.to, $0.began, run.text(of: $0)) }
            return (announcements.map { ($0.time, $0.time, $0.description) } + lines).sorted { $0.0 < $1.0 }
                .map { "\(run.timeOfDay($0.1))  \($0.2)" }
        }
        lines.forEach(host.print)
    }

    /// Asks the local cluster for the queue's leader twice a second.
    private func watchLeader() async throws {
        while let cluster = options.cluster {
            let askedAt = Instant.now()
            let leader = try? await cluster.leader(
                of: load.queues[0], vhost: options.addresses[0].virtualHost, warns: false)
            try await load.ask { [self] in
                guard isTiming else { return }
                run.noteLeader((leader?.number).map(MeasuredRun.name), askedAt: askedAt, answeredAt: .now())
            }
            try await pause(seconds: 0.5)
        }
    }

    /// Declares lost queues again. The loss of their messages is detected only when a later message is delivered.
    private func replaceMissingQueues() async throws {
        while true {
            try await pause(seconds: 0.5)
            let isMissing = try await load.ask { self.load.clients.count { exchange(&$0.lacksQueue, with: false) } > 0 }
            if isMissing { _ = try? await options.queueSet(load.queues).declareInTurn() }
        }
    }

    func announce(_ kind: Announcement.Kind, _ text: String) {
        let announcement = Announcement(kind, text, at: .now())
        Load.eventLoop.execute { self.run.log.add(announcement) }
    }

    /// The run so far.
    func currentRun() async throws -> MeasuredRun { try await load.ask { self.run } }

    func messagesAtRisk() async throws -> UInt64 { try await load.ask { self.load.ledger.pending } }

    /// Waits until every lane has been served again, so that an ongoing outage is measured in full, and times nothing
    /// after that.
    ///
    /// - Returns: false if the time or the user's patience has ended first.
    @discardableResult
    func endTiming() async throws -> Bool {
        let began = Instant.now()
        var (isServed, hasExplained) = (false, false)
        while !isServed, .now() - began < options.drainTimeout, !host.isInterrupted() {
            isServed = try await load.wait(seconds: 0.1) { [self] in
                !isTiming || queues[0].waits(at: .now()).allSatisfy { $0.from > began }
            }
            if .now() - began > .seconds(2), !exchange(&hasExplained, with: true) {
                host.print(
                    "Waiting up to \(options.drainTimeout.phrase) until every client is served. Ctrl-C gives up.")
            }
        }
        try await poll(end: began)
        return isServed
    }

    // MARK: The end

    /// Accounts for every message, and deletes the queues.
    package func finish() async throws -> MeasuredRun {
        let wasTiming = try await load.ask { self.isTiming }
        try await drain(timeout: endTiming() ? options.drainTimeout : min(options.drainTimeout, .seconds(1)))
        var result = try await load.ask { [self] in
            var (counts, result) = (load.ledger.integrity, run)
            // The probes of a node that is down are no messages of the load.
            counts.unconfirmed = UInt64(queues.reduce(0) { $0 + $1.unconfirmedCount })
            (counts.sent, counts.removed) = (counts.confirmed + counts.unconfirmed, run.removals.values.reduce(0, +))
            // A queue may expire during a long outage. A policy that removes messages also removes dead letters.
            let isExplained = run.longestOutage?.length ?? .zero >= MeasureOptions.expiry || counts.removed > 0
            counts.lost = isExplained ? 0 : queues.reduce(0) { $0 + $1.lostCount }
            counts.unchecked = load.ledger.pending - counts.lost
            (result.integrity, result.obstacle) = (counts, queues.compactMap(\.obstacle).first)
            result.notes = counts.lost > 0 ? load.ledger.findings : load.ledger.notes
            result.problems = load.clients.compactMap(\.violation)
            if wasTiming { result.longestHold = queues[0].longestHold }
            result.confirms.extend(to: result.end)
            return result
        }
        if await !cleanUp() { result.leftQueues = options.queueSet(load.queues).names }
        return result
    }

    /// Stops the load, and waits for the messages in flight.
    private func drain(timeout: Interval) async throws {
        try await load.ask { [self] in for queue in queues { queue.beginDrain() } }
        let began = Instant.now()
        var (lowestPending, lastProgress, hasExplained) = (UInt64.max, began, false)
        var (lossSeenAt, holdEnd, hasMarkedEnd) = (Instant?.none, began, false)
        for round in 1... {
            try await pause(seconds: 0.02)
            let (pending, isOpen, hold) = try await load.ask { [self] in
                let open = queues.filter { $0.unconfirmedCount > 0 || load.ledger.pending(in: $0.index) > $0.lostCount }
                if round % 10 == 0 { for queue in open { queue.sendMarkers() } }
                let serving = open.filter { .now() - $0.lastConfirm < .seconds(2) }
                return (load.ledger.pending, !open.isEmpty, serving.map(\.remainingHold).max() ?? .zero)
            }
            let now = Instant.now()
            if !isOpen, pending == 0, !host.isInterrupted(), !exchange(&hasMarkedEnd, with: true) {
                // A duplicate may wait behind the last confirmed message.
                try await load.ask { [self] in for queue in queues { queue.sendMarkers() } }
            } else if !isOpen {
                // Give missing messages one more second to arrive.
                lossSeenAt = lossSeenAt ?? now
                if pending == 0 || now - (lossSeenAt ?? now) > .seconds(1) { return }
            }
            if pending < lowestPending { (lowestPending, lastProgress) = (pending, now) }
            // The verdict needs a moment after the end of the hold.
            let latestEnd = began + queues[0].holdTime + options.drainTimeout
            holdEnd =
                hold > .zero ? min(now + hold + .seconds(2), latestEnd) : min(holdEnd, now + max(timeout, .seconds(2)))
            let deadline = max(lastProgress + timeout, holdEnd)
            guard now < deadline, !host.isInterrupted() else { return }
            if isOpen, now - lastProgress > .seconds(2), !exchange(&hasExplained, with: true) {
                let reason = hold > .zero ? ", which a lost connection may still hold" : ""
                let time = (deadline - now).inSeconds.fixed(0)
                host.print("Waiting up to \(time) s for \(pending.counted("message"))\(reason). Ctrl-C gives up.")
            }
        }
    }

    /// Returns whether the queues were deleted.
    @discardableResult
    func cleanUp() async -> Bool {
        for task in tasks { task.cancel() }
        ticks?.cancel()
        _ = try? await load.ask { [self] in for queue in queues { queue.stop() } }
        await load.close()
        return await options.queueSet(load.queues).delete()
    }
}
