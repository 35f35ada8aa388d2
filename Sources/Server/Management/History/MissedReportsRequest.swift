import Foundation
import History
import Primitives

/// Asks a node for the reports, of any node, that the sender has not received.
struct MissedReportsRequest: NodeRequest {
    static let name = "history-missed"

    struct Item: Codable, Sendable {
        var node: UInt16
        var end: Int
        var report: Data

        var dated: DatedReport? { DatedReport(node: NodeID(rawValue: node), end: end, encoded: [UInt8](report)) }
    }

    var gaps: ReportLog.Gaps

    func answer(_ view: NodeView) async throws -> [Item] {
        await view.metricsHistory.history.reports.reports(filling: gaps, byteLimit: MetricsHistoryKeeper.partSize).map {
            Item(node: $0.node.rawValue, end: $0.end, report: Data($0.encoded))
        }
    }
}
