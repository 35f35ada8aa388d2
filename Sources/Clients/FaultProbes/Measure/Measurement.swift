import AMQPClient
import Bench
package import LocalCluster
import NIOCore
import Primitives

/// Runs a ``CheckedLoad`` against any broker while another program injects faults. Its state lives on its event loop.
package final class Measurement: @unchecked Sendable {
    /// Callbacks into the command that runs the measurement.
    package struct Host: Sendable {
        /// Returns the faults and repairs that were announced since the last call.
        let announcements: @Sendable () -> [Announcement]
        /// Returns true once for each interrupt from the user.
        let isInterrupted: @Sendable () -> Bool
        let print: @Sendable (String) -> Void
        /// Shows a line that the next one replaces.
        let status: @Sendable (String) -> Void

        package init(
            announcements: @escaping @Sendable () -> [Announcement], isInterrupted: @escaping @Sendable () -> Bool,
            print: @escaping @Sendable (String) -> Void, status: @escaping @Sendable (String) -> Void
        ) {
            self.announcements = announcements
            self.isInterrupted = isInterrupted
            self.print = print
            self.status = status
        }
    }

    private static let setupTimeout = Interval.seconds(15)

    private let options: MeasureOptions
    private let host: Host
    private let eventLoop: any EventLoop
    private let queues: [LoadQueue]
    /// The first load is that of the measured queue.
    private let loads: [CheckedLoad]
    private var report: MeasureReport

    private init(options: MeasureOptions, host: Host, eventLoop: any EventLoop) throws {
        self.options = options
        self.host = host
        self.eventLoop = eventLoop
        queues = options.loads.map(\.queue)
        loads = try options.loads.map { try CheckedLoad(queue: $0.queue, shape: $0.shape, eventLoop: eventLoop) }
        report = MeasureReport(options: options, start: .now())
    }

    /// Measures for as long as `faults` runs, and then accounts for every message and deletes the queues.
    ///
    /// - Throws: `setupFailed`, or `CancellationError` if the user interrupts the set-up.
    package static func run(_ options: MeasureOptions, host: Host, faults: () async -> Void) async throws
        -> MeasureReport
    {
        try await withEventLoop { eventLoop in
            let measurement = try Measurement(options: options, host: host, eventLoop: eventLoop)
            try await measurement.begin()
            let tasks = [
                Task { try await measurement.pollPeriodically() },
                Task { try await measurement.replaceMissingQueues() },
            ]
            await faults()
            try await measurement.drain()
            for task in tasks { task.cancel() }
            for task in tasks { _ = await task.result }
            try await measurement.poll(isLast: true)
            var report = try await eventLoop.submit { measurement.finishReport() }.get()
            report.leftQueues = await measurement.cleanUp()
            return report
        }
    }

    private func begin() async throws {
        var declared: [LoadQueue] = []
        do {
            for queue in queues {
                do { try await queue.declare() } catch {
                    let addresses = options.addresses.map { "\($0)" }.listed("or")
                    throw BenchError.setupFailed("cannot declare the queue '\(queue.name)' at \(addresses): \(error)")
                }
                declared.append(queue)
            }
            try await fill()
        } catch {
            await cleanUp(declared)
            throw error
        }
        let line = try await eventLoop.submit { [self] in
            report = MeasureReport(options: options, start: .now())
            report.server = loads[0].server ?? ServerIdentity()
            loads[0].onWait = { [self] in report.log.record($0) }
            loads[0].onConfirm = { [self] in report.confirms.record($0, at: $1) }
            return "Measuring \(report.server.text) with \(options.loadDescription).\(loads[0].placement)"
        }.get()
        host.print(TerminalText.wrap(line))
    }

    /// Waits until the backlogs are confirmed, so that they are in place at the first fault.
    private func fill() async throws {
        try await eventLoop.submit { [self] in for load in loads { load.start() } }.get()
        let began = Instant.now()
        while true {
            let (isFilled, blockingReason) = try await eventLoop.submit { [self] () -> (Bool, String?) in
                let now = Instant.now()
                // Time the measured queue from the start: it gets confirms even if its consumer is refused.
                let stalledLoad = loads.first {
                    !$0.isFilled && now - ($0 === loads[0] ? began : $0.lastConfirm) > Self.setupTimeout
                }
                return (
                    loads.allSatisfy(\.isFilled), stalledLoad.map { $0.blockingReason ?? "the broker does not confirm" }
                )
            }.get()
            if isFilled { return }
            if let blockingReason {
                throw BenchError.setupFailed("the load got no messages through: \(blockingReason)")
            }
            if host.isInterrupted() { throw CancellationError() }
            try await pause(seconds: 0.01)
        }
    }

    private func pollPeriodically() async throws {
        for round in 0... {
            try await poll()
            if round % 10 == 0 { host.status(try await eventLoop.submit { self.status() }.get()) }
            try await pause(seconds: 0.05)
        }
    }

    private func status() -> String {
        let now = Instant.now()
        let totals = loads[0].totals()
        let wait = loads[0].currentWaits(at: now).map(\.length).max() ?? .zero
        let state = wait >= options.minimumOutage ? "; OUTAGE for \(wait.phrase) so far" : ""
        return "\((now - report.start).inSeconds.fixed(0)) s: \(totals.confirmed.withCommas) confirmed, "
            + report.log.count.counted("outage") + (totals.lost > 0 ? ", \(totals.lost.withCommas) missing" : "")
            + state
    }

    private func poll(isLast: Bool = false) async throws {
        let readAt = Instant.now()
        let announcements = host.announcements()
        let lines = try await eventLoop.submit { [self] in
            let waits = loads[0].currentWaits(at: .now())
            if isLast { for wait in waits { report.log.record(wait, hasEnded: false) } }
            for announcement in announcements { report.log.add(announcement) }
            let horizon = isLast ? .distantFuture : waits.map(\.from).reduce(readAt, min)
            let outages = report.log.settle(before: horizon).map { ($0.began, MeasureReport.text(of: $0)) }
            return (announcements.map { ($0.time, $0.description) } + outages).sorted { $0.0 < $1.0 }
                .map { "\(report.timeOfDay($0.0))  \($0.1)" }
        }.get()
        lines.forEach(host.print)
    }

    /// Declares lost queues again. The loss of their messages is detected only when a later message is delivered.
    private func replaceMissingQueues() async throws {
        while true {
            try await pause(seconds: 0.5)
            for (load, queue) in zip(loads, queues) {
                guard try await eventLoop.submit({ exchange(&load.lacksQueue, with: false) }).get() else { continue }
                try? await queue.declare()
            }
        }
    }

    /// Stops the load, and waits for the messages in flight.
    private func drain() async throws {
        try await eventLoop.submit { [self] in for load in loads { load.order = .stop } }.get()
        let began = Instant.now()
        var (lowestPending, lastProgress, hasExplained) = (UInt64.max, began, false)
        var lossSeenAt: Instant?
        for round in 1... {
            try await pause(seconds: 0.05)
            let (pending, lost, isOpen, heldUntil) = try await eventLoop.submit { [self] in
                let totals = loads.map { $0.totals() }
                let open = zip(loads, totals).filter { $0.hasUnconfirmed || $1.pending > 0 }.map(\.0)
                if round % 5 == 0 { for load in open { load.sendEndMarker() } }
                let isServed = open.allSatisfy { Instant.now() - $0.lastConfirm < .seconds(2) }
                return (
                    totals.reduce(0) { $0 + $1.pending }, totals.reduce(0) { $0 + $1.lost }, !open.isEmpty,
                    isServed ? open.compactMap(\.heldUntil).max() : nil
                )
            }.get()
            let now = Instant.now()
            if !isOpen {
                // Give missing messages one more second to arrive.
                if lost == 0 || now - (lossSeenAt ?? now) > .seconds(1) { return }
                lossSeenAt = lossSeenAt ?? now
            }
            if pending < lowestPending { (lowestPending, lastProgress) = (pending, now) }
            let deadline = max(
                lastProgress + options.drainTimeout, min(heldUntil ?? .zero, began + LoadLedger.holdTime) + .seconds(2))
            guard now < deadline, !host.isInterrupted() else { return }
            if isOpen, !hasExplained, now - lastProgress > .seconds(2) {
                hasExplained = true
                let reason = heldUntil == nil ? "" : ", which a lost connection may still hold"
                let time = (deadline - now).inSeconds.fixed(0)
                host.print("Waiting up to \(time) s for \(pending.counted("message"))\(reason). Ctrl-C gives up.")
            }
        }
    }

    private func finishReport() -> MeasureReport {
        (report.end, report.longestStall) = (.now(), loads[0].longestPause)
        report.confirms.extend(to: report.end)
        (loads[0].onWait, loads[0].onConfirm) = ({ _ in }, { _, _ in })
        for load in loads {
            report.add(load.finish().totals, sent: load.sent)
            report.blockingReason = report.blockingReason ?? load.blockingReason
        }
        return report
    }

    /// - Returns: the names of the queues that could not be deleted.
    @discardableResult
    private func cleanUp(_ declared: [LoadQueue]? = nil) async -> [String] {
        for load in loads { await load.close() }
        var undeletedQueues: [String] = []
        for queue in declared ?? queues {
            if undeletedQueues.isEmpty, (try? await queue.delete()) != nil { continue }
            undeletedQueues.append(queue.name)
        }
        return undeletedQueues
    }
}
