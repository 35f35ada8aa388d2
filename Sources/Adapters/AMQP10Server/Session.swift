import AMQP10
import Gateway
import Logging
import Messages
import Primitives

/// One session, on one gateway channel. It passes the client's frames to its links, in order.
///
/// While a publish or a commit has to wait, the session defers its further frames. Other sessions continue.
final class Session: AdapterChannel {
    /// Links and the gateway bound the memory of transfers, so the session's own windows never close.
    private static let window = UInt32(Int32.max)
    /// A link keeps its `attach` in memory. This leaves room for the longest filters.
    private static let attachLimit = 32 << 10
    private static let maxAbandonedOperations = 1_024

    let number: UInt16
    let channel: GatewayChannel
    let connection: AMQP10Connection
    let outbox: TransferOutbox
    private(set) lazy var publishing = SessionPublisher(self)
    private(set) lazy var transactions = SessionTransactions(self)
    private(set) var links: [UInt32: AMQP10Link] = [:]
    private(set) var hasEnded = false
    /// The metadata age at which the replayed frame arrived; nil for a frame that has just arrived.
    private(set) var frameAge: RequestArrival?
    /// The operations that are still pending for links which have been detached.
    var abandonedOperations = 0
    private let handleLimit: UInt32
    /// The link of the previous transfer, which saves a lookup for each message.
    private var lastTransferLink: IncomingLink?
    /// The handles of links that the server has detached. Their frames are discarded until the client's `detach`.
    private var detachingHandles: Set<UInt32> = []
    private var nextIncomingID: UInt32
    /// When the pending publish or commit began; nil if there is none.
    private var pausedSince: Instant?
    private var deferredFrames = Ring<(frame: Bytes, age: RequestArrival)>()
    private var deferredBytes = 0 { didSet { connection.gatewayConnection.heldInput.add(deferredBytes - oldValue) } }
    private var isReplaying = false
    private(set) var hasDeferredEnd = false

    static func answer(_ begin: Performative.Begin, on channel: UInt16, _ options: AMQP10Options) -> Performative.Begin
    {
        var answer = Performative.Begin(nextOutgoingID: 0, incomingWindow: window, outgoingWindow: window)
        answer.remoteChannel = channel
        // The server uses the client's handle for its own side of a link.
        answer.handleMaximum = min(begin.handleMaximum, options.linksPerSession - 1)
        return answer
    }

    init(_ channel: GatewayChannel, _ begin: Performative.Begin, handleLimit: UInt32, connection: AMQP10Connection) {
        self.channel = channel
        self.connection = connection
        self.handleLimit = handleLimit
        number = channel.number
        nextIncomingID = begin.nextOutgoingID
        outbox = TransferOutbox(connection, channel: channel.number, window: begin.incomingWindow)
        channel.publisher.confirms.mode = .confirming
        channel.publisher.confirms.refusesForDeletedTransientQueues = false
        channel.adapter = self
    }

    var gateway: GatewayLoop { connection.gatewayConnection.gateway }
    private var linksInOrder: [AMQP10Link] { links.values.sorted { $0.handle < $1.handle } }

    // MARK: Frames from the client

    var isPaused: Bool { pausedSince != nil }
    var isBusy: Bool { pausedSince != nil || isReplaying }
    /// Whether nothing is pending but a commit, which completes without the client, and possibly an `end`.
    var isOnlyAwaitingCommit: Bool {
        channel.isCommitting && !isReplaying && deferredFrames.count == (hasDeferredEnd ? 1 : 0)
    }

    @inline(__always)
    func receive(_ frame: AMQP10Frame, _ raw: UnsafeRawBufferPointer) {
        guard pausedSince != nil else { return execute(frame, size: raw.count) }
        if case .performative(.end, _) = frame { hasDeferredEnd = true }
        if let id = frame.transactionID { transactions.join(id) }
        deferredFrames.append((Bytes(copying: raw), gateway.currentArrival))
        deferredBytes += raw.count
    }

    private func execute(_ frame: AMQP10Frame, size: Int) {
        do throws(AMQP10Error) {
            switch frame {
            case .transfer(let transfer, let payload, _):
                nextIncomingID &+= 1
                if lastTransferLink?.handle != transfer.handle {
                    let link = try link(transfer.handle)
                    lastTransferLink = link as? IncomingLink
                    if lastTransferLink == nil {
                        connection.transactions.noteDiscarded(frame)
                        link?.fail(AMQP10Error(.notAllowed, "a receiver cannot send"))
                    }
                }
                lastTransferLink?.receive(transfer, payload)
            case .performative(.attach(let request), _): try attach(request, size: size)
            case .performative(.flow(let flow), _): try receive(flow)
            case .performative(.disposition(let disposition), _): try settle(disposition)
            case .performative(.detach(let handle, let isClosed, _), _):
                if detachingHandles.remove(handle) == nil { try link(handle)?.detach(isClosed: isClosed, nil) }
            case .performative(.end, _): connection.endSession(on: number, nil)
            default: break
            }
        } catch {
            connection.transactions.noteDiscarded(frame)
            connection.endSession(on: number, error)
        }
    }

