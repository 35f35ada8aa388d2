package import Messages
package import Primitives

/// The calls that the gateway makes to the adapter of one connection. No call is made per message.
///
/// The protocol has no default implementations, so the compiler shows a new adapter everything that it must handle.
package protocol AdapterConnection: AnyObject {
    /// The protocol and its negotiated version, as management shows them: `AMQP 0-9-1`.
    var protocolName: String { get }

    /// Closes the connection on the broker's behalf, for example because the node stops or the user was deleted.
    func shutDown(_ reason: String)
    /// Writes the confirms that are due. It is called at the end of a tick in which the connection was marked dirty,
    /// just before the output goes to the socket.
    func flush()
    /// Tells the client, if the protocol can, that an alarm or the lack of a majority blocks the connection. `reason`
    /// is nil when neither does any more.
    func alarmChanged(to reason: String?)
    func describe(_ snapshot: inout ConnectionSnapshot)
}

/// A deadline of a connection that has passed. The gateway has logged it.
package enum ConnectionTimeout: Sendable {
    case handshake
    case heartbeat
    /// The client has not read its replies for a long time, and the node needs their memory.
    case unreadReplies
}

/// Implements one client protocol for one socket: its framing, its error texts and the numbers that its clients see.
package protocol ProtocolAdapter: AdapterConnection, SendableMetatype {
    static var clientProtocol: ClientProtocol { get }

    /// Decides from a client's first bytes whether it speaks this protocol. It is asked only on a shared port.
    ///
    /// - Returns: nil if more bytes are needed. Eight bytes must be enough.
    static func recognizes(_ firstBytes: UnsafeRawBufferPointer) -> Bool?

    init(_ gatewayConnection: GatewayConnection)

    var gatewayConnection: GatewayConnection { get }

    /// Parses and executes input, beginning at the first byte that is not consumed yet.
    ///
    /// - Returns: the number of bytes consumed. The rest is offered again when more has arrived.
    func consume(_ buffer: UnsafeRawBufferPointer) -> Int
    /// Returns how many bytes must follow `rest` before `consume` can make progress; at least 1.
    func wanted(after rest: UnsafeRawBufferPointer) -> Int
    /// Continues with input that was held back while ``ConnectionOutput/isBehindOnReplies`` was true.
    func resume()
    func writeHeartbeat()
    /// Closes the connection, with a last error frame if the protocol has one for the case.
    func timedOut(_ timeout: ConnectionTimeout)
    /// Checks the adapter's own time limits. It is called twice a second while the connection is active.
    ///
    /// - Returns: whether a time limit is still running. Otherwise the next call follows the next input or output.
    func tick(now: Instant) -> Bool
    /// The socket is gone. The adapter finishes what it has read, and then calls ``GatewayConnection/disconnected()``.
    func socketClosed()
}

// The calls that a transport makes.
extension ProtocolAdapter {
    /// Takes input from the socket, and returns the number of bytes consumed.
    package func receive(_ buffer: UnsafeRawBufferPointer) -> Int {
        let gatewayConnection = gatewayConnection
        gatewayConnection.gateway.lease.noteInput()
        let consumed = gatewayConnection.output.isFinished ? buffer.count : consume(buffer)
        gatewayConnection.noteReceived(consumed)
        return consumed
    }

    package func wanted(after rest: UnsafeRawBufferPointer) -> Int { 1 }

    /// The socket accepts output again. This is often called in the middle of a write.
    package func becameWritable() { gatewayConnection.output.becameWritable() }

    package func disconnected() {
        gatewayConnection.noteSocketClosed()
        socketClosed()
    }
}

/// The calls that the gateway makes to the adapter of one channel.
package protocol AdapterChannel: AnyObject {
    /// The channel cannot continue. The adapter reports the reason and ends it.
    func fail(_ refusal: Refusal)
    /// Confirms are available from ``PublishConfirms/take(_:)``. The call is not repeated until they are taken.
    func confirmsAreDue()
    /// ``Congestion/hasStalledQueue`` has changed, and the client publishes with credit.
    func congestionChanged()
    /// A mandatory message had no route. Its confirm follows.
    func returned(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer)
    /// Delivers a direct reply, which is in the format that it was published in.
    func receiveReply(_ reply: MessageView)
    func describe(_ snapshot: inout ChannelSnapshot)
}

// These calls reach only an adapter that has asked for the feature: credit, mandatory messages, or direct replies.
extension AdapterChannel {
    package func congestionChanged() {}
    package func returned(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer) {}
    package func receiveReply(_ reply: MessageView) {}
    package func describe(_ snapshot: inout ChannelSnapshot) {}
}
