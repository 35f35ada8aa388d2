import Editing
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The routes that delete or requeue selected messages, or cancel a job. Like a purge, they need the read permission.
struct MessageEdits {
    let view: NodeView

    private static var unconfirmedError: HTTPError {
        HTTPError(.serviceUnavailable, message: "the queue did not confirm the change; repeat the request")
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.delete("queues/:vhost/:name/messages") { request, context -> ChangeReport in
            let body = try await request.json(context)
            let changeRequest = try ChangeRequest(body, request, known: ChangeRequest.selectionFields + ["key"])
            if changeRequest.members["key"] != nil { return try await cancel(changeRequest, context) }
            return try await edit(.delete, "deleted", changeRequest, context)
        }
        group.post("queues/:vhost/:name/messages/requeue") { request, context -> ChangeReport in
            let changeRequest = try ChangeRequest(
                try await request.json(context), request, known: ChangeRequest.selectionFields)
            return try await edit(.makeReady, "made ready", changeRequest, context)
        }
    }

    private func edit(
        _ action: MessageEdit.Action, _ verb: String, _ changeRequest: ChangeRequest, _ context: ManagementContext
    )
        async throws -> ChangeReport
    {
        let queue = try await view.editableQueue(.read, context)
        try changeRequest.requireCriterion()
        let selection = try MessageSelection(changeRequest.json)
        if case .makeReady = action, selection.state == .ready {
            throw HTTPError(.badRequest, message: "'state' must be delayed or parked")
        }
        let change = SelectedChange(
            view: view, queue: queue, selection: selection, isDryRun: changeRequest.isDryRun, context: context)
        return try await change.run(verb, withBodies: false) { messages, report in
            try await apply(action, to: messages, of: change, &report)
        }
    }

    func apply(
        _ action: MessageEdit.Action, to messages: [BrowsedMessage], of change: SelectedChange,
        _ report: inout ChangeReport
    ) async throws {
        // A ready message in the delay queue would not be forwarded, and would block the messages behind it.
        guard action != .makeReady || !change.queue.isDelayQueue else {
            throw HTTPError(.badRequest, message: "the messages of '\(change.queue.name)' cannot be requeued")
        }
        let (ids, group, status) = (messages.map(\.id), change.queue.group, change.selection.state)
        guard !change.isDryRun else { return report.count(messages.filter { !$0.isReserved }.map(\.id), of: ids) }
        let drops = try await view.read { MoveTarget(change.queue, in: $0.topology).drops }
        let (mayBeFull, mayBeInTransit) = (action == .makeReady && drops, try await change.mayMeetCopiesInTransit())
        var remainingIDs = ids
        var lastProgressAt = Instant.now
        while true {
            let changed = try await send(action, in: status, ids: remainingIDs, to: group)
            let deferred =
                mayBeFull || mayBeInTransit
                ? try await stillPresent(among: remainingIDs, except: changed, of: change) : []
            report.count(changed, of: remainingIDs.filter { !deferred.contains($0) })
            guard !deferred.isEmpty else { return }
            if !changed.isEmpty { lastProgressAt = .now }
            // Wait up to a second without progress for room or for answers, and never beyond the request's deadline.
            guard Instant.now < min(lastProgressAt + .seconds(1), change.roomDeadline) else {
                guard mayBeFull else { return report.skip(deferred.sorted(), ChangeReport.inTransitNote) }
                throw HTTPError(
                    .badRequest,
                    message: "queue '\(change.queue.name)' is full, and would drop other messages for the rest "
                        + (mayBeInTransit ? "or they are on their way to a target queue " : "")
                        + "(\(report.messages) made ready by this request)")
            }
            remainingIDs = deferred.sorted()
            try await view.pause(for: .milliseconds(10))
        }
    }

