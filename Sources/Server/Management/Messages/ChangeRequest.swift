import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import QueueHost
import Topology

/// The fields of a request that changes messages. Query parameters count too, so `?dry_run=true` is never ignored.
struct ChangeRequest {
    /// The fields that narrow a selection.
    private static let criteria = ["ids", "filter", "text", "origin", "reason", "count", "end"]
    static let selectionFields = MessageSelection.members + ["all"]

    /// The known fields that are not null.
    let members: [String: JSON]
    let isDryRun: Bool

    var json: JSON { .object(members) }

    init(_ body: JSON, _ request: Request, known: [String]) throws {
        var members: [String: JSON] = [:]
        let parameters = request.query.map { JSON.object([String($0.key): .string(String($0.value))]) }
        for case .object(let rawFields) in [body] + parameters {
            for (name, value) in rawFields where value != .null && !name.isEmpty && name != "current" {
                guard known.contains(name) || name == "dry_run" else {
                    throw HTTPError(.badRequest, message: "unknown field '\(name.prefix(100))'")
                }
                if let other = members.updateValue(value, forKey: name), other.text != value.text {
                    throw HTTPError(.badRequest, message: "'\(name)' is given twice")
                }
            }
        }
        self.members = members
        isDryRun = try JSON.object(members).flag("dry_run") ?? false
    }

    /// Blank text does not count as a criterion, because a script with an unset variable would select all messages.
    func requireCriterion() throws {
        let isNarrowed = ChangeRequest.criteria.contains { name in
            members[name].map { $0.string?.allSatisfy(\.isWhitespace) != true } ?? false
        }
        guard try json.flag("all") == true || isNarrowed else {
            throw HTTPError(
                .badRequest,
                message: "select messages with 'ids', 'filter', 'text', 'origin', 'reason' or 'count', or set 'all'")
        }
    }
}

extension NodeView {
    /// Finds the path's queue and checks the user's permission on it. For a stream, only `.write` is accepted.
    func editableQueue(_ kind: PermissionKind, _ context: ManagementContext) async throws -> QueueRecord {
        let name = try context.name("name")
        let queue: QueueRecord = try await runOperation(
            in: try context.part("vhost"), for: context.principal, namesPermission: true
        ) {
            operations, _, answer in
            operations.withQueue(name, kind, answer) { record, _ in answer(.success(record)) }
        }
        guard queue.type != .stream || kind == .write else {
            throw HTTPError(.badRequest, message: "messages cannot be taken out of stream '\(name)'")
        }
        return queue
    }
}
