import AMQP
import Messages
import Primitives
import Topology

/// RabbitMQ's firehose tracer: copies published and delivered messages to `amq.rabbitmq.trace`.
extension GatewayChannel {
    func copyPublishToFirehose(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        let queues = targets.compactMap { if case .queue(let session) = $0 { session.handle.group } else { nil } }
        connection.copyPublishToFirehose(publisher.message.head, body, to: queues, channel: number)
    }

    func copyDeliveryToFirehose(_ envelope: MessageView, from queue: String, redelivered: Bool) {
        let name = String(decoding: envelope.exchange, as: UTF8.self)
        // Copying the delivery of a trace copy would cause an endless loop.
        guard name != GatewayConnection.traceExchange else { return }
        envelope.withAMQP091 { envelope in
            connection.copy(
                "deliver." + queue, name, envelope.routingKey, envelope.properties, envelope.body,
                ["redelivered": .int32(redelivered ? 1 : 0)], channel: number)
        }
    }
}

extension GatewayConnection {
    fileprivate static let traceExchange = "amq.rabbitmq.trace"

    func copyPublishToFirehose(
        _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer, to queues: [GroupID], channel: UInt16
    ) {
        let names = queues.compactMap { gateway.node.topology.queue(group: $0).map { FieldValue.string($0.name) } }
        head.message(body: body).withUnsafeBytes { bytes in
            (try? MessageView(bytes))?.withAMQP091 { message in
                let name = String(decoding: message.exchange, as: UTF8.self)
                copy(
                    "publish." + name, name, message.routingKey, message.properties, message.body,
                    ["routed_queues": .array(names)], channel: channel)
            }
        }
    }

    fileprivate func copy(
        _ event: String, _ exchange: String, _ key: UnsafeRawBufferPointer, _ properties: UnsafeRawBufferPointer,
        _ body: UnsafeRawBufferPointer, _ extraHeaders: FieldTable, channel: UInt16
    ) {
        // A resource alarm blocks publishing, which includes trace copies.
        guard gateway.alarms.active.isEmpty else { return }
        gateway.internalPublisher.publish(to: GatewayConnection.traceExchange, in: vhost, key: event, body) {
            var headers: FieldTable = [
                "exchange_name": .string(exchange),
                "routing_keys": .array([.longString(Bytes(copying: key))]),
                "properties": .table((try? BasicProperties(decoding: properties))?.table ?? [:]),
                "node": .string(self.gateway.nodeName), "vhost": .string(self.vhost),
                "connection": .string(self.endpoints.name), "channel": .int32(Int32(channel)),
                "user": .string(self.user),
            ]
            headers.fields += extraHeaders.fields
            var traceProperties = BasicProperties()
            traceProperties.headers = headers
            return traceProperties
        }
    }
}

extension BasicProperties {
    /// The properties that are set, keyed by their names in the AMQP specification.
    fileprivate var table: FieldTable {
        func text(_ property: PropertyFlags) -> FieldValue? { self[bytes: property].map { .longString($0) } }
        let namedValues: [(String, FieldValue?)] = [
            ("content_type", text(.contentType)), ("content_encoding", text(.contentEncoding)),
            ("headers", headers.map { .table($0) }), ("delivery_mode", deliveryMode.map { .int32(Int32($0)) }),
            ("priority", priority.map { .int32(Int32($0)) }), ("correlation_id", text(.correlationID)),
            ("reply_to", text(.replyTo)), ("expiration", text(.expiration)), ("message_id", text(.messageID)),
            ("timestamp", timestamp.map { .timestamp($0) }), ("type", text(.type)), ("user_id", text(.userID)),
            ("app_id", text(.appID)), ("cluster_id", text(.clusterID)),
        ]
        return FieldTable(namedValues.compactMap { name, value in value.map { FieldTable.Field(name, $0) } })
    }
}
