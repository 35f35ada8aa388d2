import AMQP
import AMQP10
import AMQPClient
import NIOCore
import Primitives

/// A publisher's connection in any protocol, with one prepared route for each of its queues.
enum PublisherConnection: @unchecked Sendable {
    case amqp(AMQPConnection, AMQPChannel, routes: [PublishRoute])
    /// The route is the link.
    case amqp10(AMQP10LoadClient, head: Bytes)
    case stomp(STOMPClient, routes: [Bytes])
    /// The route is the publisher ID.
    case stream(StreamClient)
    case mqtt(MQTTClient, topics: [Bytes])

    /// Connects publisher `number` to its node.
    ///
    /// - Throws: `ClientError` or `BenchError`.
    static func open(
        number: Int, queues: [String], options: LoadOptions, on eventLoop: any EventLoop
    ) async throws -> PublisherConnection {
        if let client = try await options.mqttClient(number, named: "\(queues[0])-publisher-\(number)", on: eventLoop) {
            return .mqtt(client, topics: queues.map { Bytes($0) })
        }
        if let address = options.stompAddress(of: number) {
            let routes = queues.map { STOMPClient.head(toQueue: $0, isPersistent: options.isPersistent) }
            return .stomp(try await STOMPClient.connect(address, on: eventLoop), routes: routes)
        }
        if let address = options.streamAddress(of: number) {
            let client = try await StreamClient.connect(address, on: eventLoop)
            for (route, stream) in queues.enumerated() {
                try await client.perform { $0.declarePublisher(UInt8(route), reference: "", stream: stream, then: $1) }
            }
            return .stream(client)
        }
        let addresses = options.publisherAddresses.isEmpty ? options.addresses : options.publisherAddresses
        let address = addresses[number % addresses.count].named("bench publisher \(number)")
        if options.usesAMQP10 {
            let client = try await AMQP10LoadClient.connect(address, on: eventLoop)
            for queue in queues {
                try await client.attach(as: .sender, queue: queue, isSettled: options.confirmWindow == 0)
            }
            return .amqp10(client, head: AMQP10LoadClient.head(isDurable: options.isPersistent))
        }
        let connection = try await AMQPConnection.connect(address, on: eventLoop)
        let channel = try await connection.openChannel()
        if options.confirmWindow > 0 { try await channel.confirmSelect() }
        var properties = BasicProperties()
        properties.deliveryMode = options.isPersistent ? 2 : 1
        return .amqp(
            connection, channel, routes: try queues.map { try PublishRoute(routingKey: $0, properties: properties) })
    }

    var eventLoop: any EventLoop {
        switch self {
        case .amqp(let connection, _, _): connection.eventLoop
        case .amqp10(let client, _): client.eventLoop
        case .stomp(let client, _): client.eventLoop
        case .stream(let client): client.eventLoop
        case .mqtt(let client, _): client.eventLoop
        }
    }

    /// Whether the connection is open, its socket has room, and the route has credit if it needs any.
    func isWritable(route: Int) -> Bool {
        switch self {
        case .amqp(let connection, let channel, _): channel.isOpen && connection.isWritable
        case .amqp10(let client, _): client.canSend(onLink: route)
        case .stomp(let client, _): client.isWritable
        case .stream(let client): client.isWritable
        case .mqtt(let client, _): client.isWritable
        }
    }

    /// Sends the connection's events to a publisher. Only AMQP 0-9-1 announces alarms.
    func report(to publisher: LoadPublisher) {
        switch self {
        case .amqp(let connection, let channel, _):
            connection.onClose = { publisher.fail("\($0)") }
            channel.onClose = { publisher.fail("\($0)") }
            channel.onConfirm = { publisher.confirmed($0, positive: $1) }
            connection.onWritabilityChanged = { if $0 { publisher.publish() } }
            connection.onBlocked = { if $0 != nil { publisher.blocked() } }
        case .amqp10(let client, _):
            client.onClose = { publisher.fail($0) }
            client.onOutcome = { publisher.confirmed($0, positive: $1) }
            client.onWritable = { publisher.publish() }
        case .stomp(let client, _):
            client.onClose = { publisher.fail($0) }
            client.onReceipts = { publisher.confirmed($0, positive: true) }
            client.onWritable = { publisher.publish() }
        case .stream(let client):
            client.onClose = { publisher.fail($0) }
            client.onConfirms = { publisher.confirmed($0, positive: true) }
            client.onWritable = { publisher.publish() }
        case .mqtt(let client, _):
            client.onClose = { publisher.fail($0) }
            client.onConfirm = { publisher.confirmed($0...$0, positive: $1) }
            client.onWritable = { publisher.publish() }
        }
    }

    /// - Parameter confirm: the number under which the message will be confirmed; nil without confirms.
    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        switch self {
        case .amqp(_, let channel, let routes): channel.publish(routes[route], body: body)
        case .amqp10(let client, let head): client.send(head, body: body, onLink: route, isSettled: confirm == nil)
        case .stomp(let client, let routes): client.send(routes[route], receipt: confirm, body: body)
        case .stream(let client): client.publish(body, publisher: UInt8(route), id: confirm ?? 0)
        case .mqtt(let client, let topics): client.publish(body, to: topics[route])
        }
    }

    func flush() {
        switch self {
        case .amqp(let connection, _, _): connection.flush()
        case .amqp10(let client, _): client.flush()
        case .stomp(let client, _): client.flush()
        case .stream(let client): client.flush()
        case .mqtt(let client, _): client.flush()
        }
    }

    func close() async {
        switch self {
        case .amqp(let connection, let channel, _):
            await connection.onLoop { connection in
                connection.onClose = nil
                channel.onClose = nil
            }
            await connection.close()
        case .amqp10(let client, _): await client.close()
        case .stomp(let client, _): await client.close()
        case .stream(let client): await client.close()
        case .mqtt(let client, _): try? await client.eventLoop.submit { client.close() }.get()
        }
    }
}
