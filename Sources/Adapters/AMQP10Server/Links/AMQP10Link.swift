import AMQP
import AMQP10
import Gateway
import Logging
import Primitives
import Topology

/// The server's end of a link: attaching, detaching, and the operations that only this link waits for.
///
/// Its subclasses are the `IncomingLink`s, on which the client sends, and the `OutgoingLink`s.
class AMQP10Link {
    /// The session and its links hold each other until the link is detached or the session ends.
    let session: Session
    /// The client's `attach`. Its termini and properties are dropped once it has been answered.
    private(set) var request: Performative.Attach
    let handle: UInt32
    private(set) var isAttached = false
    private(set) var hasEnded = false
    /// When the pending operation began; nil if there is none.
    private var pendingSince: Instant?
    /// Distinguishes the pending operation from earlier ones that have timed out.
    private var operationSerial = 0
    private var temporaryQueue: String?

    required init(_ request: Performative.Attach, in session: Session) {
        self.request = request
        self.session = session
        handle = request.handle
    }

    /// Creates the kind of link that the client's terminus asks for.
    static func make(_ request: Performative.Attach, in session: Session) -> AMQP10Link {
        let source = request.source
        let kind: AMQP10Link.Type =
            switch (request.role, request.target) {
            case (.sender, .coordinator?): CoordinatorLink.self
            case (.sender, .node(let target)?) where target.address == AMQP10Address.management:
                ManagementRequestLink.self
            case (.sender, _): PublishingLink.self
            case _ where source?.terminus.address == AMQP10Address.management: ManagementResponseLink.self
            case _ where source?.terminus.capabilities.contains(DirectReplyLink.capability) == true:
                DirectReplyLink.self
            case _ where TopicLink.handles(source?.terminus): TopicLink.self
            case _ where source?.distributionMode == "copy" && !isLogSource(source, in: session): BrowsingLink.self
            default: ConsumingLink.self
            }
        return kind.init(request, in: session)
    }

    /// Whether a source seems to be a stream or a queue's history, whose consumers never remove messages.
    private static func isLogSource(_ source: SourceTerminus?, in session: Session) -> Bool {
        guard let source, (try? SourceFilters(source.filters))?.hasOffset != true else { return true }
        guard let route = try? AMQP10Address(source.terminus.address ?? "", acceptsV1: true).route,
            route.exchange.isEmpty
        else { return false }
        return session.gateway.node.topology.queue(route.key ?? "", vhost: session.channel.access.vhost)?.type
            == .stream
    }

    // MARK: For subclasses to override

    /// Sets the link up, and calls `accept` or `fail`, possibly asynchronously.
    func start() throws(AMQP10Error) {}

    func receive(_ flow: Performative.Flow.Link, wantsEcho: Bool) {}

    /// Releases what the link holds. If the session has ended too, its channel is about to end.
    func didEnd() {}

    /// The client has closed the attached link, as opposed to only detaching it. `done` sends the answer.
    func didClose(_ done: @escaping (AMQP10Error?) -> Void) { done(nil) }

    /// The pending operation has taken too long, and its answer will be ignored.
    func operationTimedOut(_ refusal: Refusal) { fail(AMQP10Error(refusal)) }

    // MARK: Operations

    var isPending: Bool { pendingSince != nil }

    /// Starts the link's one pending operation.
    ///
    /// - Parameter done: gets the result, unless the link has ended or the operation has timed out by then.
    func perform<Value>(
        _ operation: (Operations, @escaping Operations.Answer<Value>) -> Void,
        _ done: @escaping Operations.Answer<Value>
    ) {
        operationSerial += 1
        pendingSince = session.gateway.now
        session.connection.gatewayConnection.markDirty()
        let isAwaited = { [self, serial = operationSerial] in !session.hasEnded && serial == operationSerial }
        operation(Operations(on: session.channel, age: session.frameAge, while: isAwaited)) { [self] result in
            guard isAwaited() else { return }
            pendingSince = nil
            if hasEnded { session.abandonedOperations -= 1 } else { done(result) }
        }
    }

    /// As `perform`, but a refusal detaches the link.
    func require<Value>(
        _ operation: (Operations, @escaping Operations.Answer<Value>) -> Void, then next: @escaping (Value) -> Void
    ) {
        perform(operation) { [self] result in
            switch result {
            case .success(let value): next(value)
            case .failure(let refusal): fail(AMQP10Error(refusal))
            }
        }
    }

