import Hummingbird
import ManagementFormat
import QueueHost
import Topology

/// `POST /api/queues/VHOST/NAME/messages/move`: moves selected messages to another queue, or dead letters to their
/// origins. `…/NAME/move` does the same, but older nodes ignore its selection and `dry_run`.
struct MessageMoves {
    let view: NodeView

    private static let acceptedFields =
        ChangeRequest.selectionFields + ["destination", "keep_address", "to_origin", "trust_headers"]

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("queues/:vhost/:name/messages/move") { request, context -> ChangeReport in
            let changeRequest = try ChangeRequest(
                try await request.json(context), request, known: MessageMoves.acceptedFields)
            try changeRequest.refuseUnknown()
            if changeRequest.members["text"] ?? changeRequest.members["filter"] != nil {
                try changeRequest.requireCriterion()
            }
            return try await moveSelected(changeRequest, to: try goal(of: changeRequest, context), context)
        }
        group.post("queues/:vhost/:name/move") { request, context -> ChangeReport in
            var changeRequest = try ChangeRequest(
                try await request.json(context), request, known: MessageMoves.acceptedFields)
            // Released versions ignored `count`, so a script may pass -1 or "all" for no limit.
            do { _ = try changeRequest.json.wholeNumber("count") } catch { changeRequest.members["count"] = nil }
            var report = try await move(changeRequest, to: try goal(of: changeRequest, context), context)
            // Earlier releases ignored unknown fields, so they cause only a note.
            for name in changeRequest.unknown { report.note("The unknown field '\(name)' was ignored.") }
            guard changeRequest.takesAll else { return report }
            if report.next != nil, report.total != 0 { report.left = report.total }
            return report.brief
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

    private func move(_ change: ChangeRequest, to goal: SelectedMove.Goal, _ context: ManagementContext) async throws
        -> ChangeReport
    {
        guard case .queue(let destination, _) = goal else { return try await moveSelected(change, to: goal, context) }
        if change.takesFromHead, !(try await view.canEditMessages()) {
            let count = Int(clamping: try change.json.wholeNumber("count") ?? .max)
            return try await FetchingMove(view: view).move(count, from: context.part("name"), to: destination, context)
        }
        return try await moveSelected(change, to: goal, isCompatible: true, context)
    }

    /// - Parameter isCompatible: whether to behave as the clients of older releases expect.
    private func moveSelected(
        _ changeRequest: ChangeRequest, to goal: SelectedMove.Goal, isCompatible: Bool = false,
        _ context: ManagementContext
    ) async throws -> ChangeReport {
        let queue = try await view.editableQueue(.read, context)
        var selection = try MessageSelection(changeRequest.json)
        if selection.count == nil { try await selection.preferDeliveryOrder(view) }
        let change = SelectedChange(
            view: view, queue: queue, selection: selection, isDryRun: changeRequest.isDryRun, context: context)
        let takesAll = isCompatible && changeRequest.takesAll
        return try await view.lanes.moves.run {
            try await SelectedMove(change: change, goal: goal, mayDrop: isCompatible, takesAll: takesAll).run()
        }
    }
}

extension ChangeRequest {
    fileprivate var takesAll: Bool { Array(members.keys) == ["destination"] }

    /// Whether the request can be served by fetching messages as a consumer does.
    fileprivate var takesFromHead: Bool {
        let compatibleFields = ["destination", "to_origin", "count", "all", "dry_run"]
        return !isDryRun
            && members.allSatisfy { compatibleFields.contains($0.key) || ($0.key == "state" && $0.value == "ready") }
    }
}
