import AMQPClient
package import MQTT
import NIOCore
import Primitives

package enum WireProtocol: Sendable {
    case amqp, amqp10, stomp
    /// The broker deduplicates the resends of a named publisher.
    case stream(isNamed: Bool)
    /// - Parameter resumes: the first connection continues a session that has subscribed already.
    case mqtt(QoS, isPersistent: Bool, prefetch: UInt16, resumes: Bool = false)

    /// The largest body that fits into a stream protocol frame of the default maximum size, which is 1 MiB.
    package static let maximumStreamBodySize = 1_000_000

    var name: String {
        switch self {
        case .amqp: "AMQP 0-9-1"
        case .amqp10: "AMQP 1.0"
        case .stomp: "STOMP"
        case .stream: "the stream protocol"
        case .mqtt: "MQTT"
        }
    }

    func makeConnection(named name: String, on eventLoop: any EventLoop) -> any LoadConnection {
        switch self {
        case .amqp: AMQPLoadConnection(on: eventLoop)
        case .amqp10: AMQP10LoadClient(on: eventLoop)
        case .stomp: STOMPClient(on: eventLoop)
        case .stream(let isNamed): StreamClient(reference: isNamed ? name : "", on: eventLoop)
        case .mqtt(let qos, let isPersistent, let prefetch, let resumes):
            MQTTClient(name, qos: qos, isPersistent: isPersistent, prefetch: prefetch, resumes: resumes, on: eventLoop)
        }
    }
}

/// Where a publisher's messages go.
struct Destinations: Sendable {
    let queues: [String]
    /// For AMQP 0-9-1, these take the place of the queues.
    let routes: [PublishRoute]?
    let isPersistent: Bool
    let isMandatory: Bool
    let hasConfirms: Bool
}

/// What a consumer asks for.
struct Subscriptions: Sendable {
    let queues: [String]
    /// For streams, where to begin in each; nil stands for the first message.
    let offsets: [UInt64?]?
    let options: Consumer.Options
}

/// A received message, which is valid only during the call that passes it.
package struct Arrival {
    package let body: UnsafeRawBufferPointer
    /// An index into the consumer's queues.
    let subscription: Int
    package var tag: UInt64 = 0
    package var redelivered = false
    var offset: UInt64?
    /// The encoded properties of AMQP 0-9-1.
    package var properties: UnsafeRawBufferPointer?
}

/// The events of a connection in any protocol.
class ConnectionEvents: @unchecked Sendable {
    final let eventLoop: any EventLoop
    /// Called with the numbers of consecutive messages that the broker has accepted or refused, counted from 1.
    final var onConfirms: ((ClosedRange<UInt64>, _ isAccepted: Bool) -> Void)?
    /// Called with the body of a message that no queue has taken, before its confirm.
    final var onReturn: ((Bytes) -> Void)?
    final var onWritable: (() -> Void)?
    /// Called with the reason of an alarm, and with nil at its end.
    final var onBlocked: ((String?) -> Void)?
    final var onMessage: ((Arrival) -> Void)?
    /// Called with the reason why the connection has ended.
    final var onClose: ((String) -> Void)?
    /// Set if the connection ended because the broker sent invalid data.
    final var violation: String?
    /// Set if the connection ended because the broker closed its channel or its subscription.
    final var refusalCode: UInt16?
    var repeatedConfirms: UInt64 { 0 }

    init(on eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    final func removeCallbacks() {
        (onConfirms, onReturn, onWritable, onBlocked, onMessage, onClose) = (nil, nil, nil, nil, nil, nil)
    }
}

/// A connection of a publisher or a consumer. It is used on its event loop, except for the `async` methods.
protocol LoadConnection: ConnectionEvents, Sendable {
    func open(_ address: ClientSettings) async throws
    /// Prepares one route for each queue.
    func prepare(_ destinations: Destinations) async throws
    func subscribe(_ subscriptions: Subscriptions) async throws
    /// Whether the connection is open, its socket is writable, and the route has credit if it needs any.
    func isWritable(route: Int) -> Bool
    /// - Parameter confirm: the number under which the message will be confirmed; nil without confirms.
    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?)
    /// Acknowledges the oldest unacknowledged messages, by their tags.
    func acknowledge(_ first: UInt64, through last: UInt64)
    func flush()
    /// Ends the connection at once, and calls `onClose`.
    func end(_ reason: String)
    /// Closes the connection in an orderly way, and returns whether the broker has answered in time.
    func close() async -> Bool
}

extension LoadConnection {
    func acknowledge(_ first: UInt64, through last: UInt64) {}
}

extension LoadConnection where Self: ClientSocket {
    func isWritable(route: Int) -> Bool { isWritable }
}
