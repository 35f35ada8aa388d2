package import AMQP
import Gateway
import Logging
import Primitives

/// How a connection ends: by its client, by an error, with the node or with its socket.
extension ClientConnection {
    /// Closes the connection for a reason.
    package func fail(_ error: AMQPError) {
        guard stage != .closed, stage != .closing, stage != .leaving else { return }
        broker.logger.warning(
            "connection closed: \(error.replyText)",
            metadata: ["connection": "\(endpoints.name)", "code": "\(error.code.rawValue)", "user": "\(gateway.user)"])
        guard stage == .open || (stage == .handshake && handshake.mayExplain) else { return finish() }
        sayLast(.connectionClose(error.connectionClose))
    }

    /// The client closes the connection: what it has sent before that is done first. When it hears that all is done it
    /// may declare its exclusive queues again.
    func leave() {
        if openChannels.contains(where: \.isBusy) {
            guard let leavesSince else { return leavesSince = broker.now }
            guard broker.now - leavesSince > broker.configuration.closeTimeout else { return }
        }
        gateway.log("connection closed by its client")
        guard gateway.ownsExclusiveQueues else { return confirmClose() }
        closingSince = broker.now
        tearDown(to: .leaving) { [self] in if stage == .leaving { confirmClose() } }
    }

    /// The client may close its connection. It closes the socket, too, and is given `closeTimeout` for that: one that
    /// reads the socket's end before it has acted on the answer takes the connection for lost.
    func confirmClose() { sayLast(.connectionCloseOk(ConnectionCloseOk())) }

    /// What is left is the client's answer or the end of its socket. The time for it runs from the first such word on:
    /// closing again does not put off the end.
    private func sayLast(_ method: Method) {
        if stage != .closing { closingSince = broker.now }
        tearDown(to: .closing)
        send(method, channel: 0)
        // The rest has to be read.
        gateway.alarmCleared()
    }

    package func shutDown(_ reason: String) { fail(AMQPError(.connectionForced, reason)) }

    package func disconnected() {
        if stage == .open { gateway.log("client unexpectedly closed its socket", level: .warning) }
        tearDown(to: .closed)
        output.removeAll()
        gateway.disconnected()
    }

    /// Everything is said: the socket closes once it is written.
    func finish() {
        tearDown(to: .closed)
        markDirty()
    }
}
