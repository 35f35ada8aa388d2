import AMQP10

/// A link on which the client receives. It tracks the client's credit, and keeps `flow`s behind their transfers.
class OutgoingLink: AMQP10Link {
    private(set) var allowance = SendAllowance()
    /// Whether the client has asked the server to use its credit up.
    private(set) var drains = false
    var waitsForWindow = false
    /// A `flow` that waits for the `attach`, or for the rest of a message.
    private var deferredFlow: (isDrained: Bool, available: UInt32?)?

    func creditChanged() {}

    /// Called when the session's window has opened again.
    func resume() {}

    var flowProperties: [AMQP10Value.Pair] { [] }

    /// Attaches the link with the source that is in force, and acts on the credit that the client has granted so far.
    final func accept(_ source: SourceTerminus?, isSettled: Bool, properties: [AMQP10Value.Pair] = []) {
        var attach = refusal
        attach.source = source
        attach.extensions.properties = properties
        attach.senderSettleMode = isSettled ? .settled : .unsettled
        guard answer(attach) else { return }
        creditChanged()
        messageWasSent()
    }

    final override func receive(_ flow: Performative.Flow.Link, wantsEcho: Bool) {
        if let credit = flow.credit { allowance.grant(credit, after: flow.deliveryCount) }
        drains = flow.drains
        if isAttached { creditChanged() }
        if wantsEcho { sendFlow() }
    }

    /// Sends a message, after the outbox has allowed it.
    @inline(__always)
    final func send(_ message: UnsafeRawBufferPointer, tag: UInt64, isSettled: Bool) {
        _ = allowance.consume()
        session.outbox.send(message, tag: tag, isSettled: isSettled, on: self)
    }

    /// Gives up the remaining credit, and tells the client.
    final func finishDrain(available: UInt64?) {
        allowance.drain()
        drains = false
        sendFlow(isDrained: true, available: available.map { UInt32(clamping: $0) })
    }

    final func sendFlow(isDrained: Bool = false, available: UInt32? = nil) {
        guard !hasEnded else { return }
        guard isAttached, !session.outbox.isSending(for: self) else {
            deferredFlow = (isDrained || deferredFlow?.isDrained == true, available ?? deferredFlow?.available)
            return
        }
        var flow = Performative.Flow.Link(handle: handle)
        (flow.deliveryCount, flow.credit) = (allowance.count, allowance.remaining)
        flow.available = available
        flow.drains = isDrained || drains
        session.sendFlow(flow, properties: flowProperties)
    }

    /// Sends the deferred `flow`, if there is one.
    final func messageWasSent() {
        if let (isDrained, available) = deferredFlow.take() { sendFlow(isDrained: isDrained, available: available) }
    }

    override func didEnd() { session.outbox.remove(self) }
}
