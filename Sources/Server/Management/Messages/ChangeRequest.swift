import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import QueueHost
import Topology

/// The members of a request that changes single messages. The query counts too, so that `?dry_run=true` is not ignored.
struct ChangeRequest {
    /// The members that narrow a selection.
    private static let criteria = ["ids", "filter", "text", "origin", "reason", "count", "end"]
    static let selecting = MessageSelection.members + ["all"]

    /// The known members that are not null, under their proper names.
    var members: [String: JSON]
    let unknown: [String]
    let isDryRun: Bool

    var json: JSON { .object(members) }

    init(_ body: JSON, _ request: Request, known: [String]) throws {
        let names = known + ["dry_run"]
        var (members, unknown) = ([String: JSON](), [String]())
        let parameters = request.query.map { JSON.object([String($0.key): .string(String($0.value))]) }
        for case .object(let given) in [body] + parameters {
            for (key, value) in given where value != .null && !key.isEmpty && key != "current" {
                guard let name = key.spelled(as: names) else {
                    unknown.append(String(key.prefix(100)))
                    continue
                }
                if let other = members.updateValue(value, forKey: name), other.text != value.text {
                    throw HTTPError(.badRequest, message: "'\(name)' is given twice")
                }
            }
        }
        self.members = members
        self.unknown = unknown.sorted()
        isDryRun = try JSON.object(members).flag("dry_run") ?? false
    }

    func refuseUnknown() throws {
        if let name = unknown.first { throw HTTPError(.badRequest, message: "unknown field '\(name)'") }
    }

    /// Empty text is no criterion, because a script produces it from a variable that is not set.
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
    /// Whether every node can change single messages.
    func canEditMessages() async throws -> Bool {
        if try await read({ $0.topology.isEnabled(.singleMessages) }) { return true }
        try? await refresh()
        return try await read { $0.topology.isEnabled(.singleMessages) }
    }

    /// Finds the queue that a request's path names, for a user who has this permission. A stream can only be written.
    func editableQueue(_ kind: PermissionKind, _ context: ManagementContext) async throws -> QueueRecord {
        let name = try context.name("name")
        let queue: QueueRecord = try await operate(
            in: try context.part("vhost"), for: context.principal, namesPermission: true
        ) {
            operations, _, answer in
            operations.withQueue(name, kind, answer) { record, _ in answer(.success(record)) }
        }
        guard queue.type != .stream || kind == .write else {
            throw HTTPError(.badRequest, message: "messages cannot be taken out of stream '\(name)'")
        }
        guard try await canEditMessages() else {
            throw HTTPError(.badRequest, message: ClusterFeature.singleMessages.upgradeAdvice)
        }
        return queue
    }
}
