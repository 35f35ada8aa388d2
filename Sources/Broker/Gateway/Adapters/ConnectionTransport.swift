/// The socket of a client connection. The server implements it with NIO; the simulator and the tests have their own.
package protocol ConnectionTransport: AnyObject {
    func write(_ bytes: UnsafeRawBufferPointer)
    /// As `write`, with one WebSocket message per part. Parts end at the ascending `ends`, and the rest is a part too.
    func write(_ bytes: UnsafeRawBufferPointer, partsEndingAt ends: [Int])
    func write(_ head: UnsafeRawBufferPointer, followedBy body: UnsafeRawBufferPointer)
    /// False while more than `BrokerConfiguration.outputHighWater` bytes wait for the socket.
    var isWritable: Bool { get }
    /// Changes the high-water mark of `isWritable`. A lower mark takes effect with the next write.
    func setHighWater(_ bytes: Int)
    /// The bytes that were written and that the socket has not accepted yet.
    var waitingBytes: Int { get }
    func setReading(_ isOn: Bool)
    /// Closes the socket once all output has been sent.
    func close()
    /// As `close`, but discards input until the client closes its side too. Closing a socket that has unread input
    /// resets it, and the client may then lose the last frame.
    func closeAfterClient()
    /// The subject of the client's verified certificate, if it presented one.
    var certificateSubject: CertificateSubject? { get }
    /// Set for a connection from within this process that needs no login.
    var principal: Principal? { get }
    /// True for an in-process connection that, during a memory alarm, publishes only messages that are already in
    /// memory. Blocking it would keep that memory in use, so the alarm would not clear.
    var freesMemoryByPublishing: Bool { get }
}

extension ConnectionTransport {
    package func write(_ bytes: UnsafeRawBufferPointer, partsEndingAt ends: [Int]) { write(bytes) }
    package func write(_ head: UnsafeRawBufferPointer, followedBy body: UnsafeRawBufferPointer) {
        if !head.isEmpty { write(head) }
        write(body)
    }
    package func setHighWater(_ bytes: Int) {}
    package func closeAfterClient() { close() }
    package var certificateSubject: CertificateSubject? { nil }
    package var principal: Principal? { nil }
    package var freesMemoryByPublishing: Bool { false }
    package var waitingBytes: Int { 0 }
}

/// The transport of a connection that has no socket of its own, such as that of an HTTP request.
final class NoTransport: ConnectionTransport {
    var isWritable: Bool { true }

    func write(_ bytes: UnsafeRawBufferPointer) { precondition(bytes.isEmpty, "the connection has no socket") }
    func setReading(_ isOn: Bool) {}
    func close() {}
}

/// The two ends of a client's socket, for limits, logs and management.
package struct ConnectionEndpoints: Sendable {
    package var peerHost: String
    package var peerPort: Int
    package var host: String
    package var port: Int
    package var origin: ClientOrigin
    package var isEncrypted: Bool
    package var isWebSocket = false

    package init(
        peerHost: String, peerPort: Int, host: String, port: Int, origin: ClientOrigin, isEncrypted: Bool = false
    ) {
        self.peerHost = peerHost
        self.peerPort = peerPort
        self.host = host
        self.port = port
        self.origin = origin
        self.isEncrypted = isEncrypted
    }

    /// The connection's name, in RabbitMQ's format.
    package var name: String { "\(peerHost):\(peerPort) -> \(host):\(port)" }
}
