import Hummingbird
import ManagementFormat
import QueueHost
import Topology

/// `POST /api/queues/VHOST/NAME/messages/move`: moves selected messages to another queue, or dead letters to their
/// origins.
struct MessageMoves {
    let view: NodeView

    private static let acceptedFields =
        ChangeRequest.selectionFields + ["destination", "keep_address", "to_origin", "trust_headers"]

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("queues/:vhost/:name/messages/move") { request, context -> ChangeReport in
            let changeRequest = try ChangeRequest(
                try await request.json(context), request, known: MessageMoves.acceptedFields)
            if changeRequest.members["text"] ?? changeRequest.members["filter"] != nil {
                try changeRequest.requireCriterion()
            }
            let goal = try goal(of: changeRequest, context)
            let queue = try await view.editableQueue(.read, context)
            var selection = try MessageSelection(changeRequest.json)
            if selection.count == nil { selection.preferDeliveryOrder() }
            let change = SelectedChange(
                view: view, queue: queue, selection: selection, isDryRun: changeRequest.isDryRun, context: context)
            return try await view.lanes.moves.run { try await SelectedMove(change: change, goal: goal).run() }
        }
    }

    private func goal(of changeRequest: ChangeRequest, _ context: ManagementContext) throws -> SelectedMove.Goal {
        guard try changeRequest.json.flag("to_origin") != true else {
            for name in ["destination", "keep_address"] where changeRequest.members[name] != nil {
                throw HTTPError(.badRequest, message: "'\(name)' and 'to_origin' exclude each other")
            }
            return .origins(trustsHeaders: try changeRequest.json.flag("trust_headers") ?? false)
        }
        let destination = try changeRequest.json.name(of: "destination")
        guard destination != (try context.part("name")) else {
            throw HTTPError(.badRequest, message: "the messages are already in queue '\(destination)'")
        }
        return .queue(destination, keepsAddress: try changeRequest.json.flag("keep_address") ?? false)
    }
}
