import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Primitives
import QuorumQueue
import Replication
import Topology

/// A queue that receives moved or imported messages.
struct MoveTarget: Sendable {
    /// Why dead letters cannot return to a queue.
    struct Obstacle: Error {
        let sentence: String
    }

    let queue: QueueRecord
    /// The exchange and routing key that moved messages are given.
    var address = MoveOrder.Address.destination
    private let maxLength: Int
    private let maxBytes: Int
    private let dropsHead: Bool

    var isLimited: Bool { maxLength < .max || maxBytes < .max }
    /// Whether the queue makes room for new messages by dropping others.
    var drops: Bool { isLimited && dropsHead }

    init(_ queue: QueueRecord, in topology: Topology) {
        self.queue = queue
        let arguments = topology.effectiveArguments(of: queue)
        func limit(_ name: String) -> Int {
            guard queue.type != .stream, case .int(let value)? = arguments[name], value >= 0 else { return .max }
            return Int(clamping: value)
        }
        maxLength = limit("max-length")
        maxBytes = limit("max-length-bytes")
        dropsHead = (arguments["overflow"] ?? .string("drop-head")) == .string("drop-head")
    }

    /// How many of the messages with these body lengths can be sent at once; 0 if the queue would drop messages.
    /// A delayed message takes no room, and has the length nil.
    ///
    /// - Parameter deadline: until then, wait up to a second for the consumers of a full queue to make room.
    func batchSize(of lengths: some Collection<Int?>, deadline: Instant, _ view: NodeView) async throws
        -> Int
    {
        guard isLimited else { return lengths.count }
        if case let delayed = lengths.prefix(while: { $0 == nil }).count, delayed > 0 { return delayed }
        let waitLimit = min(deadline, Instant.now + Interval.seconds(1))
        while let numbers = try await leaderNumbers(areRequired: drops, view) {
            var bytes = maxBytes - (numbers.message_bytes_ready ?? numbers.message_bytes)
            var count = 0
            for length in lengths.prefix(max(maxLength - numbers.messages_ready, 0)) {
                guard let length, length <= bytes else { break }
                bytes -= length
                count += 1
            }
            if count > 0 { return count }
            guard numbers.consumers > 0, numbers.messages_ready > 0, Instant.now < waitLimit else {
                return drops ? 0 : 1
            }
            try await view.pause(for: .milliseconds(10))
        }
        return 1
    }

    /// Returns nil if the queue is gone, or if no leader answers and the numbers are not required.
    private func leaderNumbers(areRequired: Bool, _ view: NodeView) async throws -> QueueStatistics? {
        let request = QueuesRequest(groups: [queue.group.rawValue])
        let numbers = try await view.askAllNodes(request).joined().first
        guard numbers == nil, areRequired else { return numbers }
        // Wait until the queue has elected a leader.
        let exists: Bool = try await view.ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            let isKnown = broker.topology.queue(queue.name, vhost: queue.vhost)?.group == queue.group
            guard isKnown else { return done(.success(false)) }
            loop.queues.counts(of: queue) { _ in done(.success(true)) }
        }
        guard exists else { return nil }
        if let numbers = try await view.askAllNodes(request).joined().first { return numbers }
        throw HTTPError(.serviceUnavailable, message: "queue '\(queue.name)' did not answer; repeat the request")
    }
}

extension NodeView {
    /// Looks a queue up, and confirms that the metadata is current before it reports the queue as missing.
    func moveTarget(_ name: String, in vhost: String) async throws -> MoveTarget? {
        let find: @Sendable (NodeBroker) -> MoveTarget? = { broker in
            broker.topology.queue(name, vhost: vhost).flatMap {
                $0.isDelayQueue ? nil : MoveTarget($0, in: broker.topology)
            }
        }
        if let target = try await read(find) { return target }
        try await refresh()
        return try await read(find)
    }

    /// Finds a dead letter's origin queue. The request does not name that queue, so the write permission is checked
    /// here. The check comes first, so that a refusal does not reveal whether the queue exists.
    func origin(_ name: String, in vhost: String, for principal: Principal) async throws -> Result<
        MoveTarget, MoveTarget.Obstacle
    > {
        try await awaitAuthorization(for: principal, in: vhost) { access, _ in _ = access.allows(.write, queue: name) }
        let isAllowed = try await read { broker in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            return Access(loop, principal, vhost: vhost).allows(.write, queue: name)
        }
        guard isAllowed else {
            if principal.hasBackendFailed { throw Refusals.backendUnavailable }
            return .failure(.init(sentence: "User '\(principal.name)' has no write permission for queue '\(name)'."))
        }
        guard let target = try await moveTarget(name, in: vhost) else {
            return .failure(.init(sentence: "Queue '\(name)' no longer exists."))
        }
        guard target.queue.isExclusive else { return .success(target) }
        return .failure(.init(sentence: "Queue '\(name)' is exclusive to a connection."))
    }
}
