public import Primitives
public import QuorumQueue

/// The leader's side of one queue. Each gateway (an event loop that serves connections) has one `QueueClient`. The port
/// answers the clients' handshakes, admits their batches to the log once and in order, and turns the state machine's
/// effects into one event stream per client. It performs no I/O.
///
/// The host calls `lead` on election, `caughtUp` when the term's first entry is applied, `receive` for each client
/// message, `perform` for each entry's effects, `flush` at the end of a loop tick, and `stepDown` on losing leadership.
public struct LeaderPort: Sendable {
    /// The term in which the node leads; nil while it does not.
    public private(set) var term: Term?
    /// Whether the state machine has applied every entry committed before this term.
    var isCaughtUp = false
    /// The queue clients that have attached to this leader in this term, by ascending ID.
    var gateways: [Attachment] = []
    /// The nodes that disconnected in this term. A command that suspends their sessions may still be unapplied.
    var resetNodes: [NodeID] = []
    /// The nodes that have reconnected, and whose sessions a `gatewayUp` command must reactivate.
    var reconnectedNodes: [(node: NodeID, incarnation: Incarnation)] = []

    public init() {}

    /// Starts leading in `term`, and discards all earlier state.
    public mutating func lead(term: Term) {
        self = LeaderPort()
        self.term = term
    }

    #if TEST_HOOKS
        /// Returns the first broken invariant; nil if all hold.
        package func checkInvariants(term current: Term) -> String? {
            if term != current { return "the port belongs to the leader's term" }
            if Set(resetNodes).count < resetNodes.count { return "each disconnected node is listed once" }
            return zip(gateways, gateways.dropFirst()).allSatisfy { $0.id < $1.id } ? nil : "the clients are sorted"
        }
    #endif

    /// Whether any queue client has pending output.
    public var needsFlush: Bool { gateways.contains { $0.hasOutput } }

    /// Whether the last flush reached its byte limit with deliveries left. The host should flush again soon.
    public var isPostponed: Bool { gateways.contains { $0.isPostponed } }

    /// What the caller must do after `receive` has handled a queue client's message.
    public enum Action: Sendable {
        case none
        /// The caller must append batches to the log in the order returned. If an append fails, it must call `stepDown`
        /// or `lead` before the next `receive`, so that no later batch enters the log ahead of the failed one.
        case propose(CommandBatch)
    }

    /// Handles a client's message and appends any immediate answers.
    public mutating func receive(
        _ message: ClientMessage, machine: borrowing QueueMachine, into out: inout [(GatewayID, LeaderMessage)]
    ) -> Action {
        guard let term else {
            LeaderPort.replyNotLeader(message, term: .zero, hint: nil, into: &out)
            return .none
        }
        switch message {
        case .commands(let commands):
            return handle(commands, into: &out)
        case .flow(let flow):
            guard let index = checkMessageNumber(flow.gateway, epoch: flow.epoch, number: flow.number, into: &out)
            else { break }
            for change in flow.changes { gateways[index].apply(change) }
        case .resume(let request):
            attach(request)
            if isCaughtUp { answerResumes(term, machine) }
        // The caller answers read requests, because only it can confirm the leadership with a quorum first.
        case .status, .demand, .stream: break
        }
        return .none
    }

    /// Answers with `notLeader`. Used by followers and by nodes that have no replica of the queue.
    public static func replyNotLeader(
        _ message: ClientMessage, term: Term, hint: NodeID?, into out: inout [(GatewayID, LeaderMessage)]
    ) {
        let epoch: UInt64
        switch message {
        case .commands(let commands): epoch = commands.epoch
        case .resume(let request): epoch = request.epoch
        case .flow(let flow): epoch = flow.epoch
        case .status, .demand, .stream: epoch = 0
        }
        out.append((message.gateway, .notLeader(epoch: epoch, term: term, hint: hint)))
    }

    /// Answers the clients' pending handshakes. Call it when the state machine has applied the term's first entry.
    public mutating func caughtUp(machine: borrowing QueueMachine) {
        guard let term, !isCaughtUp else { return }
        isCaughtUp = true
        answerResumes(term, machine)
    }

    /// Sends `notLeader` to every attached client. Call it on losing leadership or failing to append a batch.
    /// - Parameters:
    /// - term: the newest term that this node knows.
    ///   - hint: the leader, if the node knows one.
    public mutating func stepDown(term: Term, hint: NodeID?, into out: inout [(GatewayID, LeaderMessage)]) {
        for gateway in gateways where gateway.phase != .gone {
            out.append((gateway.id, .notLeader(epoch: gateway.epoch, term: term, hint: hint)))
        }
        self = LeaderPort()
    }

    /// Disconnects the queue clients of a node whose connection was lost, but remembers their appended batches to
    /// recognize retransmissions. Call it before proposing `gatewayDown`, which suspends the node's sessions.
    public mutating func peerLinkReset(_ node: NodeID) {
        guard term != nil else { return }
        reconnectedNodes.removeAll { $0.node == node }
        if !resetNodes.contains(node) { resetNodes.append(node) }
        for index in gateways.indices where gateways[index].id.node == node { gateways[index].leave() }
    }

    /// Whether the node has sent a handshake in this term, so that the log may hold unapplied commands from it.
    public func hasResumed(_ node: NodeID) -> Bool { gateways.contains { $0.id.node == node } }

    /// Whether a queue client on the node is currently connected to this leader.
    public func isAttached(to node: NodeID) -> Bool {
        gateways.contains { $0.id.node == node && $0.phase != .gone }
    }

