import Primitives

package final class AMQP10ClientLink {
    package enum State: Sendable { case attaching, attached, detaching, detached }

    /// A message of which only some frames have arrived.
    private struct PartialMessage {
        let id: UInt32
        var isSettled: Bool
    }

    package let name: String
    package let handle: UInt32
    package let role: AMQP10Role
    package internal(set) var state = State.attaching
    /// The server's `attach`, which has the terminus in force and the server's limit for messages.
    package internal(set) var answer: Performative.Attach?

    var serverHandle: UInt32?
    var sendCredit = SendAllowance()
    var receiveCredit = ReceiveAllowance()
    /// The receiver, which may be either side, has asked for a drain that is not complete.
    var isDraining = false
    private var partialMessage: PartialMessage?
    private var assembly = ByteWriter()

    init(_ request: Performative.Attach) {
        name = request.name
        handle = request.handle
        role = request.role
    }

    /// The messages that a sender may still send, or that a receiver has asked for and not yet received.
    package var credit: UInt32 { role == .sender ? sendCredit.remaining : receiveCredit.remaining }

    /// The number of buffered bytes of an incomplete multi-transfer message.
    package var partialByteCount: Int { assembly.count }

    var flowState: Performative.Flow.Link {
        var flow = Performative.Flow.Link(handle: handle)
        flow.deliveryCount = role == .sender ? sendCredit.count : receiveCredit.count
        flow.credit = credit
        flow.drains = isDraining
        return flow
    }

    /// Processes one frame of a message.
    ///
    /// - Parameter assembled: gets the memory of a message of several frames, which its payload points into.
    /// - Returns: the message, if this frame completes it.
    func receive(
        _ transfer: Transfer, payload: UnsafeRawBufferPointer, maximumSize: Int, assembled: inout Bytes
    ) throws(AMQP10ClientFailure) -> AMQP10ClientEvent.Delivery? {
        guard let id = partialMessage?.id ?? transfer.deliveryID, transfer.deliveryID ?? id == id else {
            throw .violation("amqp:invalid-field", "a transfer has a missing or wrong delivery-id")
        }
        guard partialMessage != nil || receiveCredit.consume() else {
            throw .violation("amqp:link:transfer-limit-exceeded", "a message arrived without link credit")
        }
        let isSettled = transfer.isSettled || partialMessage?.isSettled == true
        partialMessage = nil
        guard !transfer.isAborted else {
            assembly = ByteWriter()
            return nil
        }
        guard assembly.count + payload.count <= maximumSize else {
            throw .violation("amqp:link:message-size-exceeded", "a message is larger than \(maximumSize) bytes")
        }
        guard transfer.hasMore || !assembly.isEmpty else {
            return AMQP10ClientEvent.Delivery(link: self, id: id, isSettled: isSettled, payload: payload)
        }
        assembly.write(payload)
        guard !transfer.hasMore else {
            partialMessage = PartialMessage(id: id, isSettled: isSettled)
            return nil
        }
        assembled = assembly.take()
        let completePayload = assembled.withUnsafeBytes { $0 }
        return AMQP10ClientEvent.Delivery(link: self, id: id, isSettled: isSettled, payload: completePayload)
    }
}

extension Performative.Attach {
    /// A request for a sender. The client chooses the handle.
    ///
    /// - Parameter address: nil if each message names its own target.
    package static func sender(name: String, to address: String?, mode: SenderSettleMode = .unsettled) -> Self {
        var request = Self(name: name, handle: 0, role: .sender)
        request.source = SourceTerminus(Terminus())
        request.target = .node(Terminus(address: address))
        request.senderSettleMode = mode
        return request
    }

    package static func receiver(name: String, from address: String?, mode: SenderSettleMode = .unsettled) -> Self {
        var request = Self(name: name, handle: 0, role: .receiver)
        request.source = SourceTerminus(Terminus(address: address))
        request.target = .node(Terminus())
        request.senderSettleMode = mode
        return request
    }
}
