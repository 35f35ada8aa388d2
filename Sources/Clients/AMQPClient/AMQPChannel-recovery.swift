import AMQP

// A channel of a `RecoveringConnection` moves from one connection to the next. The server counts publishes and
// deliveries from 1 on each; the channel's user sees numbers that go on, so that none ever names two messages.
extension AMQPChannel {
    func connectionEnded(_ error: ClientError) {
        guard let owner, !owner.isClosed, ended == nil, !isClosing else { return end(error) }
        isInterrupted = true
        assembly = ContentAssembly()
        deliveryOffset = lastDeliveryTag
        confirmOffset = confirms?.lastSequence ?? 0
        var unconfirmed: [ClosedRange<UInt64>] = []
        _ = confirms?.settle(0, multiple: true, into: &unconfirmed)
        // Who caused the end must not be told to try again.
        if case .connectionClosed(let reason) = error, reason.code != ReplyCode.connectionForced.rawValue {
            failWaiting(error)
        } else {
            failWaiting(.interrupted(error))
        }
        for run in unconfirmed { onConfirm?(run, false) }
    }

    /// `done` comes when it can be used, or cannot.
    func reopen(on next: AMQPConnection, then done: @escaping () -> Void) {
        guard let free = next.freeNumber() else {
            end(.invalid("no free channel number"))
            return done()
        }
        connection = next
        number = free
        next.channels[Int(free)] = self
        restore(.channelOpen(ChannelOpen())) { result in
            if case .success = result { self.resume() }
            done()
        }
    }

    /// Whatever the user sends from here on comes behind this. A refusal closes the channel, which he hears.
    private func resume() {
        isInterrupted = false
        if confirms != nil { restore(.confirmSelect(ConfirmSelect())) }
        if sharedPrefetch > 0 { restore(.basicQos(BasicQos(prefetchCount: sharedPrefetch, global: true))) }
        var told: UInt16 = 0
        func sendPrefetch(_ prefetch: UInt16) {
            if prefetch != told { restore(.basicQos(BasicQos(prefetchCount: prefetch))) }
            told = prefetch
        }
        for consumer in consumers {
            sendPrefetch(consumer.prefetch)
            restore(.basicConsume(consumer.request))
        }
        sendPrefetch(prefetch)
    }

    /// For methods whose answer has the next number, as all have that make something.
    func restore(_ method: Method, _ completion: @escaping Completion<Method> = { _ in }) {
        call(method, expecting: MethodID(rawValue: method.id.rawValue + 1)) { result, _ in completion(result) }
    }

    /// What the user calls the delivery that the server calls `tag`.
    func noteDelivery(_ tag: UInt64) -> UInt64 {
        lastDeliveryTag = tag &+ deliveryOffset
        return lastDeliveryTag
    }

    /// The other way round; nil when the server has taken the delivery back. 0 is the protocol's word for all.
    func serverTag(of tag: UInt64) -> UInt64? {
        guard isOpen else { return nil }
        return tag > deliveryOffset ? tag - deliveryOffset : tag == 0 ? 0 : nil
    }
}