    private func send(_ action: MessageEdit.Action, in status: MessageStatus, ids: [MessageID], to group: GroupID)
        async throws -> [MessageID]
    {
        let deadline = Instant.now + view.changeTimeout
        let changed: [MessageID]? = try await view.ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            MessageEditor(loop, queue: group).edit(
                action, in: status, ids: ids, mustFit: true, while: { Instant.now < deadline }, { done(.success($0)) })
        }
        guard let changed else { throw MessageEdits.unconfirmedError }
        return changed
    }

    /// Returns the messages that an edit did not change, although they are still in the queue and not reserved.
    private func stillPresent(among ids: [MessageID], except changed: [MessageID], of change: SelectedChange)
        async throws
        -> Set<MessageID>
    {
        guard changed.count < ids.count else { return [] }
        var selection = MessageSelection(state: change.selection.state)
        selection.ids = Set(ids).subtracting(changed).sorted()
        let page = try await MessageBrowser(view: view).page(
            of: change.queue, selection, limit: ids.count, withBodies: false, deadline: .now + SelectedChange.timeLimit)
        return Set(page.messages.filter { !$0.isReserved }.map(\.id))
    }

    /// Deletes or requeues all parked messages page by page, if a bulk command could make the queue drop messages, or
    /// take dead letters that are in transit. Returns false if the caller must send that command instead.
    func editAllParked(_ action: MessageEdit.Action, _ context: ManagementContext) async throws -> Bool {
        let (vhost, name) = (try context.part("vhost"), try context.part("name"))
        let needsPages = try await view.read { broker in
            let topology = broker.topology
            guard let queue = topology.queue(name, vhost: vhost) else { return false }
            let drops = MoveTarget(queue, in: topology).drops
            return topology.guardsCopiesInTransit(of: queue) || action == .makeReady && (drops || queue.isDelayQueue)
        }
        guard needsPages else { return false }
        let queue = try await view.editableQueue(.read, context)
        var selection = MessageSelection(state: .parked)
        var isIncomplete = false
        repeat {
            let change = SelectedChange(
                view: view, queue: queue, selection: selection, isDryRun: false, context: context)
            let verb = action == .delete ? "deleted" : "made ready"
            let report = try await change.run(verb, withBodies: false) { messages, report in
                try await apply(action, to: messages, of: change, &report)
            }
            if report.notes?.contains(ChangeReport.inTransitNote) == true { isIncomplete = true }
            guard let next = report.next.flatMap({ UInt64($0).map(MessageID.init(rawValue:)) }) else {
                guard isIncomplete else { return true }
                throw HTTPError(
                    .serviceUnavailable,
                    message: "some dead letters were not \(verb), because a target queue has not answered")
            }
            (selection.after, selection.end) = (next, report.end.flatMap { UInt64($0).map(MessageID.init(rawValue:)) })
        } while true
    }

    private func cancel(_ change: ChangeRequest, _ context: ManagementContext) async throws -> ChangeReport {
        let queue = try await view.editableQueue(.read, context)
        if let name = ChangeRequest.selectionFields.first(where: { change.members[$0] != nil }) {
            throw HTTPError(.badRequest, message: "'key' and '\(name)' exclude each other")
        }
        let text = try change.members["key"]?.integer.map { String($0) } ?? change.json.text(of: "key")
        guard let key = try await view.read({ JobKey(text: text, of: queue, in: $0.topology) }) else {
            throw HTTPError(
                .badRequest, message: "queue '\(queue.name)' has no job keys: it lacks 'x-message-deduplication'")
        }
        guard !change.isDryRun else { return ChangeReport(messages: try await isWaiting(key, in: queue) ? 1 : 0).brief }
        do {
            let count = try await cancel(key, in: queue) ? 1 : 0
            context.logChange("cancelled", count: count)
            return ChangeReport(messages: count).brief
        } catch {
            context.logChange("cancelled", count: 0, failure: error)
            throw error
        }
    }

    private func isWaiting(_ key: JobKey, in queue: QueueRecord) async throws -> Bool {
        // A job that becomes due between the two reads is found by the second.
        for state in [MessageStatus.delayed, .ready] {
            var selection = MessageSelection(state: state)
            selection.job = key
            let page = try await MessageBrowser(view: view)
                .page(of: queue, selection, limit: 1, withBodies: false, deadline: .now)
            if let job = page.messages.first { return !job.isReserved }
        }
        return false
    }

    private func cancel(_ key: JobKey, in queue: QueueRecord) async throws -> Bool {
        let deadline = Instant.now + view.changeTimeout
        let isRemoved: Bool? = try await view.ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            MessageEditor(loop, queue: queue.group).cancel(
                key, while: { Instant.now < deadline }, { done(.success($0)) })
        }
        guard let isRemoved else { throw MessageEdits.unconfirmedError }
        return isRemoved
    }
}
