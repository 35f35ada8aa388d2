import Foundation
import Gateway
import GatewayHost
import History
import NodeRuntime
import Primitives
import Replication
import Topology

/// Maintains this node's copy of the cluster's metrics history. It broadcasts local samples, records those of other
/// nodes, and fetches from its peers the samples that it has missed.
actor MetricsHistoryKeeper {
    /// How long to wait for the other nodes' reports, in milliseconds.
    private static let reportTimeout = 1_500
    /// The bytes of metrics history to fetch per request. Replication shares the peer link.
    static let partSize = 512 << 10

    /// How often the journal is checked for failovers. A new leader may fail before its next regular report.
    private static let journalInterval = Duration.milliseconds(500)
    /// The maximum number of times that a message is sent to a reachable node that does not answer.
    private static let maxAttempts = 3
    /// One round in this many repeats the failover log and asks for missed reports, even if nothing seems missing.
    private static let repairRounds: UInt64 = 12
    /// A report that is dated more than this many seconds ahead comes from a wrong clock, and counts as undated.
    private static let clockTolerance = 60

    private(set) var history: ClusterHistory
    private var reporter = Reporter()
    /// The peer with the longest metrics history, if that is longer than this node's.
    private var oldestPeer: ReportRequest.Sender?

    /// This node's ID, set at its first report. It identifies the reports that the node receives from itself.
    private var local: NodeID?

    /// How far this node's clock is ahead of the cluster's, in milliseconds.
    private var clockError = 0
    /// The number of remaining rounds in which peers are asked for missed reports.
    private var fetchRoundsLeft = 0
    /// The metadata version at which deleted queues' series were last pruned; nil if a backfill may have restored some.
    private var prunedVersion: UInt64?

    nonisolated let isOn: Bool

    /// - Parameter limit: in bytes; 0 for no history.
    init(limit: Int) {
        history = ClusterHistory(limit: limit)
        isOn = limit > 0
    }

    /// Samples and reports at every interval, until the task is cancelled.
    func run(_ view: NodeView) async throws {
        guard isOn else { return }
        let interval = ClusterHistory.interval * 1_000
        for round in UInt64(0)... {
            let error = Int(try await view.read { $0.mainShard.clockError })
            // Correct for the clock error, so that all nodes report at the same moments.
            clockError = error
            let end = (now() / interval + 1) * interval
            try await Task.sleep(for: .milliseconds(min(end - now(), interval)))
            let reading = try await view.reading(after: reporter.lastEvent, round: round)
            let clock = WallClock()
            let (shared, local) = reporter.report(reading) { (Int(clock.microseconds(at: $0) / 1_000) - error) / 1_000 }
            history.record(local)
            var request = ReportRequest(report: Data(shared.encoded), sender: sender(reading.node))
            // After the clocks were set back, a dated report would be taken for a duplicate.
            if end / 1_000 > history.times?.upperBound ?? 0 {
                request.origin = ReportRequest.Origin(node: reading.node.rawValue, end: end / 1_000)
            }
            if round % MetricsHistoryKeeper.repairRounds == 0 {
                request.failovers = Data(history.failovers.encoded)
                fetchRoundsLeft = max(fetchRoundsLeft, 1)
            }
            // A process stall makes the request time out, which must not end the sampling loop.
            _ = try? await view.askAllNodes(request)
            let timeout = MetricsHistoryKeeper.reportTimeout
            try await Task.sleep(for: .milliseconds(min(end + timeout - now(), timeout)))
            // Backfill before closing the interval, or a newly started node would record idle queues as empty.
            await backfill(view)
            await fetchMissedReports(view, through: end / 1_000, nodes: reading.topology.nodes.count)
            pruneDeletedSubjects(reading)
            history.close(at: end / 1_000)
        }
    }

    /// The cluster's time, in milliseconds since 1970.
    private func now() -> Int { Int(clamping: WallClock().microseconds(at: .now) / 1_000) - clockError }

    /// Asks the peers for missing reports while a node is silent, and for a few rounds after that or after a stall.
    private func fetchMissedReports(_ view: NodeView, through end: Int, nodes: Int) async {
        let reporters = history.reports.reporters(at: end)
        if reporters.count < nodes || history.times?.upperBound != end - ClusterHistory.interval {
            fetchRoundsLeft = MetricsHistoryKeeper.maxAttempts
        }
        guard fetchRoundsLeft > 0 else { return }
        for peer in reporters.shuffled() where peer != local {
            let request = MissedReportsRequest(gaps: history.gaps(through: end))
            // More than one timeout could delay this node's next report.
            guard let missedReports = try? await view.ask(peer, request, within: .milliseconds(1_800)) else { return }
            for report in missedReports.compactMap(\.dated) { try? history.record(report) }
            if !missedReports.isEmpty { fetchRoundsLeft = MetricsHistoryKeeper.maxAttempts }
        }
        fetchRoundsLeft -= 1
    }

    /// Records the failovers that this node observes and sends them to the other nodes, until the task is cancelled.
    func trackFailovers(_ view: NodeView) async throws {
        guard isOn else { return }
        try await catchUp(view)
        var tracker = FailoverTracker()
        var attemptsLeft = 0
        while true {
            let (records, topology, error) = try await view.read { [after = tracker.lastEvent] broker in
                let shard = broker.mainShard
                return (shard.journal.records(after: after), broker.topology, Int(shard.clockError))
            }
            let clock = WallClock()
            let newFailovers = tracker.process(
                records, microseconds: { Int(clamping: clock.microseconds(at: $0)) - error * 1_000 },
                queue: { topology.queue(group: $0).map { ($0.name, $0.vhost) } })
            if !newFailovers.isEmpty { history.record(newFailovers) }
            let hasNewPeer = records.contains { if case .nodeUp = $0.event { true } else { false } }
            if !newFailovers.isEmpty || (hasNewPeer && !history.failovers.isEmpty) {
                attemptsLeft = MetricsHistoryKeeper.maxAttempts
            }
            if attemptsLeft > 0 { attemptsLeft = await broadcastFailovers(view) ? 0 : attemptsLeft - 1 }
            try await Task.sleep(for: MetricsHistoryKeeper.journalInterval)
        }
    }

    /// Fetches the history as soon as this node is back in the cluster. A rolling restart can replace all nodes
    /// between two regular reports.
    private func catchUp(_ view: NodeView) async throws {
        var pause = Duration.milliseconds(10)
        while try await !view.read({ $0.mainShard.isMetadataCurrent }) {
            try await Task.sleep(for: pause)
            pause = min(pause + .milliseconds(1), MetricsHistoryKeeper.journalInterval)
        }
        for _ in 0..<MetricsHistoryKeeper.maxAttempts {
            let isComplete = await broadcastFailovers(view, isStarting: true)
            await backfill(view)
            if isComplete { return }
            // Retry later, because `askAllNodes` skips nodes that have also just started.
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// Sends the failover log and this node's history extent to all reachable nodes. Returns whether all answered.
    @discardableResult
    fileprivate func broadcastFailovers(_ view: NodeView, isStarting: Bool = false) async -> Bool {
        let state = try? await view.read { broker in
            (node: broker.nodeID, reachable: broker.topology.nodes.count { broker.isUp($0.id) })
        }
        guard let state else { return false }
        let request = ReportRequest(
            report: Data(Report().encoded), sender: sender(state.node), failovers: Data(history.failovers.encoded),
            starting: isStarting ? state.node.rawValue : nil)
        return ((try? await view.askAllNodes(request))?.count ?? 0) >= state.reachable
    }

    private func sender(_ node: NodeID) -> ReportRequest.Sender? {
        local = node
        return history.beginning.map { ReportRequest.Sender(node: node.rawValue, began: $0, size: history.size) }
    }

    fileprivate func receive(_ request: ReportRequest) throws {
        let encoded = [UInt8](request.report)
        if let origin = request.origin, origin.end <= now() / 1_000 + MetricsHistoryKeeper.clockTolerance,
            let dated = DatedReport(node: NodeID(rawValue: origin.node), end: origin.end, encoded: encoded)
        {
            try history.record(dated)
        } else {
            history.record(try Report(decoding: Bytes(encoded)))
        }
        // An undecodable failover log from a later release is ignored.
        let failovers = request.failovers.flatMap { try? FailoverLog(decoding: Bytes([UInt8]($0))) }
        if let failovers, failovers != history.failovers { history.record(failovers) }
        guard let sender = request.sender, sender.node != local?.rawValue else { return }
        if sender.began < min(oldestPeer?.began ?? .max, history.times?.lowerBound ?? .max) { oldestPeer = sender }
    }

    private func pruneDeletedSubjects(_ reading: NodeSample) {
        let topology = reading.topology
        let connections = reporter.connections
        defer { prunedVersion = topology.generation }
        history.forget(checksQueueSeries: prunedVersion != topology.generation) { subject in
            switch subject {
            case .cluster: false
            case .queue(let group): topology.isDeleted(group)
            case .connection(let name): connections[name] == nil
            case .node(let node): reading.isMetadataCurrent && topology.node(node) == nil
            case .virtualHost(let name):
                reading.isMetadataCurrent && topology.virtualHost(String(decoding: name)) == nil
            case .exchange(let vhost, let name):
                reading.isMetadataCurrent
                    && topology.exchange(String(decoding: name), vhost: String(decoding: vhost)) == nil
            }
        }
    }

    /// Fetches older samples from the peer with the longest history. Its next report triggers a retry on failure.
    private func backfill(_ view: NodeView) async {
        defer { oldestPeer = nil }
        guard let oldestPeer, oldestPeer.began < history.times?.lowerBound ?? .max else { return }
        let parts = min(max(oldestPeer.size, 0), history.limit) / MetricsHistoryKeeper.partSize + 1
        for part in 0..<parts {
            let request = HistoryPartRequest(part: part, parts: parts)
            guard
                let answer = try? await view.ask(
                    NodeID(rawValue: oldestPeer.node), request, within: .milliseconds(1_800)),
                let extract = try? Extract(decoding: Bytes([UInt8](answer)))
            else { return }
            history.adopt(extract)
            prunedVersion = nil
        }
        history.reach(backTo: oldestPeer.began)
    }
}

struct ReportRequest: NodeRequest {
    static let name = "history-report"

    /// The extent of the sender's metrics history.
    struct Sender: Codable, Sendable {
        var node: UInt16
        /// The start of the history, in seconds since 1970.
        var began: Int
        /// In bytes.
        var size: Int
    }

    struct Origin: Codable, Sendable {
        var node: UInt16
        /// The end of the report's interval, in seconds since 1970.
        var end: Int
    }

    var report: Data
    var origin: Origin?
    /// The sender is omitted while its metrics history is empty.
    var sender: Sender?
    /// The sender's encoded `FailoverLog`.
    var failovers: Data?
    /// The sender's ID, if it has just started and asks the other nodes for their failover logs and history extents.
    var starting: UInt16?

    func answer(_ view: NodeView) async throws -> Bool {
        guard view.metricsHistory.isOn else { return false }
        try await view.metricsHistory.receive(self)
        if let starting, try await view.read({ $0.nodeID.rawValue }) != starting {
            await view.metricsHistory.broadcastFailovers(view)
        }
        return true
    }
}

struct HistoryPartRequest: NodeRequest {
    static let name = "history-part"

    var part: Int
    var parts: Int

    func answer(_ view: NodeView) async throws -> Data {
        Data(await view.metricsHistory.history.extract(part: part, of: parts).encoded)
    }
}

/// Asks a node for the metrics history of the named connections. It reports only those that it serves.
struct ConnectionHistoryRequest: NodeRequest {
    static let name = "history-connections"

    struct Answer: Codable, Sendable {
        var node: String
        var extract: Data
    }

    var names: [String]

    func answer(_ view: NodeView) async throws -> Answer {
        let extract = await view.metricsHistory.history.extract(names.map { .connection($0) })
        return Answer(
            node: try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }, extract: Data(extract.encoded))
    }
}
