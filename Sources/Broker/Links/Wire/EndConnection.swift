import AMQP
import Primitives

/// Receives the events of a link's connection. Messages and confirms come in batches.
protocol LinkConnectionOwner: AnyObject {
    func opened(_ connection: any EndConnection)
    /// The connection is closed, and reports nothing more.
    func failed(_ connection: any EndConnection, _ reason: String)
    /// The connection has new `deliveries` or `confirms`, another `blockedReason`, or room for more messages.
    func received(from connection: any EndConnection)
}

/// The target's answer to a range of publishes. The publishes of a connection are numbered from 1.
typealias TargetAnswer = (tags: ClosedRange<UInt64>, isAck: Bool)

/// The connection to the source or the target of a link, in any protocol. Its calls handle batches of messages.
///
/// When the connection fails or is closed, the callbacks of its requests are dropped.
protocol EndConnection: AnyObject {
    var uri: LinkURI { get }
    /// Whether the broker is a Warren cluster that identifies messages and recognizes repeated ones.
    var supportsLinks: Bool { get }
    /// The name of the broker's cluster; nil if it is not RabbitMQ.
    var rabbitMQCluster: String? { get }

    // MARK: As a source

    /// The messages that have arrived and that the owner has not taken yet.
    var deliveries: [LinkMessage] { get set }
    /// The bytes that have arrived of the next message.
    var partialBytes: Int { get }
    /// The flow control that `setPrefetch` has while the link consumes.
    var control: LinkFlowControl.Control { get }
    func prepareSource(for role: any LinkRole, done: @escaping (SourceQueue) -> Void)
    /// Sets the most messages that the source may deliver without an acknowledgement. It must precede `consume`.
    func setPrefetch(_ count: UInt16)
    /// Starts a consumer. An AMQP 0-9-1 end cancels its previous one afterwards, so that an auto-delete queue stays.
    func consume(from queue: SourceQueue, done: @escaping () -> Void)
    /// Asks for no more messages. Those that were delivered can still be acknowledged.
    func cancelConsumer(done: @escaping () -> Void)
    func acknowledge(through tag: UInt64)
    func setReading(_ isOn: Bool)
    /// Where the consumer has begun; nil if the broker does not report that.
    var streamStart: StreamStart? { get }
    /// Finds out whether a consumer that has just begun reads a stream, if the broker sends no `streamStart`. The
    /// answer is nil if only a message can show that.
    func detectStream(_ queue: String, done: @escaping (Bool?) -> Void)

    // MARK: As a target

    /// The answers that have arrived and that the owner has not taken yet.
    var confirms: [TargetAnswer] { get set }
    /// Set while the broker takes no messages.
    var blockedReason: String? { get }
    /// Why the broker last refused a message, if the protocol reports that.
    var refusalReason: String? { get }
    /// Whether some queues may have stored a message that the broker has refused, and would not recognize it again.
    func mayHaveStored(refused message: LinkMessage) -> Bool
    func prepareTarget(for role: any LinkRole, done: @escaping () -> Void)
    /// Sends as many of the window's waiting messages as the window and the broker allow.
    ///
    /// - Parameter mandatory: whether a message without a route is an error, where the protocol has the choice.
    /// - Returns: why a message cannot be sent. The caller then fails the connection.
    func publish(from window: inout TransferWindow, mandatory: Bool) -> String?

    // MARK: Time and ending

    /// Sends heartbeats and enforces the time limits.
    func tick()
    /// Closes the connection, and the link reconnects. `reason` is one line for an operator, without credentials.
    func fail(_ reason: String)
    /// Closes the connection gracefully, and calls `done` when the broker has agreed or the socket has failed.
    func close(then done: @escaping () -> Void)
    /// Closes a prepared source once the broker has processed the last acknowledgement.
    func closeSource(then done: @escaping () -> Void)
    /// Closes the socket without notifying the link.
    func abort()
}

extension LinkURI {
    /// Why a connection fails that is still opening after `connectionTimeout`.
    var timeoutReason: String {
        "the connection was not established within \(connectionTimeout.nanoseconds / 1_000_000) ms"
    }
}
