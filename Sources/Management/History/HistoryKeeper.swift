import Foundation
import Gateway
import History
import Primitives
import Replication
import Topology

/// Keeps the cluster's history on this node: reports what the node sees, takes what the others report, and gathers from
/// them what happened before it started.
actor HistoryKeeper {
    /// How long the others' reports are waited for, in milliseconds.
    private static let reportPatience = 1_500
    /// Bytes of the history that are asked for at once: queues share the link.
    private static let partSize = 512 << 10

    private(set) var history: ClusterHistory
    private var reporter = Reporter()
    /// The node whose history goes furthest back, if further than this one's.
    private var elder: ReportQuestion.Sender?

    nonisolated let isOn: Bool

    /// - Parameter limit: in bytes; 0 for no history.
    init(limit: Int) {
        history = ClusterHistory(limit: limit)
        isOn = limit > 0
    }

    /// Until the task is cancelled.
    func run(_ view: NodeView) async throws {
        guard isOn else { return }
        let interval = ClusterHistory.interval * 1_000
        for round in UInt64(0)... {
            let error = Int(try await view.look { $0.replication.shard.clockError })
            // All nodes report at the same moments, also one whose clock is wrong.
            func now() -> Int { Int(clamping: WallClock().microseconds(at: .now) / 1_000) - error }
            let end = (now() / interval + 1) * interval
            try await Task.sleep(for: .milliseconds(min(end - now(), interval)))
            let reading = try await view.reading(since: reporter.lastReading, after: reporter.lastEvent, round: round)
            let clock = WallClock()
            let (shared, own) = reporter.report(reading) { (Int(clock.microseconds(at: $0) / 1_000) - error) / 1_000 }
            history.take(own)
            let sender = history.times.map {
                ReportQuestion.Sender(node: reading.node.rawValue, began: $0.lowerBound, size: history.size)
            }
            // After this process has stood still, time limits are over: the next round is like any other.
            _ = try? await view.askAll(ReportQuestion(report: Data(shared.encoded), sender: sender))
            let patience = HistoryKeeper.reportPatience
            try await Task.sleep(for: .milliseconds(min(end + patience - now(), patience)))
            // First, or a node that has just started would note that the queues at rest hold nothing.
            await gather(view)
            forgetWhatIsGone(reading)
            history.close(at: end / 1_000)
        }
    }

    fileprivate func take(_ report: Report, from sender: ReportQuestion.Sender?) {
        history.take(report)
        guard let sender, sender.began < min(elder?.began ?? .max, history.times?.lowerBound ?? .max) else { return }
        elder = sender
    }

    private func forgetWhatIsGone(_ reading: NodeReading) {
        let (topology, connections) = (reading.topology, reporter.connections)
        history.forget { subject in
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

    /// Where a part does not come, the elder's next report has it tried again.
    private func gather(_ view: NodeView) async {
        defer { elder = nil }
        guard let elder, elder.began < history.times?.lowerBound ?? .max else { return }
        let parts = min(max(elder.size, 0), history.limit) / HistoryKeeper.partSize + 1
        for part in 0..<parts {
            let question = HistoryPartQuestion(part: part, parts: parts)
            guard
                let answer = try? await view.ask(NodeID(rawValue: elder.node), question, within: .milliseconds(1_800)),
                let extract = try? Extract(decoding: Bytes([UInt8](answer)))
            else { return }
            history.adopt(extract)
        }
        history.reach(backTo: elder.began)
    }
}

/// Brings a node what another has seen.
struct ReportQuestion: PeerQuestion {
    static let name = "history-report"

    /// What a node's history is like.
    struct Sender: Codable, Sendable {
        var node: UInt16
        /// Seconds since 1970.
        var began: Int
        /// In bytes.
        var size: Int
    }

    var report: Data
    /// Nil while its history is empty.
    var sender: Sender?

    func answer(_ view: NodeView) async throws -> Bool {
        guard view.keeper.isOn else { return false }
        await view.keeper.take(try Report(decoding: Bytes([UInt8](report))), from: sender)
        return true
    }
}

/// Asks a node for a part of its history.
struct HistoryPartQuestion: PeerQuestion {
    static let name = "history-part"

    var part: Int
    var parts: Int

    func answer(_ view: NodeView) async throws -> Data {
        Data(await view.keeper.history.extract(part: part, of: parts).encoded)
    }
}

/// Asks a node for the history of those of these connections that it has.
struct ConnectionHistoryQuestion: PeerQuestion {
    static let name = "history-connections"

    struct Answer: Codable, Sendable {
        var node: String
        var extract: Data
    }

    var names: [String]

    func answer(_ view: NodeView) async throws -> Answer {
        let extract = await view.keeper.history.extract(names.map { .connection($0) })
        return Answer(
            node: try await view.look { Nodes.name(of: $0.nodeID, in: $0.topology) }, extract: Data(extract.encoded))
    }
}