    func tick(now: Instant) {
        guard let since = pendingSince, now - since > session.gateway.configuration.operationTimeout else { return }
        pendingSince = nil
        operationSerial += 1
        operationTimedOut(
            .unavailable("the queue or the metadata has no leader, or the leader did not respond in time"))
    }

    func declareTemporaryQueue(arguments: FieldTable = [:], then next: @escaping (String) -> Void) {
        let queue = QueueRequest("", durable: false, exclusive: true, arguments: arguments)
        let declare = { [self] (_: Operations, answer: @escaping Operations.Answer<DeclaredQueue>) in
            connectionOperations.declare(queue) { [self] result in
                temporaryQueue = try? result.get().record.name
                // The link or its session may have ended in the meantime.
                if hasEnded { deleteTemporaryQueue() }
                answer(result)
            }
        }
        require(declare) { next($0.record.name) }
    }

    /// Operations that continue after the link and its session have ended.
    private var connectionOperations: Operations {
        Operations(on: session.channel) { [gatewayConnection = session.connection.gatewayConnection] in
            gatewayConnection.isOpen
        }
    }

    /// If this fails, the queue is deleted with its connection.
    private func deleteTemporaryQueue() {
        if let name = temporaryQueue.take() { connectionOperations.deleteQueue(name, [], isCounted: false) { _ in } }
    }

    /// Declares a durable queue for a version 1 address, unless the queue exists.
    func declareIfMissing(_ name: String, then next: @escaping () -> Void) {
        guard ReplyAddress(name: name) == nil else { return next() }
        require({ $0.declareIfMissing(queue: name, $1) }) { next() }
    }

    func parse(_ terminus: Terminus) throws(AMQP10Error) -> AMQP10Address? {
        guard let text = terminus.address, !text.isEmpty else { return nil }
        return try AMQP10Address(
            text, acceptsV1: session.gateway.configuration.amqp10.acceptsV1Addresses,
            isTopic: terminus.isTopic)
    }

    /// Parses the source's filters. Their decoded form can be twenty times as large as the frame, so it is dropped.
    func parseFilters() throws(AMQP10Error) -> SourceFilters {
        defer { request.source?.filters = [] }
        let filters = try SourceFilters(request.source?.filters ?? [])
        if let name = filters.unknownName {
            session.connection.gatewayConnection.log(
                "link '\(request.name.prefix(120))': the unknown filter '\(name)' is not in force", level: .warning)
        }
        return filters
    }

    // MARK: Attaching and detaching

    /// An `attach` reply without the server's terminus, which refuses the link unless the caller fills it in.
    var refusal: Performative.Attach {
        var answer = Performative.Attach(
            name: request.name, handle: handle, role: request.role == .sender ? .receiver : .sender)
        answer.senderSettleMode = request.senderSettleMode
        answer.receiverSettleMode = request.receiverSettleMode
        if request.role == .sender {
            answer.source = request.source
        } else {
            answer.target = request.target
            answer.initialDeliveryCount = 0
        }
        return answer
    }

    /// Answers the client's `attach`.
    ///
    /// - Returns: false if the answer is too large for the client, which ends the connection.
    @discardableResult
    func answer(_ attach: Performative.Attach) -> Bool {
        isAttached = true
        request.source = nil
        request.target = nil
        request.extensions = .init()
        guard session.connection.writer.fits(.attach(attach)) else {
            session.connection.fail(AMQP10Error(.frameSizeTooSmall, "an attach frame exceeds the max-frame-size"))
            return false
        }
        session.send(.attach(attach))
        return true
    }

    func fail(_ error: AMQP10Error) {
        guard !hasEnded else { return }
        session.connection.gatewayConnection.log(
            "link '\(request.name.prefix(120))' detached: \(error.text)", level: .warning)
        detach(isClosed: true, error)
    }

    /// - Parameter error: nil to answer the client's `detach`.
    func detach(isClosed: Bool, _ error: AMQP10Error?) {
        let isClosedByClient = isAttached && isClosed && error == nil
        guard isAttached || answer(refusal) else { return }
        session.remove(self, awaitsClient: error != nil)
        end(deletesTemporaryQueue: true)
        guard isClosedByClient else { return session.send(.detach(handle: handle, isClosed: isClosed, error)) }
        didClose { [self] in session.send(.detach(handle: handle, isClosed: true, $0)) }
    }

    func end(deletesTemporaryQueue: Bool) {
        if isPending { session.abandonedOperations += 1 }
        hasEnded = true
        didEnd()
        if deletesTemporaryQueue { deleteTemporaryQueue() }
    }
}
