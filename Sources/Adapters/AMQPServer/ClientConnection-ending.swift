package import AMQP
import Gateway
import Logging
import Primitives

extension ClientConnection {
    /// - Parameter isOrderly: the broker closes the connection through no fault of the client.
    package func fail(_ error: AMQPError, isOrderly: Bool = false) {
        guard stage != .closed, stage != .closing, stage != .leaving else { return }
        guard !output.hasLostSocket else { return release() }
        gateway.logger.warning(
            "connection closed: \(error.replyText)",
            metadata: [
                "connection": "\(endpoints.name)", "code": "\(error.code.rawValue)",
                "user": "\(gatewayConnection.user)",
            ])
        guard stage == .open || (stage == .handshake && handshake.maySendClose) else { return finish() }
        sendFinal(.connectionClose(error.connectionClose), isOrderly: isOrderly)
    }

    /// Handles the client's close of the connection or its socket. Its earlier frames are executed first. Once it gets
    /// `connection.close-ok`, its deliveries are requeued and it may declare its exclusive queues again.
    func handleClientClose() {
        if openChannels.contains(where: { $0.isBusy && !($0.isOnlyAwaitingCommit && output.hasLostSocket) }) {
            for channel in openChannels { channel.publisher.pacer.noteLeaving() }
            gatewayConnection.deadlines.heartbeatAfter = nil
            gatewayConnection.deadlines.silenceLimit = nil
            guard let clientClosedAt else {
                clientClosedAt = gateway.now
                return
            }
            // Blocked publishes get more time while the client is connected, or while they make progress.
            if hasWaitingPublisher && !output.hasLostSocket {
                self.clientClosedAt = gateway.now
                return
            }
            let since = openChannels.reduce(clientClosedAt) { max($0, $1.publisher.pacer.lastProgress) }
            guard gateway.now - since > gateway.configuration.closeTimeout else { return }
        }
        guard !output.hasLostSocket else { return release() }
        gatewayConnection.log("connection closed by its client")
        closingSince = gateway.now
        tearDown(to: .leaving, isOrderly: true) { [self] in if stage == .leaving { confirmClose() } }
    }

    /// Sends `connection.close-ok`, and gives the client `closeTimeout` to close the socket. A client that sees the
    /// socket close before it has handled the reply treats the connection as lost.
    func confirmClose() { sendFinal(.connectionCloseOk(ConnectionCloseOk()), isOrderly: true) }

    /// Sends the last method, and waits for the client to reply or close its socket. The timeout runs from the first
    /// call, so closing again does not extend it.
    private func sendFinal(_ method: Method, isOrderly: Bool) {
        if stage != .closing { closingSince = gateway.now }
        tearDown(to: .closing, isOrderly: isOrderly)
        send(method, channel: 0)
        // The remaining input must be read even during an alarm.
        gatewayConnection.alarmCleared()
    }

    package func shutDown(_ reason: String) { fail(AMQPError(.connectionForced, reason), isOrderly: true) }

    package func socketClosed() {
        if stage == .open { gatewayConnection.log("client unexpectedly closed its socket", level: .warning) }
        // Drain the pending work first, or commits and messages that were already read would be dropped.
        let mayCommit = openChannels.contains { $0.isBusy && $0.gatewayChannel.transaction != nil }
        if stage == .open && (hasWaitingPublisher || mayCommit) { handleClientClose() } else { release() }
    }

    private var hasWaitingPublisher: Bool { openChannels.contains { $0.publisher.pacer.isWaiting } }

    private func release() {
        tearDown(to: .closed)
        gatewayConnection.disconnected()
    }

    /// Closes the socket once the output is written.
    func finish() {
        guard !output.hasLostSocket else { return release() }
        // The output is finished first, so that the teardown does not resume reading from a paused socket.
        output.finish()
        tearDown(to: .closed)
    }
}
