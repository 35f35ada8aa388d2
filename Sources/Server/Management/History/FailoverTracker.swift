package import History
import ManagementFormat
import NodeTypes
import PeerLink
package import Primitives
package import Replication

/// Turns a node's journal into failover records, for the elections that this node won.
///
/// A winner that has restarted since the outage began knows no previous leader, so it records nothing.
package struct FailoverTracker: Sendable {
    /// A leader that hands over to another node within this time has not failed.
    private static let handoverLimit = Interval.seconds(1)
    private static let suspicionLimit = 256

    private struct Suspicion {
        var node: NodeID
        var at: Instant
        var reason: SuspicionReason
        /// When the node was reachable again.
        var endedAt: Instant?
    }

    private struct Election {
        var at: Instant
        var lost: LostLeader
    }

    /// The sequence number of the last event that was processed.
    package private(set) var lastEvent: UInt64 = 0
    /// The recent suspicions of node failure, oldest first.
    private var suspicions: [Suspicion] = []
    /// Elections whose first log entry is not committed yet. Each is removed when its leader commits or steps down.
    private var pending: [GroupID: Election] = [:]

    package init() {}

    /// - Parameters:
    ///   - microseconds: converts an instant to the time of the metrics history.
    ///   - queue: the name and virtual host of a group; nil if the queue was deleted.
    /// - Returns: the failovers that these events complete.
    package mutating func process(
        _ records: [EventJournal.Record], microseconds: (Instant) -> Int,
        queue: (GroupID) -> (name: String, vhost: String)?
    ) -> FailoverLog {
        var failovers: [Failover] = []
        for record in records {
            lastEvent = record.sequence
            switch record.event {
            case .nodeSuspected(let node, let reason) where reason != .neverHeard:
                suspicions.append(Suspicion(node: node, at: record.at, reason: reason))
                if suspicions.count > FailoverTracker.suspicionLimit { suspicions.removeFirst() }
            case .nodeUp(let node, _):
                for index in suspicions.indices where suspicions[index].node == node {
                    suspicions[index].endedAt = suspicions[index].endedAt ?? record.at
                }
            case .elected(let group, _, let lost): pending[group] = lost.map { Election(at: record.at, lost: $0) }
            // A leader that has committed nothing has not ended the outage.
            case .steppedDown(let group, _): pending[group] = nil
            case .committed(let group, _):
                guard let election = pending.removeValue(forKey: group),
                    let (reason, stages) = analyze(election, endedAt: record.at)
                else { continue }
                let node = election.lost.node
                let began = max(microseconds(record.at) - stages.total, 0)
                if group == .topology {
                    failovers.append(Failover(ofMetadata: node, reason: reason, began: began, stages))
                } else {
                    let (name, vhost) = queue(group) ?? ("", "")
                    failovers.append(
                        Failover(of: node, reason: reason, began: began, stages, queue: name, vhost: vhost))
                }
            default: continue
            }
        }
        return FailoverLog(observed: failovers)
    }

    /// Splits a failover into its stages. Returns nil for an orderly handover.
    private func analyze(_ election: Election, endedAt: Instant) -> (reason: String, stages: Failover.Stages)? {
        func microseconds(_ instant: Instant) -> Int { Int(instant.nanoseconds / 1_000) }
        let (lost, electedAt) = (election.lost, microseconds(election.at))
        let lostAt = electedAt - Int(lost.gap.nanoseconds / 1_000)
        let unended = suspicions.filter { $0.node == lost.node && $0.endedAt.map(microseconds) ?? lostAt >= lostAt }
        let candidates = unended.map {
            let (reason, duration) = EventView.words(for: $0.reason)
            return LeaderSuspicion(
                reason: reason, suspectedAt: microseconds($0.at), duration: Int(min(duration ?? 0, 1 << 50)))
        }
        let cause = LeaderSuspicion.among(candidates, lostAt: lostAt, electedAt: electedAt)
        let hasFailed = !lost.isUp || cause.map { $0.reason != "stopping" } ?? false
        guard hasFailed || lost.gap >= FailoverTracker.handoverLimit else { return nil }
        let stages = Failover.Stages(
            detection: max(lostAt - (cause?.lastSeenAlive ?? lostAt), 0), election: electedAt - lostAt,
            recovery: max(microseconds(endedAt) - electedAt, 0))
        return (cause?.reason ?? (lost.isUp ? "stepped_down" : "lost"), stages)
    }
}
