import AMQP
import Primitives
import Topology

/// Publishes cluster events to `amq.rabbitmq.event` in the format of RabbitMQ's event exchange plugin: the routing key
/// names the event, the headers hold the details, and the body is empty. The metadata leader publishes metadata changes
/// (`MetadataEvent`). Other events are published by the node where they occur.
extension GatewayLoop {
    var nodeName: String { node.topology.nodes.first { $0.id == node.nodeID }?.name ?? "" }

    /// Publishes an event with the current time as its timestamp.
    func announce(_ event: String, _ details: () -> FieldTable) {
        guard internalPublisher.hasEventSubscribers else { return }
        let emptyBody = UnsafeRawBufferPointer(start: nil, count: 0)
        internalPublisher.publish(
            to: ExchangeRecord.eventsName, in: configuration.eventVirtualHost, key: event, emptyBody
        ) {
            let time = node.wallTime.milliseconds
            var headers = details()
            headers["timestamp_in_ms"] = .int64(Int64(clamping: time))
            headers["node"] = .string(nodeName)
            var properties = BasicProperties()
            properties.headers = headers
            properties.deliveryMode = 2
            properties.timestamp = time / 1_000
            return properties
        }
    }

    /// Publishes the events for metadata changes, if this is the main event loop of the metadata leader.
    func announce(_ changes: [TopologyChange]) {
        guard isMainLoop, internalPublisher.hasEventSubscribers, node.leader(of: .topology).node == node.nodeID else {
            return
        }
        for event in changes.flatMap({ MetadataEvent.events(of: $0) }) { announce(event.name) { event.headers } }
    }
}

extension GatewayConnection {
    func announce(_ event: String) {
        gateway.announce(event) {
            var headers = details
            headers.fields += [
                FieldTable.Field("name", .string(endpoints.name)),
                FieldTable.Field("user_provided_name", clientProperties["connection_name"] ?? .string("")),
                FieldTable.Field("user", .string(user)), FieldTable.Field("vhost", .string(vhost)),
                FieldTable.Field("client_properties", TopologyArguments(clientProperties).erlangTerms),
            ]
            return headers
        }
    }

    /// - Parameter problem: why the user is refused; nil for a login that succeeds.
    func announceLogin(of user: String, problem: String? = nil) {
        gateway.announce(problem == nil ? "user.authentication.success" : "user.authentication.failure") {
            var headers = details
            headers.fields += [
                FieldTable.Field("name", .string(user)), FieldTable.Field("connection_name", .string(endpoints.name)),
                FieldTable.Field("auth_mechanism", .string(mechanism)),
            ]
            if let problem { headers["error"] = .string(problem) }
            return headers
        }
    }
}

extension GatewayChannel {
    /// The channel's name in RabbitMQ's format.
    private var name: String { "\(connection.endpoints.name) (\(number))" }

    package func announce(_ event: String) {
        gateway.announce(event) {
            [
                "name": .string(name), "connection": .string(connection.endpoints.name),
                "number": .int32(Int32(number)), "user": .string(access.user), "vhost": .string(access.vhost),
            ]
        }
    }

    package func announce(_ event: String, _ consumer: @autoclosure () -> ConsumerSnapshot) {
        gateway.announce(event) {
            let consumer = consumer()
            return [
                "consumer_tag": .string(consumer.tag), "queue": .string(consumer.queue),
                "vhost": .string(consumer.client.vhost), "ack_required": .bool(consumer.ackRequired),
                "exclusive": .bool(consumer.isExclusive), "prefetch_count": .int64(Int64(consumer.prefetch)),
                "channel": .string(name),
            ]
        }
    }
}

extension GatewayConnection {
    fileprivate var details: FieldTable {
        // RabbitMQ's events name the versions of AMQP as Erlang tuples.
        let name =
            switch clientProtocol {
            case .amqp091, .http: "{0,9,1}"
            case .amqp10: "{1,0}"
            case .stomp, .mqtt, .stream: adapter?.protocolName ?? clientProtocol.displayName
            }
        return [
            "peer_host": .string(endpoints.peerHost), "peer_port": .int32(Int32(clamping: endpoints.peerPort)),
            "host": .string(endpoints.host), "port": .int32(Int32(clamping: endpoints.port)),
            "ssl": .bool(endpoints.isEncrypted), "protocol": .string(name),
        ]
    }
}
