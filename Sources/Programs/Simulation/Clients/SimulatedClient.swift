import Primitives
import QuorumQueue

/// The operations that a workload needs from any protocol: publish with confirms, subscribe and settle.
protocol SimulatedClient: AnyObject {
    var onEvent: (ClientEvent) -> Void { get set }
    var isOpen: Bool { get }
    /// The checker's numbers of the messages that were published and are not answered yet, in order.
    var unconfirmed: [UInt64] { get }
    /// The name of the oldest request, other than a publish, that is not answered yet.
    var pendingRequest: String? { get }

    func publish(_ message: OutgoingMessage)
    func subscribe(_ consumer: SimulatedConsumer, to queue: String)
    func unsubscribe(_ consumer: SimulatedConsumer)
    /// Settles a delivery. `isCumulative` asks to include earlier ones, but the protocol decides which are included.
    /// - Returns: the tags of all deliveries that were settled.
    func settle(_ tag: UInt64, as settlement: ClientSettlement, isCumulative: Bool) -> [UInt64]
    /// Closes the client. Events may arrive until `done` is called.
    func close(_ done: @escaping () -> Void)
}

protocol SimulatedConnectionClient: SimulatedClient {
    var socket: SimulatedSocket { get }
    /// Whether both the client and the broker have ended the connection.
    var isGone: Bool { get }
    /// Ends the connection of a process that has died, so that no reference cycle is left in memory.
    func crash()
}

extension SimulatedConnectionClient {
    /// Whether neither end is waiting for the other to finish closing.
    var isSettled: Bool { isOpen || isGone }
}

struct OutgoingMessage {
    let stamp: MessageStamp
    let exchange: String
    let routingKey: String
    var size = MessageStamp.size
    var options = PublishOptions()
    var headers: [(name: StaticString, value: String)] = []
    /// Whether the message carries a publisher name and a publishing ID, by which the queue drops duplicates.
    var isNumbered = false
    /// Whether the broker should return the message if it is unroutable, where the protocol can do that.
    var isMandatory = false
    /// Whether the workload knows of no queue for the message.
    var mayBeUnroutable = false
    /// Only AMQP 0-9-1 clients set it.
    var replyTo: String?

    init(_ stamp: MessageStamp, exchange: String, routingKey: String) {
        self.stamp = stamp
        self.exchange = exchange
        self.routingKey = routingKey
    }

    var body: Bytes { stamp.body(count: size) }
    var publisherName: String { "p\(stamp.publisher)" }
}

struct IncomingMessage {
    /// Identifies the delivery within its client. Later deliveries have higher tags.
    var tag: UInt64
    var isRedelivered: Bool
    var body: Bytes
}

enum ClientSettlement {
    case acknowledge
    case requeue
    /// Requeues the message and counts a failed delivery, where the protocol can express that.
    case fail
    case discard
}

enum ClientEvent {
    case answered(messages: [UInt64], isStored: Bool)
    case returned
    case delivered(IncomingMessage, consumer: String)
    /// Unsubscribing has returned these deliveries to their queue.
    case requeued(tags: [UInt64])
    case cancelled(consumer: String)
    /// The broker closed the client with an error. No further event follows.
    case closed(CloseReason, text: String)

    enum CloseReason {
        /// A queue had no leader for a minute, or the session expired while its node was unreachable.
        case unavailable
        case accessRefused
        /// A message was refused, and the protocol can report that only by closing the connection.
        case messageRefused
        case other
    }
}
