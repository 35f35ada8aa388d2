/// One value for each protocol that statistics distinguish.
///
/// Requests of the management API share the value of AMQP 0-9-1, as they do in RabbitMQ's counters.
package struct ByProtocol<Value: Sendable>: Sendable {
    package static var protocols: [ClientProtocol] { [.amqp091, .stomp, .stream, .mqtt, .amqp10] }

    /// In the order of `protocols`.
    package private(set) var values: [Value]

    package init(repeating value: Value) { values = Array(repeating: value, count: Self.protocols.count) }

    package subscript(clientProtocol: ClientProtocol) -> Value {
        get { values[Self.index(of: clientProtocol)] }
        // A setter would copy a histogram for each message.
        _modify { yield &values[Self.index(of: clientProtocol)] }
    }

    private static func index(of clientProtocol: ClientProtocol) -> Int {
        switch clientProtocol {
        case .amqp091, .http: 0
        case .stomp: 1
        case .stream: 2
        case .mqtt: 3
        case .amqp10: 4
        }
    }
}