    private func hasAccepted(from node: NodeID) -> Bool {
        gateways.contains { $0.id.node == node && $0.acceptedThrough > 0 }
    }

    /// Asks the queue clients on a reconnected node to repeat their handshake. They may not have noticed the outage.
    public mutating func nodeUp(_ node: NodeID, into out: inout [(GatewayID, LeaderMessage)]) {
        for gateway in gateways where gateway.id.node == node && gateway.phase == .gone {
            out.append((gateway.id, .resumeNeeded(epoch: gateway.epoch)))
        }
    }

    /// Encodes a `gatewayUp` command for each reconnected node, so that the queue resumes deliveries to its sessions.
    /// Call it after `receive` and `caughtUp`, and propose the result like any batch. Cheap if no node has reconnected.
    public mutating func encodeGatewayUpCommands(machine: borrowing QueueMachine, into encoder: inout CommandEncoder) {
        guard !reconnectedNodes.isEmpty else { return }
        invariant(isCaughtUp, "sessions are reactivated only from the current state")
        for (node, incarnation) in reconnectedNodes where !machine.sessions(of: node).isEmpty || hasAccepted(from: node)
        {
            encoder.gatewayUp(node, incarnation)
        }
        reconnectedNodes.removeAll()
    }
}

extension LeaderPort {
    /// The queue client's index in `gateways`, or its insertion point.
    func gatewayIndex(of id: GatewayID) -> Int {
        var index = 0
        while index < gateways.count && gateways[index].id < id { index += 1 }
        return index
    }

    /// Checks that a queue client's message has the next expected sequence number, and advances that number.
    /// - Returns: the client's index; nil if the message must be ignored.
    @inline(__always)
    private mutating func checkMessageNumber(
        _ gateway: GatewayID, epoch: UInt64, number: UInt64, into out: inout [(GatewayID, LeaderMessage)]
    ) -> Int? {
        let index = gatewayIndex(of: gateway)
        guard index < gateways.count, gateways[index].id == gateway else {
            out.append((gateway, .resumeNeeded(epoch: epoch)))
            return nil
        }
        // Ignore a message that the client sent before its latest handshake.
        guard epoch >= gateways[index].epoch else { return nil }
        guard gateways[index].phase != .gone, epoch == gateways[index].epoch, number <= gateways[index].expectedNumber
        else {
            // An earlier message was lost, so accept nothing until the client repeats its handshake.
            gateways[index].leave()
            out.append((gateway, .resumeNeeded(epoch: epoch)))
            return nil
        }
        guard number == gateways[index].expectedNumber else { return nil }
        gateways[index].expectedNumber += 1
        return index
    }

    private mutating func handle(_ commands: CommandMessage, into out: inout [(GatewayID, LeaderMessage)]) -> Action {
        guard
            let index = checkMessageNumber(commands.gateway, epoch: commands.epoch, number: commands.number, into: &out)
        else {
            return .none
        }
        if commands.batchID == 0 { return .propose(commands.batch) }
        guard commands.batchID > gateways[index].acceptedThrough else { return .none }
        gateways[index].acceptedThrough = commands.batchID
        return .propose(commands.batch)
    }

    private mutating func attach(_ request: ResumeRequest) {
        let index = gatewayIndex(of: request.gateway)
        if index == gateways.count || gateways[index].id != request.gateway {
            gateways.insert(Attachment(request), at: index)
            return
        }
        let existingClient = gateways[index]
        guard
            (request.incarnation.rawValue, request.epoch) > (existingClient.incarnation.rawValue, existingClient.epoch)
        else { return }
        gateways[index] = Attachment(request)
        if existingClient.incarnation == request.incarnation {
            gateways[index].acceptedThrough = existingClient.acceptedThrough
        }
    }

    private mutating func answerResumes(_ term: Term, _ machine: borrowing QueueMachine) {
        precondition(isCaughtUp, "a gateway would be answered from stale state")
        for index in gateways.indices where gateways[index].phase == .waiting {
            gateways[index].answer(term, machine)
            let node = gateways[index].id.node
            // The node is back. Reactivate its sessions if they are suspended, or an unapplied entry may suspend them.
            guard resetNodes.contains(node) || machine.suspendedNodes.contains(node) else { continue }
            resetNodes.removeAll { $0 == node }
            reconnectedNodes.append((node, gateways[index].incarnation))
        }
    }
}

extension LeaderMessage {
    package static func status(requestID: UInt64, of machine: borrowing QueueMachine) -> LeaderMessage {
        .status(
            requestID: requestID, ready: UInt64(machine.reportedReadyCount),
            unacknowledged: UInt64(machine.messagesUnacknowledged), consumers: UInt64(machine.consumerCount))
    }

    /// Builds the status reply for a federation link. It counts only consumers that are waiting for a message, and
    /// omits messages that their group blocks, so that one busy group cannot keep the link from fetching others.
    package static func demand(requestID: UInt64, of machine: borrowing QueueMachine) -> LeaderMessage {
        let status = machine.deliveryStatus
        // Omit at most 1,000 blocked messages, or the link would fetch a blocked group's whole upstream backlog.
        let hasLimit = machine.rules.maxLength != nil || machine.rules.maxLengthBytes != nil
        let blockedCount = hasLimit ? 0 : min(status.blockedMessages, 1_000)
        let canDeliver = status.pausedUntil == nil && !status.isAtUnacknowledgedLimit
        return .status(
            requestID: requestID, ready: UInt64(clamping: machine.reportedReadyCount - Int(blockedCount)),
            unacknowledged: UInt64(machine.messagesUnacknowledged),
            consumers: canDeliver ? UInt64(machine.waitingConsumerCount) : 0)
    }
}
