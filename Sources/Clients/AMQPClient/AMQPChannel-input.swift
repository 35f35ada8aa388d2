import AMQP
import Primitives

extension AMQPChannel {
    /// Handles one frame of this channel. If a delivery's header and body follow in the same buffer, they are handled
    /// too, and `offset` moves past them.
    func handle(
        _ frame: Frame, payload: UnsafeRawBufferPointer, in bytes: UnsafeRawBufferPointer, offset: inout Int
    ) throws(AMQPError) {
        switch frame.type {
        case .heartbeat: break
        case .method: try handleMethod(payload, in: bytes, offset: &offset)
        case .header:
            if try assembly.header(payload, maximumBodySize: connection.settings.maximumBodySize) {
                try handleAssembledMessage()
            }
        case .body:
            if try assembly.body(payload) { try handleAssembledMessage() }
        }
    }

    private func handleMethod(
        _ payload: UnsafeRawBufferPointer, in bytes: UnsafeRawBufferPointer, offset: inout Int
    ) throws(AMQPError) {
        guard assembly.isIdle else { throw .unexpectedFrame("expected content, got a method frame instead") }
        switch MethodID.peek(payload) {
        case BasicDeliver.id:
            guard try !deliverInPlace(payload, in: bytes, offset: &offset) else { return }
            try assembly.begin(method: payload)
        case BasicGetOk.id, BasicReturn.id: try assembly.begin(method: payload)
        case BasicAck.id:
            let ack = try BasicAck(payload: payload)
            try settle(ack.deliveryTag, multiple: ack.multiple, positive: true)
        case BasicNack.id:
            let nack = try BasicNack(payload: payload)
            try settle(nack.deliveryTag, multiple: nack.multiple, positive: false)
        default: try handleControlMethod(try Method(payload: payload))
        }
    }

    /// The fast path, for a method, a header and at most one body frame that are adjacent. Returns false otherwise.
    private func deliverInPlace(
        _ payload: UnsafeRawBufferPointer, in bytes: UnsafeRawBufferPointer, offset: inout Int
    ) throws(AMQPError) -> Bool {
        var lookaheadOffset = offset
        guard let headerFrame = try connection.parser.next(bytes, at: &lookaheadOffset),
            headerFrame.type == .header, headerFrame.channel == number
        else { return false }
        let header = try ContentHeader(payload: UnsafeRawBufferPointer(rebasing: bytes[headerFrame.payload]))
        var body = UnsafeRawBufferPointer(start: nil, count: 0)
        if header.bodySize > 0 {
            guard header.bodySize <= connection.settings.maximumBodySize,
                let bodyFrame = try connection.parser.next(bytes, at: &lookaheadOffset),
                bodyFrame.type == .body, bodyFrame.channel == number, UInt64(bodyFrame.payload.count) == header.bodySize
            else { return false }
            body = UnsafeRawBufferPointer(rebasing: bytes[bodyFrame.payload])
        }
        offset = lookaheadOffset
        try deliver(method: payload, properties: header.properties, body: body)
        return true
    }

    private func deliver(
        method: UnsafeRawBufferPointer, properties: UnsafeRawBufferPointer, body: UnsafeRawBufferPointer
    ) throws(AMQPError) {
        let arguments = try DeliverArguments(payload: method)
        // A channel has few consumers, so a linear search beats hashing. A cancelled consumer's deliveries are dropped.
        guard
            let consumer = consumers.first(where: { $0.tag.withUnsafeBytes { $0.elementsEqual(arguments.consumerTag) } }
            )
        else { return }
        consumer.deliver(
            Delivery(
                deliveryTag: recordDeliveryTag(arguments.deliveryTag), redelivered: arguments.redelivered,
                exchange: arguments.exchange,
                routingKey: arguments.routingKey, properties: properties, body: body))
    }

    private func handleAssembledMessage() throws(AMQPError) {
        let method = assembly.method
        let properties = assembly.properties
        let body = Bytes(assembly.takeBody())
        try method.withUnsafeBytes { method throws(AMQPError) in
            try properties.withUnsafeBytes { properties throws(AMQPError) in
                try body.withUnsafeBytes { body throws(AMQPError) in
                    try dispatchMessage(method: method, properties: properties, body: body)
                }
            }
        }
    }

    private func dispatchMessage(
        method: UnsafeRawBufferPointer, properties: UnsafeRawBufferPointer, body: UnsafeRawBufferPointer
    ) throws(AMQPError) {
        func message(_ tag: UInt64, redelivered: Bool) throws(AMQPError) -> Message {
            let address = try ContentAddress(payload: method)
            return Message(
                Delivery(
                    deliveryTag: tag, redelivered: redelivered, exchange: address.exchange,
                    routingKey: address.routingKey, properties: properties, body: body))
        }
        switch MethodID.peek(method) {
        case BasicDeliver.id: try deliver(method: method, properties: properties, body: body)
        case BasicReturn.id:
            let returned = try BasicReturn(payload: method)
            onReturn?(returned, try message(0, redelivered: false))
        default:
            let getOk = try BasicGetOk(payload: method)
            try completeOldestCall(
                .basicGetOk(getOk), try message(recordDeliveryTag(getOk.deliveryTag), redelivered: getOk.redelivered))
        }
    }

    private func handleControlMethod(_ method: Method) throws(AMQPError) {
        switch method {
        case .channelClose(let close):
            connection.send(.channelCloseOk(ChannelCloseOk()), channel: number)
            // If both sides close at once, keep the channel number reserved until our `channel.close-ok` arrives.
            if isClosing { end(.channelClosed(CloseReason(close))) } else { detach(.channelClosed(CloseReason(close))) }
        case .channelCloseOk:
            if ended == nil { try completeOldestCall(method, nil) }
            detach(.closed)
        case .channelFlow(let flow):
            connection.send(.channelFlowOk(ChannelFlowOk(active: flow.active)), channel: number)
        case .basicCancel(let cancel):
            if !cancel.noWait {
                connection.send(.basicCancelOk(BasicCancelOk(consumerTag: cancel.consumerTag)), channel: number)
            }
            if let consumer = consumer(cancel.consumerTag) { remove(consumer, .consumerCancelled) }
        default: try completeOldestCall(method, nil)
        }
    }

    private func completeOldestCall(_ method: Method, _ message: Message?) throws(AMQPError) {
        guard let call = calls.first, call.expected == method.id || call.alternative == method.id else {
            throw AMQPError(
                .commandInvalid, "unexpected \(method.name): no request is waiting for it", method: method.id,
                scope: .connection)
        }
        calls.popFirst()
        owner?.declarations.record(call.method)
        call.completion(.success(method), message)
    }

    private func detach(_ error: ClientError) {
        if Int(number) < connection.channels.count && connection.channels[Int(number)] === self {
            connection.channels[Int(number)] = nil
        }
        end(error)
    }
}