    /// Returns nil for a link that the server has detached.
    private func link(_ handle: UInt32) throws(AMQP10Error) -> AMQP10Link? {
        guard links[handle] != nil || detachingHandles.contains(handle) else {
            throw AMQP10Error(.unattachedHandle, "no link has the handle \(handle)")
        }
        return links[handle]
    }

    private func attach(_ request: Performative.Attach, size: Int) throws(AMQP10Error) {
        guard size <= Session.attachLimit else {
            throw AMQP10Error(.resourceLimitExceeded, "an attach frame can have at most \(Session.attachLimit) bytes")
        }
        guard request.handle <= handleLimit else {
            throw AMQP10Error(
                .resourceLimitExceeded,
                "handle \(request.handle) exceeds the limit of \(handleLimit); see link_max_per_session")
        }
        guard links[request.handle] == nil, !detachingHandles.contains(request.handle) else {
            throw AMQP10Error(.handleInUse, "a link has the handle \(request.handle) already")
        }
        guard abandonedOperations < Session.maxAbandonedOperations else {
            throw AMQP10Error(.resourceLimitExceeded, "too many links were detached before they were attached")
        }
        let link = AMQP10Link.make(request, in: self)
        links[request.handle] = link
        do { try link.start() } catch { link.fail(error) }
    }

    private func receive(_ flow: Performative.Flow) throws(AMQP10Error) {
        outbox.grant(flow.incomingWindow, after: flow.nextIncomingID)
        if let state = flow.link {
            try link(state.handle)?.receive(state, wantsEcho: flow.wantsEcho)
        } else if flow.wantsEcho {
            sendFlow(nil)
        }
        outbox.resume()
    }

    // MARK: Waiting

    /// Defers further frames until `unpause`.
    func pause() {
        pausedSince = gateway.now
        connection.gatewayConnection.markDirty()
    }

    func unpause() {
        pausedSince = nil
        guard !isReplaying, !hasEnded else { return }
        isReplaying = true
        while pausedSince == nil, let next = deferredFrames.popFirst() {
            deferredBytes -= next.frame.count
            frameAge = next.age
            next.frame.withUnsafeBytes { if let frame = try? AMQP10Frame($0) { execute(frame, size: $0.count) } }
        }
        isReplaying = false
        frameAge = nil
        if deferredFrames.isEmpty { deferredFrames.removeAll() }
        if pausedSince == nil { connection.sessionBecameIdle() }
    }

    /// Runs `step`, and then executes the deferred frames unless `step` has paused the session again.
    func unpause(after step: () -> Void) {
        pausedSince = nil
        step()
        if pausedSince == nil { unpause() }
    }

    /// Gives up on operations that have taken too long.
    ///
    /// - Returns: whether an operation is still pending.
    func tick(now: Instant) -> Bool {
        if let refusal = pausedSince.flatMap({ channel.timeoutRefusal(since: $0, now: now) }) { fail(refusal) }
        var isPending = pausedSince != nil
        for link in links.values.filter(\.isPending).sorted(by: { $0.handle < $1.handle }) {
            link.tick(now: now)
            isPending = true
        }
        return isPending
    }

    // MARK: Frames to the client

    func send(_ performative: Performative) { if !hasEnded { connection.writer.send(performative, on: number) } }

    func sendFlow(_ link: Performative.Flow.Link?, properties: [AMQP10Value.Pair] = []) {
        var flow = Performative.Flow(
            nextIncomingID: nextIncomingID, incomingWindow: Session.window, nextOutgoingID: outbox.window.count,
            outgoingWindow: Session.window)
        flow.link = link
        flow.properties = properties
        send(.flow(flow))
    }

    /// Forgets a link that has been detached.
    ///
    /// - Parameter awaitsClient: the client has yet to send its own `detach`.
    func remove(_ link: AMQP10Link, awaitsClient: Bool) {
        links[link.handle] = nil
        lastTransferLink = nil
        if awaitsClient { detachingHandles.insert(link.handle) }
    }

    // MARK: Calls of the gateway

    func confirmsAreDue() {
        connection.confirming.append(self)
        connection.gatewayConnection.markDirty()
    }

    func receiveReply(_ reply: MessageView) {
        for case let link as DirectReplyLink in links.values where link.accepts(reply) { link.deliver(reply) }
    }

    func congestionChanged() { alarmChanged() }

    func alarmChanged() { for case let link as PublishingLink in linksInOrder { link.updateCredit() } }

    func fail(_ refusal: Refusal) { if !hasEnded { connection.endSession(on: number, AMQP10Error(refusal)) } }

    /// Ends the links and the channel, which requeues the unsettled deliveries.
    ///
    /// - Parameter keepsConnection: false if the connection ends too, which deletes its exclusive queues anyway.
    func end(isOrderly: Bool, keepsConnection: Bool) {
        guard !hasEnded else { return }
        publishing.end()
        hasEnded = true
        pausedSince = nil
        deferredBytes = 0
        lastTransferLink = nil
        deferredFrames.removeAll()
        for link in linksInOrder { link.end(deletesTemporaryQueue: keepsConnection) }
        links = [:]
        outbox.end()
        transactions.end()
        channel.end(isOrderly: isOrderly)
    }
}
