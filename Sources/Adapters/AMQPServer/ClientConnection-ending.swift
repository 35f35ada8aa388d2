package import AMQP
import Gateway
import Logging
import Primitives

/// How a connection ends: by its client, by an error, with the node or with its socket.
extension ClientConnection {
    /// Closes the connection for a reason.
    ///
    /// - Parameter isOrderly: the broker closes it through no fault of the client.
    package func fail(_ error: AMQPError, isOrderly: Bool = false) {
        guard stage != .closed, stage != .closing, stage != .leaving else { return }
        guard !output.hasLostSocket else { return release() }
        broker.logger.warning(
            "connection closed: \(error.replyText)",
            metadata: ["connection": "\(endpoints.name)", "code": "\(error.code.rawValue)", "user": "\(gateway.user)"])
        guard stage == .open || (stage == .handshake && handshake.mayExplain) else { return finish() }
        sendFinal(.connectionClose(error.connectionClose), isOrderly: isOrderly)
    }

    /// The client has closed the connection or its socket. What it sent before is done first. Once it hears that all
    /// is done, it may declare its exclusive queues again.
    func leave() {
        if openChannels.contains(where: \.isBusy) {
            gateway.deadlines.heartbeatAfter = nil
            gateway.deadlines.silenceLimit = nil
            guard let leavingSince else { return leavingSince = broker.now }
            // Publishes that are held back get more time: while the client is there, or while they make progress.
            if hasWaitingPublisher && !output.hasLostSocket { return self.leavingSince = broker.now }
            let since = openChannels.reduce(leavingSince) { max($0, $1.publisher.lastProgress) }
            guard broker.now - since > broker.configuration.closeTimeout else { return }
        }
        guard !output.hasLostSocket else { return release() }
        gateway.log("connection closed by its client")
        guard gateway.ownsExclusiveQueues else { return confirmClose() }
        closingSince = broker.now
        tearDown(to: .leaving, isOrderly: true) { [self] in if stage == .leaving { confirmClose() } }
    }

    /// The client may close its connection. It closes the socket, too, and is given `closeTimeout` for that: one that
    /// reads the socket's end before it has acted on the answer takes the connection for lost.
    func confirmClose() { sendFinal(.connectionCloseOk(ConnectionCloseOk()), isOrderly: true) }

    /// What is left is the client's answer or the end of its socket. The time for it runs from the first such word on:
    /// closing again does not put off the end.
    private func sendFinal(_ method: Method, isOrderly: Bool) {
        if stage != .closing { closingSince = broker.now }
        tearDown(to: .closing, isOrderly: isOrderly)
        send(method, channel: 0)
        // The rest has to be read.
        gateway.alarmCleared()
    }

    package func shutDown(_ reason: String) { fail(AMQPError(.connectionForced, reason), isOrderly: true) }

    package func socketClosed() {
        if stage == .open { gateway.log("client unexpectedly closed its socket", level: .warning) }
        // Otherwise a commit could reach only some of its queues, and messages that were read would be dropped.
        if stage == .open && hasWaitingPublisher { leave() } else { release() }
    }

    private var hasWaitingPublisher: Bool { openChannels.contains { $0.publisher.isWaiting } }

    /// Gives back everything of a connection whose socket is gone.
    private func release() {
        tearDown(to: .closed)
        gateway.disconnected()
    }

    /// Closes the socket once the output is written.
    func finish() {
        guard !output.hasLostSocket else { return release() }
        // The output is finished first, so that the teardown does not resume reading from a paused socket.
        output.finish()
        tearDown(to: .closed)
    }
}
