import AMQP

// Moves a channel of a `RecoveringConnection` to the next connection. The server numbers publishes and deliveries from
// 1 on each connection, so the channel adds offsets that keep the application's numbers unique.
extension AMQPChannel {
    func connectionEnded(_ error: ClientError) {
        guard let owner, !owner.isClosed, ended == nil, !isClosing else { return end(error) }
        isInterrupted = true
        assembly = ContentAssembly()
        deliveryOffset = lastDeliveryTag
        confirmOffset = confirms?.lastSequence ?? 0
        var unconfirmed: [ClosedRange<UInt64>] = []
        _ = confirms?.settle(0, multiple: true, into: &unconfirmed)
        // If a request made the server close the connection, do not report an error that invites a retry.
        if case .connectionClosed(let reason) = error, reason.code != ReplyCode.connectionForced.rawValue {
            failWaiting(error)
        } else {
            failWaiting(.interrupted(error))
        }
        for run in unconfirmed { onConfirm?(run, false) }
    }

    /// Reopens the channel on a new connection, and calls `done` once that has succeeded or failed.
    func reopen(on next: AMQPConnection, then done: @escaping () -> Void) {
        guard let freeChannelNumber = next.freeNumber() else {
            end(.invalid("no free channel number"))
            return done()
        }
        connection = next
        number = freeChannelNumber
        next.channels[Int(freeChannelNumber)] = self
        restore(.channelOpen(ChannelOpen())) { result in
            if case .success = result { self.restoreChannelState() }
            done()
        }
    }

    /// Restores confirm mode, prefetch and consumers ahead of any new request. A refusal closes the channel.
    private func restoreChannelState() {
        isInterrupted = false
        if confirms != nil { restore(.confirmSelect(ConfirmSelect())) }
        if sharedPrefetch > 0 { restore(.basicQos(BasicQos(prefetchCount: sharedPrefetch, global: true))) }
        var lastSentPrefetch: UInt16 = 0
        func sendPrefetch(_ prefetch: UInt16) {
            if prefetch != lastSentPrefetch { restore(.basicQos(BasicQos(prefetchCount: prefetch))) }
            lastSentPrefetch = prefetch
        }
        for consumer in consumers {
            sendPrefetch(consumer.prefetch)
            restore(.basicConsume(consumer.request))
        }
        sendPrefetch(prefetch)
    }

    /// Sends a method whose reply has the next method ID, which holds for all methods that recovery repeats.
    func restore(_ method: Method, _ completion: @escaping Completion<Method> = { _ in }) {
        call(method, expecting: MethodID(rawValue: method.id.rawValue + 1)) { result, _ in completion(result) }
    }

    func recordDeliveryTag(_ tag: UInt64) -> UInt64 {
        lastDeliveryTag = tag &+ deliveryOffset
        return lastDeliveryTag
    }

    /// Converts the application's tag to the server's; nil for a delivery from a lost connection. Tag 0 means all.
    func serverTag(of tag: UInt64) -> UInt64? {
        guard isOpen else { return nil }
        return tag > deliveryOffset ? tag - deliveryOffset : tag == 0 ? 0 : nil
    }
}
