import Editing
import Gateway
import GatewayHost
import Hummingbird
import Logging
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The part of a move, or of a redrive of dead letters to their origin queues, that one request performs.
struct SelectedMove {
    enum Goal {
        case queue(String, keepsAddress: Bool)
        case origins(trustsHeaders: Bool)
    }

    private typealias Candidate = (message: BrowsedMessage, moving: MovingMessage)

    let change: SelectedChange
    let goal: Goal

    private var view: NodeView { change.view }
    private var source: QueueRecord { change.queue }

    func run() async throws -> ChangeReport {
        let isTrusted: Bool = try await view.runOperation(
            in: source.vhost, for: change.context.principal, namesPermission: true
        ) {
            operations, _, answer in
            try operations.access.check(.write, exchange: "")
            answer(.success(operations.access.mayImpersonate))
        }
        switch goal {
        case .origins(let trustsHeaders):
            guard isTrusted || !trustsHeaders else {
                throw HTTPError(.unauthorized, message: "'trust_headers' needs the tag administrator or impersonator")
            }
            return try await change.run("returned to their origins", withBodies: true) { messages, report in
                try await redrive(messages, trustsHeaders: trustsHeaders, &report)
            }
        case .queue(let name, let keepsAddress):
            guard var target = try await view.moveTarget(name, in: source.vhost) else {
                throw HTTPError(.badRequest, message: "there is no queue '\(name)'")
            }
            guard target.queue.group != source.group else {
                throw HTTPError(.badRequest, message: "the messages are already in queue '\(name)'")
            }
            target.address =
                keepsAddress
                ? .unchanged
                : try await view.read { [source, queue = target.queue] in
                    MoveOrder.Address(from: source, to: queue, in: $0.topology)
                }
            var change = self.change
            // The deadline is checked only between pages, and a limited queue may take one message at a time.
            if target.isLimited { change.pageLimit = MessageEdit.idLimit }
            return try await change.run("moved", ["destination": "\(name)"], withBodies: true) { messages, report in
                let candidates = convert(
                    messages, for: target.queue.name, target.address, orSkip: SelectedMove.unreadableNote, &report)
                try await move(candidates, to: target, &report)
            }
        }
    }

    private static let unreadableNote = "Some messages cannot be read by this release."
    private static let unverifiedNote =
        "Some messages name an origin that the broker did not record, because they were published or moved with their "
        + "x-death header. Move them to a named queue, or set 'trust_headers'."

    private func convert(
        _ messages: [BrowsedMessage], for queue: String, _ address: MoveOrder.Address, orSkip reason: String,
        _ report: inout ChangeReport
    ) -> [Candidate] {
        messages.sortedByPlace().compactMap { message in
            guard let moving = MovingMessage(message.envelope, id: message.id, delay: message.delay, to: queue, address)
            else {
                report.skip([message.id], reason)
                return nil
            }
            return (message, moving)
        }
    }

    private func redrive(_ messages: [BrowsedMessage], trustsHeaders: Bool, _ report: inout ChangeReport) async throws {
        // Compare names as bytes, because Swift treats canonically equivalent Unicode strings as equal.
        let groups = Dictionary(grouping: messages) { $0.origin.map { Bytes($0) } }.values
        for group in groups.sorted(by: { $0[0].id < $1[0].id }) {
            guard let name = group[0].origin, name.utf8.count <= 255 else {
                report.skip(group.map(\.id), "Some messages have no origin, because no other queue dead-lettered them.")
                continue
            }
            guard !name.hasSameBytes(as: source.name) else {
                try await requeue(group, &report)
                continue
            }
            let reason =
                trustsHeaders ? "Some messages have an incomplete x-death header." : SelectedMove.unverifiedNote
            let address: MoveOrder.Address = trustsHeaders ? .claimedOrigin : .origin
            let candidates = convert(group, for: name, address, orSkip: reason, &report)
            guard !candidates.isEmpty else { continue }
            switch try await view.origin(name, in: source.vhost, for: change.context.principal) {
            case .success(var target):
                target.address = address
                try await move(candidates, to: target, &report)
            case .failure(let obstacle): report.skip(candidates.map(\.message.id), obstacle.sentence)
            }
        }
    }

    /// Handles dead letters that are already in their origin queue.
    private func requeue(_ messages: [BrowsedMessage], _ report: inout ChangeReport) async throws {
        guard change.selection.state == .parked else {
            return report.skip(messages.map(\.id), "Some messages are already in the queue that they came from.")
        }
        try await MessageEdits(view: view).apply(.makeReady, to: messages, of: change, &report)
    }

