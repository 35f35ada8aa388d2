import AMQP
import Gateway
import Primitives

extension ClientChannel: Subscriber {
    // MARK: Consuming

    func basicQos(_ qos: BasicQos) throws(AMQPError) {
        guard qos.prefetchSize == 0 else {
            throw AMQPError(.notImplemented, "prefetch_size!=0 (\(qos.prefetchSize))", method: BasicQos.id)
        }
        prefetch = UInt32(qos.prefetchCount)
        // As in RabbitMQ 4.3, a global prefetch count applies to each consumer, including the existing ones.
        if qos.global { for subscription in subscriptions.consumers { subscription.setPrefetch(prefetch) } }
        send(.basicQosOk(BasicQosOk()))
    }

    func basicConsume(_ consume: BasicConsume) throws(AMQPError) {
        if gatewayChannel.access.normalizedName(queue: consume.queue) == ReplyAddress.queue {
            return try consumeReplies(consume)
        }
        let name = try resolveQueueName(consume.queue, method: BasicConsume.id)
        var options = SubscriptionOptions(
            tag: consume.consumerTag, acknowledgement: consume.noAck ? .automatic : .individual)
        options.prefetch = prefetch
        options.isExclusive = consume.exclusive
        options.arguments = consume.arguments
        options.supportsCancellation = connection.capabilities.consumerCancelNotify
        if connection.capabilities.links, let link = consume.arguments[LinkFrame.consumerArgument]?.integer {
            options.link = UInt64(bitPattern: link)
            // Hide the link's token from listings, because anyone who knows it can replace the consumer.
            options.arguments[LinkFrame.consumerArgument] = nil
        }
        if connection.capabilities.links, let knownStreamID = consume.arguments[LinkFrame.streamArgument]?.integer {
            options.knownStream = UInt64(bitPattern: knownStreamID)
            options.arguments[LinkFrame.streamArgument] = nil
        }
        runOperation(BasicConsume.id) {
            $0.subscribe(to: name, options, for: self, $1)
        } reply: { [self] subscription in
            if let start = subscription.streamStart {
                LinkFrame.start(start).encode(channel: number, into: &output.bytes)
            }
            if !consume.noWait { send(.basicConsumeOk(BasicConsumeOk(consumerTag: subscription.tag))) }
        }
    }

    func deliver(_ run: inout DeliveryRun) {
        let output = output
        let frameMax = connection.tuning.frameMax
        let isRedelivered = run.isRedelivered
        let tag = run.subscription.tagBytes
        let isLink = connection.capabilities.links
        tag.withUnsafeBytes { consumerTag in
            while let delivery = run.next() {
                if isLink, let identity = run.identity {
                    LinkFrame.mark(identity, mayRepeat: isRedelivered).encode(channel: number, into: &output.bytes)
                }
                let isLarge = delivery.body.count >= OutgoingBody.minSize
                output.bytes.write(
                    DeliveryFrames(
                        channel: number, consumerTag: consumerTag, deliveryTag: delivery.tag,
                        redelivered: isRedelivered, exchange: delivery.exchange, routingKey: delivery.routingKey,
                        properties: delivery.properties,
                        body: isLarge ? UnsafeRawBufferPointer(start: nil, count: 0) : delivery.body,
                        frameMax: frameMax))
                if isLarge { writeLargeBody(of: delivery) }
            }
        }
    }

    /// Completes a delivery that was written with an empty body.
    private func writeLargeBody(of delivery: OutgoingMessage) {
        let size = delivery.body.count
        // Patch the body size in the content header, where it precedes the properties and the end octet.
        output.bytes.overwrite(at: output.bytes.count - delivery.properties.count - 9, with: UInt64(size).byteSwapped)
        let frameMax = Int(connection.tuning.frameMax)
        let step = frameMax == 0 ? size : frameMax - FrameFormat.overhead
        var body = OutgoingBody(delivery.body)
        for start in stride(from: 0, to: size, by: step) {
            let range = start..<min(size, start + step)
            output.bytes.write(FrameType.body.rawValue)
            output.bytes.writeBigEndian(number)
            output.bytes.writeBigEndian(UInt32(range.count))
            output.write(&body, range)
            output.bytes.write(FrameFormat.endOctet)
        }
    }

    // MARK: Acknowledging

    @inline(__always)
    func acknowledge(tag: UInt64, multiple: Bool, _ settlement: Settlement, method: MethodID) throws(AMQPError) {
        try mappingRefusal(for: method) { () throws(Refusal) in
            try subscriptions.settle(tag: tag, multiple: multiple, settlement)
        }
    }

    func basicRecover(requeue: Bool, method: MethodID) throws(AMQPError) {
        guard requeue else { throw AMQPError(.notImplemented, "requeue=false", method: method) }
        subscriptions.recover()
    }

    // MARK: Cancelling

    func basicCancel(_ cancel: BasicCancel) {
        let reply = { [self] in
            if !cancel.noWait { send(.basicCancelOk(BasicCancelOk(consumerTag: cancel.consumerTag))) }
        }
        if replyTag == Bytes(cancel.consumerTag) {
            replyTag = nil
            gatewayChannel.replyNames = []
        } else if let subscription = subscriptions[cancel.consumerTag] {
            let token = begin(BasicCancel.id)
            return subscriptions.cancel(subscription) { [self] in finish(token) { () throws(AMQPError) in reply() } }
        }
        reply()
    }

    func subscriptionEnded(_ subscription: Subscription, _ reason: SubscriptionEnd) {
        // `basic.cancel` cannot carry a reason.
        if case .unreadable(let text) = reason { return fail(Refusal.invalid(text)) }
        notifyCancel(subscription.tag)
    }

    func notifyCancel(_ tag: String) {
        guard connection.capabilities.consumerCancelNotify else { return }
        if deferredCancels?.append(tag) == nil { send(.basicCancel(BasicCancel(consumerTag: tag, noWait: true))) }
    }
}
