import Editing
import Gateway
import GatewayHost
import Hummingbird
import Logging
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// Applies a change to the selected messages of a queue, page by page, until `timeLimit` has passed.
struct SelectedChange {
    typealias Change = ([BrowsedMessage], inout ChangeReport) async throws -> Void

    static let timeLimit = Interval.seconds(2)

    let view: NodeView
    let queue: QueueRecord
    let selection: MessageSelection
    let isDryRun: Bool
    let context: ManagementContext
    var pageLimit = MessageEditor.batchLimit
    /// The deadline for waiting for consumers to make room in a full queue.
    let roomDeadline = Instant.now + Interval.seconds(10)

    /// Whether the selection can include dead letters in transit, which the queue skips until their targets answer.
    func mayMeetCopiesInTransit() async throws -> Bool {
        guard selection.state == .parked else { return false }
        return try await view.read { [queue] in $0.topology.guardsCopiesInTransit(of: queue) }
    }

    /// - Parameter change: counts or skips each message of a page in the report.
    func run(_ verb: String, _ details: Logger.Metadata = [:], withBodies: Bool, _ change: Change) async throws
        -> ChangeReport
    {
        var report = ChangeReport()
        var failure: (any Error)?
        do { try await scan(into: &report, withBodies: withBodies, change) } catch { failure = error }
        if !isDryRun {
            let details = details.merging(["state": "\(selection.state.name)"]) { existing, _ in existing }
            context.logChange(verb, count: report.messages, details, failure: failure)
        }
        if let failure { throw failure }
        return report
    }

    private func scan(into report: inout ChangeReport, withBodies: Bool, _ change: Change) async throws {
        let deadline = Instant.now + SelectedChange.timeLimit
        var remaining = selection
        var remainingCount = selection.count ?? .max
        repeat {
            let page = try await MessageBrowser(view: view).page(
                of: queue, remaining, limit: max(min(remainingCount, pageLimit), 1), withBodies: withBodies,
                deadline: deadline)
            let messages = Array(page.messages.prefix(remainingCount))
            remainingCount -= messages.count
            let before = report.messages
            if selection.state == .unacknowledged {
                report.skip(messages.map(\.id), "Messages that a consumer holds cannot be changed.")
            } else if !messages.isEmpty {
                try await change(messages, &report)
            }
            let last = remainingCount == 0 ? messages.map(\.id).max() ?? remaining.after : nil
            skipMissing(from: messages, after: remaining.after, through: last ?? page.next ?? selection.end, &report)
            report.scanned = (report.scanned ?? 0) + page.scanned
            report.total = max(page.total - (isDryRun ? 0 : report.messages - before), 0)
            report.end = (last ?? page.end).text
            guard last == nil, let next = page.next else {
                report.next = nil
                return
            }
            report.next = remaining.cursor(after: page)
            remaining.after = next
            remaining.end = page.end
        } while Instant.now < deadline
    }

    /// Reports the requested IDs in a page's range that the page lacks.
    private func skipMissing(
        from page: [BrowsedMessage], after: MessageID, through last: MessageID?, _ report: inout ChangeReport
    ) {
        guard let ids = selection.ids else { return }
        let found = Set(page.map(\.id))
        report.skip(
            ids.filter { $0 > after && $0 <= (last ?? $0) && !found.contains($0) },
            "Some of the IDs name no \(selection.state.name) message that matches the selection.")
    }
}

extension Topology {
    func guardsCopiesInTransit(of queue: QueueRecord) -> Bool {
        isEnabled(.idleDeadLetters) && effectiveArguments(of: queue)["dead-letter-exchange"] != nil
    }
}
