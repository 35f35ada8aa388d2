import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// Reads the messages of a queue at its leader, and retries across failovers. The caller checks permissions.
struct MessageBrowser {
    let view: NodeView

    private static let retryDelay = Interval.milliseconds(50)
    /// The longer retry delay after a damaged log entry, because each read of it is logged.
    private static let repairDelay = Interval.seconds(1)

    /// Returns up to `limit` selected messages by ascending ID. The page also ends at its size limit and soon after
    /// `deadline`, so it can be empty although `next` is set. It always makes progress.
    ///
    /// - Throws: 400 for a stream, 404 for a deleted queue, 503 without progress.
    func page(
        of queue: QueueRecord, _ selection: MessageSelection, limit: Int, withBodies: Bool, deadline: Instant
    ) async throws -> BrowsedPage {
        try await page(of: queue, selection, limit: limit, goal: withBodies ? .bodies : .descriptions, until: deadline)
    }

    func page(
        of queue: QueueRecord, _ selection: MessageSelection, limit: Int, goal: ScanGoal, until deadline: Instant
    ) async throws -> BrowsedPage {
        guard queue.type != .stream else {
            throw HTTPError(.badRequest, message: "'\(queue.name)' is a stream, whose messages are read by offset")
        }
        var scan = LeaderScan(queue: queue.group, selection: selection, goal: goal, limit: limit)
        var page = try await run(scan, retryingUntil: .now + view.changeTimeout)
        scan.selection.end = page.end
        while let next = page.next, !page.isFull(limit: limit), Instant.now < deadline {
            scan.selection.after = next
            scan.limit = limit - page.messages.count
            // Return the partial page. If the failure persists, the request for the next page reports it.
            guard let nextPage = try? await run(scan, retryingUntil: deadline) else { break }
            page.extend(by: nextPage)
        }
        return page
    }

    private func run(_ scan: LeaderScan, retryingUntil deadline: Instant) async throws -> BrowsedPage {
        var problem = "the queue has no leader, or its leader did not answer in time"
        repeat {
            do {
                guard let node = try await remoteLeader(of: scan.queue) else { return try await scan.run(view) }
                return try await scan.run(at: node, view)
            } catch MessageScan.Failure.unreadable(let id) {
                problem =
                    "message \(id.text) cannot be read from the leader's disk; "
                    + "try again after its repair, or skip it with after=\(id.endOfEntry.text)"
                try await view.pause(for: Self.repairDelay)
            } catch MessageScan.Failure.notLeader, is NodeView.Timeout {
                // A scan changes nothing, so it can be repeated at the next leader.
                try await view.pause(for: Self.retryDelay)
            }
        } while Instant.now < deadline
        throw HTTPError(.serviceUnavailable, message: problem)
    }

    /// The node to ask; nil for this node. Without a leader, any member is asked, which speeds up the election.
    private func remoteLeader(of group: GroupID) async throws -> NodeID? {
        try await view.read { broker in
            guard let queue = broker.topology.queue(group: group) else { throw HTTPError(.notFound) }
            let leader = broker.leader(of: group).node.flatMap { broker.isUp($0) ? $0 : nil }
            guard let node = leader ?? queue.members.filter({ broker.isUp($0) }).randomElement(), node != broker.nodeID
            else { return nil }
            return node
        }
    }
}
