import Primitives

/// The queues that apply back-pressure to one publisher because they have too many unanswered commands.
///
/// Congestion usually ends within milliseconds, so the gateway just stops reading the connection. A queue that stays
/// congested is *stalled*: reading resumes, and only the publisher waits.
package struct Congestion {
    fileprivate var queues: [ObjectIdentifier: QueueHandle] = [:]
    fileprivate var pausesReading = false
    package fileprivate(set) var hasStalledQueue = false
    package fileprivate(set) var messageCount: UInt64 = 0
}

extension Publisher {
    /// Whether the next message has to wait for the end of an alarm, or for a stalled queue. An adapter without credit
    /// then calls `whenResumed` before it publishes.
    @inline(__always)
    package var mustSuspend: Bool { congestion.hasStalledQueue || connection.mustAwaitAlarm }

    /// Calls `done` when the next message may be published, unless the channel has ended by then.
    ///
    /// - Parameter size: the size of the waiting message, which counts towards the connection's `HeldInput`.
    package func whenResumed(holding size: Int = 0, _ done: @escaping () -> Void) {
        invariant(!flowControl.isSuspended, "a channel is suspended for one message at a time")
        flowControl.isSuspended = true
        let isReady = { [self, channel] in
            !congestion.hasStalledQueue && !(channel.streams != nil && connection.isInMinority)
        }
        connection.awaitAlarm(holding: size, and: isReady) { [self, channel] in
            flowControl.endSuspension(at: gateway.now)
            if !channel.hasEnded { done() }
        }
    }

    /// Applies back-pressure after a message of `size` bytes was sent to a congested queue.
    func block(on handle: QueueHandle, size: Int) {
        congestion.messageCount &+= 1
        // Counted per connection, because a client may open a channel per message. A stream client has only one.
        if handle.isOverfull && channel.streams == nil {
            connection.heldInput.bytesOverBudget += size + 256
            let allowance = connection.limitsPublishersByCredit ? LargeBodies.minSize : 0
            if connection.heldInput.bytesOverBudget > allowance { handle.pauseReading(of: connection) }
        }
        if congestion.queues.updateValue(handle, forKey: ObjectIdentifier(handle)) == nil {
            handle.waiters.append(self)
        }
        updateCongestion()
    }

    func isBlocked(on handle: QueueHandle) -> Bool { congestion.queues[ObjectIdentifier(handle)] != nil }

    func unblock(from handle: QueueHandle) {
        if congestion.queues.removeValue(forKey: ObjectIdentifier(handle)) != nil { updateCongestion() }
    }

    func endCongestion() {
        for handle in congestion.queues.values { handle.forgetWaiter(self) }
        congestion.queues.removeAll()
        updateCongestion()
        connection.heldInput.recheckWaiters()
    }

    func updateCongestion() {
        let isStalled = congestion.queues.values.contains(where: \.isStalled)
        let pausesReading = congestion.queues.values.contains { !$0.isStalled }
        if pausesReading != congestion.pausesReading {
            congestion.pausesReading = pausesReading
            if pausesReading { connection.holdReading() } else { connection.releaseReading() }
        }
        guard isStalled != congestion.hasStalledQueue else { return }
        congestion.hasStalledQueue = isStalled
        if connection.limitsPublishersByCredit { channel.adapter?.congestionChanged() }
        if !isStalled { connection.heldInput.recheckWaiters() }
    }
}
