import Gateway
import GatewayHost
import Hummingbird
import Logging
import NodeRuntime
import Primitives
import QuorumQueue
import Replication
import Topology

/// Moves ready messages while some nodes lack the feature `single_messages`. Each is stored in the destination before
/// it is acknowledged in the source, so a node failure can duplicate a message but not lose it.
struct FetchingMove {
    let view: NodeView

    func move(_ count: Int, from source: String, to destination: String, _ context: ManagementContext) async throws
        -> ChangeReport
    {
        let deadline = Instant.now + SelectedChange.timeLimit
        let vhost = try context.part("vhost")
        let principal = context.principal
        try await view.awaitAuthorization(for: principal, in: vhost) { access, _ in
            _ = access.allows(.write, exchange: "")
        }
        return try await view.withChannel(to: vhost, context) { channel in
            let queue = try await view.read { broker in
                guard let queue = broker.topology.queue(destination, vhost: vhost) else {
                    throw HTTPError(.badRequest, message: "there is no queue '\(destination)'")
                }
                guard let loop = broker.loop, Access(loop, principal, vhost: vhost).allows(.write, exchange: "") else {
                    throw Refusals.accessRefused
                }
                return queue
            }
            var report = ChangeReport()
            defer { context.logChange("moved", count: report.messages, ["destination": "\(destination)"]) }
            while Instant.now < deadline, report.messages < count {
                guard let fetchedMessage = try await channel.ask({ $0.take(from: source, $1) }) else { break }
                do {
                    try await store(fetchedMessage, in: queue)
                } catch {
                    // No consumer processed the message, so the requeue must not count as a failed delivery.
                    try await channel.settle(.requeue(.unused))
                    throw error
                }
                try await channel.settle(.settle)
                report.messages += 1
                report.left =
                    fetchedMessage.remaining == 0 || report.messages == count
                    ? nil : Int(clamping: fetchedMessage.remaining)
            }
            return report
        }
    }

    /// Stores the message only in this queue, regardless of its original routing.
    private func store(_ fetchedMessage: TakenMessage, in queue: QueueRecord) async throws {
        let outcome: RestorationOutcome = try await view.ask(within: NodeView.changeTimeoutAmount) { broker, done in
            guard let loop = broker.loop else { return done(.success(.unknown)) }
            let message = MovedMessage(fetchedMessage, to: queue)
            let restored = try RestoredMessage(message.envelope, due: .zero, now: .now, id: nil)
            loop.restore([restored], into: queue.group) { done(.success($0)) }
        }
        switch outcome {
        case .stored(refused: 0): return
        case .stored: throw HTTPError(.badRequest, message: "queue '\(queue.name)' is full")
        case .unknown:
            throw HTTPError(
                .serviceUnavailable,
                message: "queue '\(queue.name)' did not confirm the message; it may now be in both queues")
        case .alarm(let reason):
            throw HTTPError(.serviceUnavailable, message: "publishers are blocked: \(reason)")
        case .unknownFormat(let format):
            throw HTTPError(.badRequest, message: "a message has the unknown format \(format)")
        case .tooLarge(let limit):
            throw HTTPError(.badRequest, message: "a message is larger than max_message_size (\(limit) bytes)")
        }
    }
}
