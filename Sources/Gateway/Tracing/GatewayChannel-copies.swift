import AMQP
import Messages
import Primitives
import Topology

/// Copies of what clients publish and get, for whoever binds a queue to `amq.rabbitmq.trace`: RabbitMQ's firehose.
extension GatewayChannel {
    private static let traceExchange = "amq.rabbitmq.trace"

    func copyPublish(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        let queues = targets.compactMap { target -> FieldValue? in
            guard case .queue(let session) = target else { return nil }
            return access.topology.queue(group: session.handle.group).map { .string($0.name) }
        }
        publisher.head.withParts { exchange, key, properties in
            let name = String(decoding: exchange, as: UTF8.self)
            copy("publish." + name, name, key, properties, body, ["routed_queues": .array(queues)])
        }
    }

    func copyDelivery(_ envelope: MessageView, from queue: String, redelivered: Bool) {
        let name = String(decoding: envelope.exchange, as: UTF8.self)
        // What is got from a queue of copies is not copied again.
        guard name != GatewayChannel.traceExchange else { return }
        copy(
            "deliver." + queue, name, envelope.routingKey, envelope.properties, envelope.body,
            ["redelivered": .int32(redelivered ? 1 : 0)])
    }

    private func copy(
        _ event: String, _ exchange: String, _ key: UnsafeRawBufferPointer, _ properties: UnsafeRawBufferPointer,
        _ body: UnsafeRawBufferPointer, _ more: FieldTable
    ) {
        // Nobody adds to what is stored now.
        guard broker.alarms.reason == nil else { return }
        broker.notices.publish(to: GatewayChannel.traceExchange, in: access.vhost, key: event, body) {
            var headers: FieldTable = [
                "exchange_name": .string(exchange),
                "routing_keys": .array([.longString(Bytes(copying: key))]),
                "properties": .table((try? BasicProperties(decoding: properties))?.table ?? [:]),
                "node": .string(self.broker.nodeName), "vhost": .string(self.access.vhost),
                "connection": .string(self.connection.endpoints.name), "channel": .int32(Int32(self.number)),
                "user": .string(self.connection.user),
            ]
            headers.fields += more.fields
            var copied = BasicProperties()
            copied.headers = headers
            return copied
        }
    }
}

extension BasicProperties {
    /// The properties that are there, by their names in the specification.
    fileprivate var table: FieldTable {
        func text(_ property: PropertyFlags) -> FieldValue? { self[bytes: property].map { .longString($0) } }
        let all: [(String, FieldValue?)] = [
            ("content_type", text(.contentType)), ("content_encoding", text(.contentEncoding)),
            ("headers", headers.map { .table($0) }), ("delivery_mode", deliveryMode.map { .int32(Int32($0)) }),
            ("priority", priority.map { .int32(Int32($0)) }), ("correlation_id", text(.correlationID)),
            ("reply_to", text(.replyTo)), ("expiration", text(.expiration)), ("message_id", text(.messageID)),
            ("timestamp", timestamp.map { .timestamp($0) }), ("type", text(.type)), ("user_id", text(.userID)),
            ("app_id", text(.appID)), ("cluster_id", text(.clusterID)),
        ]
        return FieldTable(all.compactMap { name, value in value.map { FieldTable.Field(name, $0) } })
    }
}