    private func move(_ candidates: [Candidate], to target: MoveTarget, _ report: inout ChangeReport) async throws {
        let batch = try await prepare(candidates, for: target.queue, &report)
        guard !batch.isEmpty else { return }
        guard !change.isDryRun else {
            if target.drops { report.note("Queue '\(target.queue.name)' stops the move at its length limit.") }
            report.messages += batch.count
            return
        }
        try await send(batch, to: target, &report)
    }

    private func send(_ messages: [Candidate], to target: MoveTarget, _ report: inout ChangeReport) async throws {
        var rest = messages[...]
        while !rest.isEmpty {
            let lengths = rest.lazy.map { $0.moving.content.readyLength }
            let count = try await target.batchSize(of: lengths, deadline: change.roomDeadline, view)
            guard count > 0 else { throw failure(.full, at: target.queue.name, moved: report.messages) }
            try await send(batch: Array(rest.prefix(count)), to: target, &report)
            rest = rest.dropFirst(count)
        }
    }

    /// Moves a batch. Dead letters in transit get a second, because a full target is offered one again and again.
    private func send(batch: [Candidate], to target: MoveTarget, _ report: inout ChangeReport) async throws {
        let (mayBeInTransit, deadline) = (try await change.mayMeetCopiesInTransit(), Instant.now + .seconds(1))
        var rest = try await attempt(batch, to: target, defersWaiting: mayBeInTransit, &report)
        while !rest.isEmpty && Instant.now < deadline {
            try await view.pause(for: .milliseconds(50))
            rest = try await attempt(rest, to: target, defersWaiting: true, &report)
        }
        report.skip(rest.map(\.message.id), ChangeReport.inTransitNote)
    }

    /// - Returns: with `defersWaiting`, the unreserved messages that are still in the source. They are not reported.
    private func attempt(_ batch: [Candidate], to target: MoveTarget, defersWaiting: Bool, _ report: inout ChangeReport)
        async throws -> [Candidate]
    {
        let (source, status, deadline) = (source, change.selection.state, Instant.now + view.changeTimeout)
        let order = MoveOrder(destination: target.queue.id, address: target.address, mustFit: true)
        let outcome: MoveOutcome
        do {
            outcome = try await view.ask { broker, done in
                guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
                MessageMover(loop, from: source, in: status, order).move(
                    batch.map(\.moving), while: { Instant.now < deadline }, { done(.success($0)) })
            }
        } catch is NodeView.Timeout {
            throw failure(.inDoubt, at: target.queue.name, moved: report.messages)
        }
        guard let obstacle = outcome.obstacle else {
            // Do not report a message as skipped if an earlier request has moved it since it was listed.
            let attempted = batch.map(\.message).filter { !$0.isReserved || !outcome.gone.contains($0.id) }
            let unreserved = defersWaiting ? attempted.filter { !$0.isReserved } : []
            let deferred = Set(unreserved.map(\.id)).subtracting(outcome.gone).subtracting(outcome.moved)
            report.count(outcome.moved, of: attempted.map(\.id).filter { !deferred.contains($0) })
            return batch.filter { deferred.contains($0.message.id) }
        }
        report.messages += outcome.moved.count
        // Fail without a cursor, or later messages would overtake the ones that were not moved.
        throw failure(obstacle, at: target.queue.name, moved: report.messages)
    }

    private func prepare(_ candidates: [Candidate], for queue: QueueRecord, _ report: inout ChangeReport) async throws
        -> [Candidate]
    {
        guard queue.type != .stream || change.selection.state != .delayed else {
            report.skip(candidates.map(\.message.id), "Stream '\(queue.name)' cannot delay messages.")
            return []
        }
        let sizeLimit = try await view.read { $0.loop?.configuration.maxMessageSize ?? .max }
        report.skip(
            candidates.filter { $0.moving.bodyLength > sizeLimit }.map(\.message.id),
            "Some messages are larger than max_message_size (\(sizeLimit) bytes).")
        return candidates.filter { $0.moving.bodyLength <= sizeLimit }
    }

    private func failure(_ obstacle: MoveOutcome.Obstacle, at name: String, moved: Int) -> HTTPError {
        var (status, reason): (HTTPResponse.Status, String) =
            switch obstacle {
            case .full: (.badRequest, "queue '\(name)' is full")
            case .destinationGone: (.badRequest, "there is no queue '\(name)'")
            case .alarm(let alarm): (.serviceUnavailable, "publishers are blocked: \(alarm)")
            case .inDoubt: (.serviceUnavailable, "the move to queue '\(name)' was not confirmed; repeat the request")
            }
        if moved > 0 { reason += " (\(moved) moved by this request)" }
        if case .origins = goal, obstacle == .full { reason += "; select an 'origin' to return other queues' messages" }
        return HTTPError(status, message: reason)
    }
}
