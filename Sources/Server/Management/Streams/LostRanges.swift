import Gateway
import GatewayHost
import Hummingbird
import NodeTypes
import Primitives
import QueueHost
import StreamLog
import Topology

/// `/api/warren/streams/VHOST/NAME/give-up`: lets the readers of a stream or message history skip lost messages.
struct LostRanges {
    let view: NodeView

    private struct Answer: ResponseEncodable {
        var given_up: UInt64
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("warren/streams/:vhost/:name/give-up") { request, context in
            let body = try await request.json(context)
            guard let first = try body.wholeNumber("from"), let last = try body.wholeNumber("to"), first <= last else {
                throw HTTPError(.badRequest, message: "'from' and 'to' must be the first and the last lost offset")
            }
            try await giveUp(first..<last + 1, of: try StreamPath(view, context))
            return Answer(given_up: last + 1 - first)
        }
    }

    private func giveUp(_ offsets: Range<UInt64>, of stream: StreamPath) async throws {
        let record: QueueRecord = try await stream.runOperation { operations, name, answer in
            operations.withQueue(name, .configure, answer) { record, _ in answer(.success(record)) }
        }
        let topology = try await view.read { $0.topology }
        guard record.type == .stream || StreamSettings(of: record, in: topology).role == .history else {
            throw HTTPError(.badRequest, message: "queue '\(record.name)' is not a stream and has no history")
        }
        let parts = try await view.streamHoldings(of: [record.group])[record.group] ?? []
        if let silentReplica = record.replicas.first(where: { replica in
            !parts.contains { $0.node == replica.node.rawValue }
        }) {
            throw HTTPError(
                .conflict,
                message: "\(Nodes.name(of: silentReplica.node, in: topology)) did not answer and may have the "
                    + "messages; start it, or force the removal of its replica")
        }
        let lost = parts.lost
        guard lost.contains(offsets) else {
            let detail = lost.isEmpty ? "no messages are known to be lost" : "the lost offsets are \(lost)"
            throw HTTPError(.conflict, message: "offsets \(OffsetRanges([offsets])) are not all lost; \(detail)")
        }
        // A replica that has just started may not have recovered the offsets from its files and its log yet.
        if let laggingReplica = parts.first(where: { $0.offsets.upperBound < offsets.upperBound }) {
            throw HTTPError(
                .conflict,
                message:
                    "\(Nodes.name(of: NodeID(laggingReplica.node), in: topology)) has not caught up and may have the "
                    + "messages; try again later")
        }
        try await stream.runOperation { operations, _, answer in operations.giveUp(offsets, of: record, answer) }
    }
}
