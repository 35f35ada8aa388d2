import Primitives

/// The queues that apply back-pressure to one publisher because they have too many unanswered commands.
///
/// Congestion usually ends within milliseconds, so the gateway just stops reading the connection. A queue that stays
/// congested is *stalled*: reading resumes, and only the publisher waits.
package final class Congestion: PublisherPart, QueueWaiter {
    private var queues: [ObjectIdentifier: QueueHandle] = [:]
    private var isPausingReading = false
    package private(set) var hasStalledQueue = false
    package private(set) var messageCount: UInt64 = 0

    /// Applies back-pressure after a message of `size` bytes was sent to a congested queue.
    func block(on handle: QueueHandle, size: Int) {
        messageCount &+= 1
        // Counted per connection, because a client may open a channel per message. A stream client has only one.
        if handle.isOverfull && channel.streams == nil {
            connection.heldInput.bytesOverBudget += size + 256
            let allowance = connection.limitsPublishersByCredit ? LargeBodies.minSize : 0
            if connection.heldInput.bytesOverBudget > allowance && handle.hold(connection) { connection.holdReading() }
        }
        if queues.updateValue(handle, forKey: ObjectIdentifier(handle)) == nil {
            handle.waiters.append(self)
        }
        update()
    }

    func isBlocked(on handle: QueueHandle) -> Bool { queues[ObjectIdentifier(handle)] != nil }

    func stopWaiting(for handle: QueueHandle) {
        if queues.removeValue(forKey: ObjectIdentifier(handle)) != nil { update() }
    }

    func end() {
        for handle in queues.values { handle.forgetWaiter(self) }
        queues.removeAll()
        update()
        connection.heldInput.recheckWaiters()
    }

    func queueStalled() { update() }

    private func update() {
        let isStalled = queues.values.contains(where: \.isStalled)
        let pausesReading = queues.values.contains { !$0.isStalled }
        if pausesReading != isPausingReading {
            isPausingReading = pausesReading
            if pausesReading { connection.holdReading() } else { connection.releaseReading() }
        }
        guard isStalled != hasStalledQueue else { return }
        hasStalledQueue = isStalled
        if connection.limitsPublishersByCredit { channel.adapter?.congestionChanged() }
        if !isStalled { connection.heldInput.recheckWaiters() }
    }
}

extension GatewayConnection: QueueWaiter {
    func queueStalled() {}

    func stopWaiting(for handle: QueueHandle) {
        heldInput.bytesOverBudget = 0
        releaseReading()
    }
}
