import Primitives

/// The session of an ``AMQP10Client``: its links, both kinds of flow control, transfers and dispositions.
///
/// Requests are buffered until the client is flushed. Those for a link that is not attached are ignored.
package final class AMQP10ClientSession {
    private enum Phase { case beginning, begun, ending, ended }

    /// The session never limits its own output. Some servers read the number as signed.
    private static let outgoingWindow = UInt32(Int32.max)

    var output = ByteWriter()
    private let maximumMessageSize: Int
    private let reopensWindow: Bool
    private var windowSize: UInt32
    private var maximumFrameSize = AMQP10Frame.minimumMaximumSize
    private var phase = Phase.beginning
    /// The links, indexed by the client's handle.
    private var links: [AMQP10ClientLink?] = []
    private var sendWindow = SendAllowance()
    private var receiveWindow = ReceiveAllowance()
    /// The ID that the next sent message gets. IDs start at 0, are consecutive over all links, and wrap around.
    package private(set) var nextDeliveryID: UInt32 = 0
    /// The rest of a message that the server's closing window interrupted. No other message is sent before it.
    private var unsentRemainder: (link: AMQP10ClientLink, payload: Bytes)?
    /// Consecutive settlements with one outcome, which become one frame.
    private var pendingDisposition: Performative.Disposition?
    /// The memory of the latest received message, if it had several frames.
    private var lastMessage = Bytes()

    init(_ configuration: AMQP10ClientConfiguration) {
        maximumMessageSize = configuration.maximumMessageSize
        reopensWindow = configuration.reopensWindow
        windowSize = configuration.incomingWindow
    }

    // MARK: Beginning and ending

    func begin(maximumFrameSize: Int) {
        self.maximumFrameSize = maximumFrameSize
        receiveWindow.grant(windowSize)
        write(.begin(.init(nextOutgoingID: 0, incomingWindow: windowSize, outgoingWindow: Self.outgoingWindow)))
    }

    /// Starts to end the session. The event `ended` follows when the server has answered.
    package func end(_ error: AMQP10Error? = nil) {
        guard phase == .begun else { return }
        write(.end(error))
        abandon()
        phase = .ending
    }

    func abandon() {
        for link in links { link?.state = .detached }
        phase = .ended
        links = []
        unsentRemainder = nil
        pendingDisposition = nil
    }

    /// Asks for a link, on the lowest free handle. The event `attached` or `detached` follows. If the session is not
    /// open, the link is detached from the start and no event follows.
    package func attach(_ request: Performative.Attach) -> AMQP10ClientLink {
        var request = request
        let index = links.firstIndex { $0 == nil } ?? links.count
        request.handle = UInt32(index)
        if request.role == .sender {
            request.initialDeliveryCount = 0
        } else {
            request.maximumMessageSize = UInt64(maximumMessageSize)
        }
        let link = AMQP10ClientLink(request)
        guard phase == .begun else {
            link.state = .detached
            return link
        }
        if index == links.count { links.append(link) } else { links[index] = link }
        write(.attach(request))
        return link
    }

    /// Starts to close a link. The event `detached` follows, and messages that arrive before it are discarded.
    package func detach(_ link: AMQP10ClientLink, _ error: AMQP10Error? = nil) { detach(link, isClosed: true, error) }

    private func detach(_ link: AMQP10ClientLink, isClosed: Bool, _ error: AMQP10Error?) {
        guard link.state == .attaching || link.state == .attached else { return }
        if unsentRemainder?.link === link { unsentRemainder = nil }
        link.state = .detaching
        write(.detach(handle: link.handle, isClosed: isClosed, error))
    }

    // MARK: Sending

    /// Whether the link has credit and the server's window is open.
    package func canSend(on link: AMQP10ClientLink) -> Bool {
        link.state == .attached && link.sendCredit.remaining > 0 && sendWindow.remaining > 0 && unsentRemainder == nil
    }

    /// Sends a message, in as many frames as it needs. Those beyond the server's window follow when that reopens.
    ///
    /// - Parameters:
    ///   - payload: the encoded sections.
    ///   - state: the transaction that the message belongs to.
    /// - Returns: the delivery ID; nil, and nothing is sent, unless `canSend`.
    @discardableResult
    package func send(
        _ payload: UnsafeRawBufferPointer, on link: AMQP10ClientLink, isSettled: Bool = false,
        state: DeliveryState? = nil
    ) -> UInt32? {
        guard canSend(on: link), link.sendCredit.consume() else { return nil }
        let id = nextDeliveryID
        nextDeliveryID &+= 1
        withUnsafeBytes(of: id.bigEndian) { tag in
            var transfer = Transfer(handle: link.handle)
            transfer.deliveryID = id
            transfer.tag = tag
            transfer.messageFormat = 0
            transfer.isSettled = isSettled
            transfer.state = state
            let rest = writeFrames(of: payload, startingWith: transfer)
            if !rest.isEmpty { unsentRemainder = (link, Bytes(copying: rest)) }
        }
        return id
    }

    /// Returns the part of the payload for which the window has no room.
    private func writeFrames(
        of payload: UnsafeRawBufferPointer, startingWith first: Transfer
    ) -> UnsafeRawBufferPointer {
        var transfer = first
        var rest = payload
        while sendWindow.consume() {
            rest = output.write(transfer, payload: rest, channel: 0, maximumSize: maximumFrameSize)
            if rest.isEmpty { break }
            transfer = Transfer(handle: first.handle)
        }
        return rest
    }

    private func resumeUnsent() {
        guard let (link, payload) = unsentRemainder else { return }
        let unsentCount = payload.withUnsafeBytes {
            writeFrames(of: $0, startingWith: Transfer(handle: link.handle)).count
        }
        unsentRemainder = unsentCount == 0 ? nil : (link, payload[(payload.count - unsentCount)..<payload.count])
    }

    /// Answers drain requests once no frame is waiting. A sender buffers no messages, so it returns all its credit.
    private func answerDrains() {
        guard unsentRemainder == nil else { return }
        for case let link? in links where link.role == .sender && link.isDraining && link.state == .attached {
            link.sendCredit.drain()
            writeFlow(of: link)
            link.isDraining = false
        }
    }

    // MARK: Receiving

    /// Sets the credit of a receiver to `credit` messages from now on. It may be lower than before.
    ///
    /// - Parameters:
    ///   - drains: the server is to give up the credit for which it has no messages. The event `drained` follows,
    ///     unless messages use up all of the credit and the server sends no `flow`.
    ///   - wantsEcho: the server is to answer with a `flow`.
    package func grant(_ credit: UInt32, to link: AMQP10ClientLink, drains: Bool = false, wantsEcho: Bool = false) {
        guard link.state == .attached, link.role == .receiver else { return }
        link.receiveCredit.grant(credit)
        link.isDraining = drains
        writeFlow(of: link, wantsEcho: wantsEcho)
    }

    /// Lets the server send `frames` transfer frames from now on.
    package func setIncomingWindow(_ frames: UInt32) {
        guard phase == .begun else { return }
        windowSize = frames
        receiveWindow.grant(frames)
        writeFlow(of: nil)
    }

    /// Settles a received message. Consecutive IDs with the same outcome are sent as one range.
    package func settle(_ id: UInt32, as outcome: DeliveryState) { settle(id, through: id, as: outcome) }

    /// Settles a range of received messages, which may wrap around.
    package func settle(_ first: UInt32, through last: UInt32, as outcome: DeliveryState) {
        guard phase == .begun else { return }
        if pendingDisposition?.last == first &- 1 && pendingDisposition?.state == outcome {
            pendingDisposition?.last = last
        } else {
            writePendingDisposition()
            pendingDisposition = .init(role: .receiver, first: first, last: last, isSettled: true, state: outcome)
        }
    }

    // MARK: Frames to the server

    func write(_ performative: Performative) {
        writePendingDisposition()
        output.write(AMQP10Frame.performative(performative, channel: 0))
    }

    func writePendingDisposition() {
        guard let disposition = pendingDisposition.take() else { return }
        output.write(AMQP10Frame.performative(.disposition(disposition), channel: 0))
    }

    private func writeFlow(of link: AMQP10ClientLink?, wantsEcho: Bool = false) {
        var flow = Performative.Flow(
            nextIncomingID: receiveWindow.count, incomingWindow: receiveWindow.remaining,
            nextOutgoingID: sendWindow.count, outgoingWindow: Self.outgoingWindow)
        flow.link = link?.flowState
        flow.wantsEcho = wantsEcho
        write(.flow(flow))
    }

    // MARK: Frames from the server

    func releaseLastMessage() { if !lastMessage.isEmpty { lastMessage = Bytes() } }

    func receive(
        _ transfer: Transfer, payload: UnsafeRawBufferPointer
    ) throws(AMQP10ClientFailure) -> AMQP10ClientEvent? {
        guard phase != .ending else { return nil }
        let link = try self.link(withServerHandle: transfer.handle)
        guard receiveWindow.consume() else {
            throw .violation("amqp:session:window-violation", "a transfer arrived beyond the session's window")
        }
        if reopensWindow && windowSize > 0 && receiveWindow.remaining <= windowSize / 2 {
            setIncomingWindow(windowSize)
        }
        guard link.state != .detaching else { return nil }
        let delivery = try link.receive(
            transfer, payload: payload, maximumSize: maximumMessageSize, assembled: &lastMessage)
        return delivery.map { .message($0) }
    }

    func receive(_ performative: Performative) throws(AMQP10ClientFailure) -> AMQP10ClientEvent? {
        switch (phase, performative) {
        case (.beginning, .begin(let begin)):
            receiveWindow.start(at: begin.nextOutgoingID)
            sendWindow.grant(begin.incomingWindow, after: nil)
            phase = .begun
            return .opened
        case (.begun, .attach(let answer)): return try receive(answer)
        case (.begun, .flow(let flow)): return try receive(flow)
        case (.begun, .disposition(let disposition)):
            settleIfAsked(by: disposition)
            return .disposition(disposition)
        case (.begun, .detach(let handle, let isClosed, let error)):
            let link = try self.link(withServerHandle: handle)
            detach(link, isClosed: isClosed, nil)
            link.state = .detached
            links[Int(link.handle)] = nil
            return .detached(link, error)
        case (.begun, .end(let error)), (.ending, .end(let error)):
            end()
            abandon()
            return .ended(error)
        case (.ending, _): return nil
        default: throw .violation("amqp:illegal-state", "the server sent a frame out of order")
        }
    }

    private func link(withServerHandle handle: UInt32) throws(AMQP10ClientFailure) -> AMQP10ClientLink {
        // Most servers answer with the client's handle.
        if handle < links.count, let link = links[Int(handle)], link.serverHandle == handle { return link }
        for case let link? in links where link.serverHandle == handle { return link }
        throw .violation("amqp:session:unattached-handle", "the server used the unknown handle \(handle)")
    }

    private func receive(_ answer: Performative.Attach) throws(AMQP10ClientFailure) -> AMQP10ClientEvent? {
        guard !links.contains(where: { $0?.serverHandle == answer.handle }) else {
            throw .violation("amqp:session:handle-in-use", "the server used the handle \(answer.handle) twice")
        }
        let match = links.first { $0?.name == answer.name && $0?.role != answer.role && $0?.serverHandle == nil }
        guard let link = match ?? nil else {
            throw .violation("amqp:not-allowed", "the server attached a link that the client did not ask for")
        }
        link.answer = answer
        link.serverHandle = answer.handle
        link.receiveCredit.start(at: answer.initialDeliveryCount ?? 0)
        // A server refuses a link by leaving out its own terminus, and gives the reason in a `detach`.
        let hasTerminus = link.role == .sender ? answer.target != nil : answer.source != nil
        guard hasTerminus, link.state == .attaching else { return nil }
        link.state = .attached
        return .attached(link)
    }

    private func receive(_ flow: Performative.Flow) throws(AMQP10ClientFailure) -> AMQP10ClientEvent? {
        sendWindow.grant(flow.incomingWindow, after: flow.nextIncomingID)
        resumeUnsent()
        var event = AMQP10ClientEvent.flow(nil, properties: flow.properties)
        var linkToEcho: AMQP10ClientLink?
        if let state = flow.link {
            let link = try self.link(withServerHandle: state.handle)
            if link.state == .attached {
                event = try update(link, with: state) ? .drained(link) : .flow(link, properties: flow.properties)
                linkToEcho = link
            }
        }
        if flow.wantsEcho { writeFlow(of: linkToEcho) }
        answerDrains()
        return event
    }

    /// Returns whether the state completes a drain that the client asked for.
    private func update(
        _ link: AMQP10ClientLink, with state: Performative.Flow.Link
    ) throws(AMQP10ClientFailure) -> Bool {
        guard link.role == .receiver else {
            if let credit = state.credit { link.sendCredit.grant(credit, after: state.deliveryCount) }
            link.isDraining = state.drains
            return false
        }
        // A sender's count is ahead of its messages by the credit that it has drained.
        let drained = Int32(bitPattern: (state.deliveryCount ?? link.receiveCredit.count) &- link.receiveCredit.count)
        guard link.receiveCredit.consume(UInt32(max(0, drained))) else {
            throw .violation("amqp:link:transfer-limit-exceeded", "the server's delivery-count exceeds its credit")
        }
        guard link.isDraining, link.credit == 0 else { return false }
        link.isDraining = false
        return true
    }

    /// A receiver that reports an outcome without settling waits for the sender to settle.
    private func settleIfAsked(by disposition: Performative.Disposition) {
        guard disposition.role == .receiver, !disposition.isSettled, let state = disposition.state else { return }
        if case .received = state { return }
        var answer = disposition
        answer.role = .sender
        answer.isSettled = true
        write(.disposition(answer))
    }
}
