import AMQP10
import Gateway
import Logging
import Primitives

/// The delivery ID and settled flag from the first frame of a message.
struct IncomingDelivery {
    var id: UInt32
    var isSettled: Bool
}

/// A link on which the client sends. It grants credit, and joins the frames of each message.
class IncomingLink: AMQP10Link {
    /// The number of messages that count against the link's credit until they are confirmed.
    var unconfirmed = 0
    private var deliveryCount: UInt32 = 0
    /// The credit that the client has once it has seen all `flow`s.
    private var credit = 0
    /// Whether credit was ever withdrawn. A withdrawal can cross messages in flight, and go-amqp then computes a huge
    /// credit. Messages beyond the credit are therefore tolerated afterwards; the gateway still bounds them.
    private var hasWithdrawnCredit = false
    /// Only a link's first rejection is logged.
    private var hasLoggedRejection = false
    private var partialDelivery: (delivery: IncomingDelivery, transaction: Bytes?)?
    private var partialBytes = ByteWriter()

    /// The most messages that the client may have unconfirmed or credit for.
    var window: Int { 8 }

    /// Handles a complete message.
    ///
    /// - Parameter transaction: the ID of the transaction that the message belongs to.
    func receive(message: UnsafeRawBufferPointer, _ delivery: IncomingDelivery, transaction: Bytes?) {}

    /// Attaches the link with the target that is in force, and grants the first credit.
    func accept(_ target: TargetTerminus?, properties: [AMQP10Value.Pair] = []) {
        var attach = refusal
        attach.target = target
        attach.extensions.properties = properties
        // Microsoft's clients request the mode `second`, but complete a send only on a settled outcome.
        attach.receiverSettleMode = .first
        attach.maximumMessageSize = UInt64(session.gateway.configuration.maxMessageSize)
        deliveryCount = request.initialDeliveryCount ?? 0
        if answer(attach) { updateCredit() }
    }

    // MARK: Credit

    /// Tops the client's credit up in steps of a quarter of the window, or withdraws it.
    func updateCredit() {
        guard isAttached, !hasEnded else { return }
        let window = window
        let targetCredit = max(0, window - unconfirmed)
        guard targetCredit > credit ? 4 * (targetCredit - credit) >= window || credit == 0 : window == 0 && credit > 0
        else {
            return
        }
        credit = targetCredit
        hasWithdrawnCredit = hasWithdrawnCredit || targetCredit == 0
        sendFlow()
    }

    private func sendFlow() {
        var flow = Performative.Flow.Link(handle: handle)
        (flow.deliveryCount, flow.credit) = (deliveryCount, UInt32(credit))
        session.sendFlow(flow)
    }

    override func receive(_ flow: Performative.Flow.Link, wantsEcho: Bool) { if wantsEcho && isAttached { sendFlow() } }

    // MARK: Transfers

    final func receive(_ transfer: Transfer, _ payload: UnsafeRawBufferPointer) {
        if case .transactional(let id, _)? = transfer.state, id != partialDelivery?.transaction, self is PublishingLink
        {
            session.transactions.expectMessage(in: id)
        }
        do throws(AMQP10Error) {
            var (delivery, transaction) = if let partialDelivery { partialDelivery } else { try begin(transfer) }
            if transfer.isSettled { delivery.isSettled = true }
            guard partialDelivery != nil || transfer.hasMore || transfer.isAborted else {
                try checkSize(payload.count)
                return finish(payload, delivery, transaction: transaction)
            }
            if case .transactional(let id, _)? = transfer.state { transaction = id }
            guard transfer.deliveryID ?? delivery.id == delivery.id else {
                throw AMQP10Error(.invalidField, "a message begins before the previous one is complete")
            }
            partialDelivery = (delivery, transaction)
            if !transfer.isAborted { try append(payload) }
            guard transfer.isAborted || !transfer.hasMore else { return }
            let message = takePartial()
            if transfer.isAborted {
                if let transaction, self is PublishingLink { session.transactions.withdrawMessage(from: transaction) }
                finish(nil, delivery, transaction: nil)
            } else {
                message.withUnsafeBytes { finish($0, delivery, transaction: transaction) }
            }
        } catch {
            fail(error)
        }
    }

    private func begin(_ transfer: Transfer) throws(AMQP10Error) -> (delivery: IncomingDelivery, transaction: Bytes?) {
        guard credit > 0 || hasWithdrawnCredit else {
            throw AMQP10Error(.transferLimitExceeded, "the link has no credit")
        }
        guard let id = transfer.deliveryID else { throw AMQP10Error(.invalidField, "a transfer has no delivery-id") }
        guard transfer.messageFormat ?? 0 == 0 else {
            throw AMQP10Error(.notImplemented, "only the message format 0 is supported")
        }
        let delivery = IncomingDelivery(id: id, isSettled: request.senderSettleMode == .settled)
        guard case .transactional(let transaction, _)? = transfer.state else { return (delivery, nil) }
        return (delivery, transaction)
    }

    /// Charges a message to the credit at its last frame, as a streaming sender does.
    ///
    /// - Parameter message: nil if the client has aborted it.
    private func finish(_ message: UnsafeRawBufferPointer?, _ delivery: IncomingDelivery, transaction: Bytes?) {
        deliveryCount &+= 1
        if credit > 0 { credit -= 1 } else { sendFlow() }
        let unconfirmedBefore = unconfirmed
        if let message { receive(message: message, delivery, transaction: transaction) }
        if unconfirmed <= unconfirmedBefore { updateCredit() }
    }

    private func checkSize(_ size: Int) throws(AMQP10Error) {
        do { try session.channel.publisher.checkSize(UInt64(size)) } catch {
            let limit = session.gateway.configuration.maxMessageSize
            throw AMQP10Error(.messageSizeExceeded, "the message is larger than max_message_size (\(limit) bytes)")
        }
    }

    private func append(_ payload: UnsafeRawBufferPointer) throws(AMQP10Error) {
        try checkSize(partialBytes.count + payload.count)
        do { try session.connection.partialMessages.add(payload.count, on: session.channel) } catch {
            throw AMQP10Error(.resourceLimitExceeded, error.text)
        }
        partialBytes.write(payload)
    }

    private func takePartial() -> Bytes {
        if partialDelivery != nil { session.connection.partialMessages.remove(partialBytes.count, on: session.channel) }
        partialDelivery = nil
        return partialBytes.take()
    }

    override func didEnd() { _ = takePartial() }

    // MARK: Outcomes

    /// Tells the client the outcome of consecutive messages, unless it has settled them.
    final func answer(_ first: IncomingDelivery, count: UInt32 = 1, _ state: DeliveryState) {
        guard !first.isSettled, !hasEnded else { return }
        session.send(
            .disposition(
                Performative.Disposition(
                    role: .receiver, first: first.id, last: first.id &+ count &- 1, isSettled: true,
                    state: state)))
    }

    /// Rejects a message. A client that has settled it would not notice that, so its link is detached instead.
    final func reject(_ delivery: IncomingDelivery, _ error: AMQP10Error) {
        guard !delivery.isSettled else { return fail(error) }
        // Many clients do not show the error of an outcome.
        if !hasLoggedRejection {
            session.connection.gatewayConnection.log("message rejected: \(error.text)", level: .warning)
        }
        hasLoggedRejection = true
        answer(delivery, .rejected(error))
    }
}
