import Logging
package import Primitives

/// The time limits of one connection. The adapter sets them, and the gateway enforces them.
package struct ConnectionDeadlines: Sendable {
    /// The time from accepting the socket until a virtual host must be open.
    package var handshake: Interval
    /// A heartbeat is written after this long without output; nil for none.
    package var heartbeatAfter: Interval?
    /// The connection is closed after this long without input; nil for never.
    package var silenceLimit: Interval?
    /// When input last arrived. It is also advanced while silence is not the client's fault, as when reading is paused.
    var lastReceived: Instant
    /// When the limits are next checked; see `ConnectionSchedule`.
    var tickSlot = ConnectionSchedule.never
}

extension GatewayConnection {
    @inline(__always)
    package func wake() {
        if deadlines.tickSlot > gateway.schedule.nextSlot { gateway.reschedule(self, at: .zero) }
    }

    /// Enforces the time limits of the connection, its channels and its adapter.
    ///
    /// - Returns: when the next tick is needed, or nil if none is needed before the next input or output.
    func tick(now: Instant) -> Instant? {
        invariant(phase != .disconnected, "a disconnected connection is not in the schedule")
        guard !output.isFinished else { return nil }
        if phase == .handshake && now - connectedAt > deadlines.handshake {
            gateway.logger.warning("handshake timeout", metadata: ["connection": "\(endpoints.name)"])
            return closeAfterTimeout(.handshake)
        }
        // This may resume the adapter's input, which can start the time limits that are checked next.
        if isOpen && output.haveRepliesExpired(now: now) {
            log("connection closed: the client is not reading its returned messages and other replies", level: .warning)
            return closeAfterTimeout(.unreadReplies)
        }
        if isOpen && output.haveRecordsExpired(now: now) {
            log("connection closed: the client is not reading its stream messages in a memory alarm", level: .warning)
            return closeAfterTimeout(.unreadReplies)
        }
        if isOpen && output.hasOutputExpired(now: now) {
            log("connection closed: the client is not reading its messages in a memory alarm", level: .warning)
            return closeAfterTimeout(.unreadReplies)
        }
        if heldInput.isAbandoned { socketAdapter?.shutDown("the client has left while its messages had to wait") }
        var isActive = output.hasUnreadRecords || output.hasUnreadOutput || heldInput.isWaiting
        for channel in channelsInOrder where channel.subscriptions.tick(now: now) { isActive = true }
        if socketAdapter?.tick(now: now) == true { isActive = true }
        guard isOpen else { return isActive || phase == .handshake ? now : nil }
        // A client that waits for a confirm may send no heartbeats.
        if readingHolds > 0 || output.hasLostSocket || heldInput.isWaiting { deadlines.lastReceived = now }
        if let limit = deadlines.silenceLimit, now - deadlines.lastReceived > limit {
            gateway.logger.warning(
                "missed heartbeats from client",
                metadata: ["connection": "\(endpoints.name)", "timeout": "\(limit.seconds / 2)s"])
            return closeAfterTimeout(.heartbeat)
        }
        if let interval = deadlines.heartbeatAfter, now - output.lastSent >= interval {
            socketAdapter?.writeHeartbeat()
            markDirty()
        }
        let nextDeadlines = [
            isActive || output.hasUnreadReplies ? now : nil, output.releaseIdleMemory(now: now),
            checkCredentialExpiry(now: now),
            deadlines.heartbeatAfter.map { output.lastSent + $0 },
            deadlines.silenceLimit.map { deadlines.lastReceived + $0 },
        ]
        return nextDeadlines.compactMap(\.self).min()
    }

    private func closeAfterTimeout(_ timeout: ConnectionTimeout) -> Instant? {
        if let socketAdapter { socketAdapter.timedOut(timeout) } else { output.finish() }
        return nil
    }

    /// Closes the connection if its credentials have expired. Otherwise returns when to check again.
    private func checkCredentialExpiry(now: Instant) -> Instant? {
        guard let expiry = principal.expiry?.milliseconds else { return nil }
        let time = gateway.node.wallTime.milliseconds
        // The wall clock may be set in the meantime, so it is read at least once a minute.
        guard time >= expiry else { return now + .milliseconds(min(expiry - time, 60_000)) }
        shutDown("the credentials of user '\(user)' have expired")
        return nil
    }
}
