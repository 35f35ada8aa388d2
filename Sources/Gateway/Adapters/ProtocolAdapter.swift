package import Messages
package import Primitives

/// What an adapter knows of one connection, as the gateway calls it. A call never stands for one message alone.
package protocol AdapterConnection: AnyObject {
    /// For management, with the version that the client speaks; a ``ProtocolAdapter``'s name unless it says more.
    var protocolName: String { get }

    /// Ends the connection for a reason of the broker's: the node stops, the user is deleted.
    func shutDown(_ reason: String)
    /// Stops or resumes taking what the client says.
    func setReading(_ isOn: Bool)
    /// The end of a tick in which ``GatewayConnection/markDirty()`` was called.
    func flush()
    /// About twice a second.
    func tick(now: Instant)
    /// The connection is not read because of an alarm; nil when that is over.
    func alarmChanged(to reason: String?)
    /// The user may have lost rights.
    func permissionsChanged()
    /// Adds what only the adapter knows.
    func describe(_ snapshot: inout ConnectionSnapshot)
}

extension AdapterConnection {
    package func setReading(_ isOn: Bool) {}
    package func flush() {}
    package func tick(now: Instant) {}
    package func alarmChanged(to reason: String?) {}
    package func permissionsChanged() {}
    package func describe(_ snapshot: inout ConnectionSnapshot) {}
}

/// A protocol that clients speak over a socket: one of these is made for each that connects.
package protocol ProtocolAdapter: AdapterConnection, SendableMetatype {
    /// For the log, such as `AMQP`.
    static var name: String { get }

    init(_ gateway: GatewayConnection, transport: any ConnectionTransport)

    /// Takes what the socket brought, from the first unconsumed byte on.
    ///
    /// - Returns: how many bytes are done with; the rest must come again with more.
    func receive(_ buffer: UnsafeRawBufferPointer) -> Int
    /// How many bytes must follow `rest` before `receive` can do anything with it; at least 1.
    func wanted(after rest: UnsafeRawBufferPointer) -> Int
    /// The socket keeps up again. Often called in the middle of a write.
    func becameWritable()
    /// The socket is gone: the adapter ends its channels and calls ``GatewayConnection/disconnected()``.
    func disconnected()
}

extension ProtocolAdapter {
    package var protocolName: String { Self.name }
}

/// What an adapter knows of one channel, as the gateway calls it.
package protocol AdapterChannel: AnyObject {
    /// The channel cannot go on: the adapter ends it.
    func fail(_ refusal: Refusal)
    /// ``Publisher/takeConfirms(_:)`` has something to give. Said once until that is called, but in transactions.
    func confirmsAreDue()
    /// A mandatory message went nowhere; its confirm follows.
    func returned(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer)
    /// A direct reply with the right name.
    func takeReply(_ reply: MessageView)
    /// Whether the client has consumers at the session, or deliveries of it that it has to acknowledge.
    func holdsMessages(of session: QueueSession) -> Bool
    /// Adds what only the adapter knows.
    func describe(_ snapshot: inout ChannelSnapshot)
    /// Adds what the adapter has counted and not given to ``GatewayChannel/earlierTraffic`` yet.
    func count(into traffic: inout MessageTraffic)
    var consumerCount: Int { get }
    var consumerSnapshots: [ConsumerSnapshot] { get }
}

// For adapters without returns, direct replies or consumers.
extension AdapterChannel {
    package func returned(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer) {}
    package func takeReply(_ reply: MessageView) {}
    package func holdsMessages(of session: QueueSession) -> Bool { false }
    package func describe(_ snapshot: inout ChannelSnapshot) {}
    package func count(into traffic: inout MessageTraffic) {}
    package var consumerCount: Int { 0 }
    package var consumerSnapshots: [ConsumerSnapshot] { [] }
}
