import AMQP
import AMQP10
import AMQPClient
import NIOCore
import Primitives

/// A publisher's connection in any protocol, with one prepared route for each of its queues or keys.
protocol PublisherConnection: Sendable {
    var eventLoop: any EventLoop { get }

    /// Whether the connection is open, its socket is writable, and the route has credit if it needs any.
    func isWritable(route: Int) -> Bool
    /// Sends the connection's events to a publisher. Only AMQP 0-9-1 announces alarms.
    func report(to publisher: LoadPublisher)
    /// - Parameter confirm: the number under which the message will be confirmed; nil without confirms.
    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?)
    func flush()
    func close() async
}

extension LoadOptions {
    func connectPublisher(
        _ number: Int, queues: [String], keys: LoadKeys?, on eventLoop: any EventLoop
    ) async throws -> any PublisherConnection {
        if let client = try await mqttClient(number, named: "\(queues[0])-publisher-\(number)", on: eventLoop) {
            client.topics = queues.map { Bytes($0) }
            return client
        }
        if let address = stompAddress(of: number) {
            let client = try await STOMPClient.connect(address, on: eventLoop)
            client.heads = queues.map { STOMPClient.head(toQueue: $0, isPersistent: isPersistent) }
            return client
        }
        if let address = streamAddress(of: number) {
            let client = try await StreamClient.connect(address, on: eventLoop)
            for (route, stream) in queues.enumerated() {
                try await client.perform { $0.declarePublisher(UInt8(route), reference: "", stream: stream, then: $1) }
            }
            return client
        }
        let nodes = publisherAddresses.isEmpty ? addresses : publisherAddresses
        let address = nodes[number % nodes.count].named("bench publisher \(number)")
        if usesAMQP10 {
            let client = try await AMQP10LoadClient.connect(address, on: eventLoop)
            for queue in queues {
                try await client.attach(as: .sender, queue: queue, isSettled: confirmWindow == 0)
            }
            client.head = AMQP10LoadClient.head(isDurable: isPersistent)
            return client
        }
        let connection = try await AMQPConnection.connect(address, on: eventLoop)
        let channel = try await connection.openChannel()
        if confirmWindow > 0 { try await channel.confirmSelect() }
        var properties = BasicProperties()
        properties.deliveryMode = isPersistent ? 2 : 1
        let routes =
            try keys?.routes(with: properties)
            ?? queues.map { try PublishRoute(routingKey: $0, properties: properties) }
        return AMQPPublisherConnection(connection: connection, channel: channel, routes: routes)
    }
}

private struct AMQPPublisherConnection: PublisherConnection {
    let connection: AMQPConnection
    let channel: AMQPChannel
    let routes: [PublishRoute]

    var eventLoop: any EventLoop { connection.eventLoop }

    func isWritable(route: Int) -> Bool { channel.isOpen && connection.isWritable }

    func report(to publisher: LoadPublisher) {
        connection.onClose = { publisher.fail("\($0)") }
        channel.onClose = { publisher.fail("\($0)") }
        channel.onConfirm = { publisher.confirmed($0, positive: $1) }
        connection.onWritabilityChanged = { if $0 { publisher.publish() } }
        connection.onBlocked = { if $0 != nil { publisher.blocked() } }
    }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        channel.publish(routes[route], body: body)
    }

    func flush() { connection.flush() }

    func close() async {
        await connection.onLoop { connection in
            connection.onClose = nil
            channel.onClose = nil
        }
        await connection.close()
    }
}

extension PublisherConnection where Self: ClientSocket {
    func isWritable(route: Int) -> Bool { isWritable }

    func report(to publisher: LoadPublisher) {
        onClose = { publisher.fail($0) }
        onConfirms = { publisher.confirmed($0, positive: $1) }
        onWritable = { publisher.publish() }
    }
}
