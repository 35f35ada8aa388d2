import AMQP
import MQTT
import Messages
import Primitives

extension FuzzTarget {
    /// The packets of an MQTT connection. The first byte selects the version.
    static let mqtt = FuzzTarget(name: "mqtt", maximumLength: 4_096, seeds: MQTTInput.seeds) { input in
        guard let first = input.first else { return }
        let version = MQTTVersion.allCases[Int(first) % 3]
        var rest = UnsafeRawBufferPointer(rebasing: input[1...])
        while let size = try? Packet.size(in: rest) {
            for end in 0..<min(rest.count, 6) {
                let part = Result { try Packet.size(in: UnsafeRawBufferPointer(rebasing: rest[..<end])) }
                guard case .success(let early) = part else { return promise(false, "a partial MQTT header is refused") }
                promise(early ?? size == size, "the size of an MQTT packet depends on the cuts")
            }
            guard size <= rest.count else { return }
            if let once = try? MQTTInput.rewrite(UnsafeRawBufferPointer(rebasing: rest[..<size]), version) {
                let again = once.withUnsafeBytes { try? MQTTInput.rewrite($0, version) }
                promise(again == once, "an MQTT packet changes in a round trip")
            }
            rest = UnsafeRawBufferPointer(rebasing: rest[size...])
        }
    }
}

enum MQTTInput {
    /// A message with every property that is forwarded.
    static func message(_ topic: String, _ qos: QoS = .atLeastOnce, retain: Bool = false) -> MQTTMessage {
        let fields = encoded {
            $0.write(.messageExpiry, 20)
            $0.write(.payloadFormat, 1)
            for property in [Property.contentType, .responseTopic, .correlationData] { $0.write(property, Bytes("a")) }
            $0.writeUserProperty(Bytes("k"), Bytes("v"))
        }
        let allowed: PropertySet = [
            .messageExpiry, .payloadFormat, .contentType, .responseTopic, .correlationData, .userProperty,
        ]
        return fields.withUnsafeBytes { fields in
            let properties = (try? Properties(fields, allowing: allowed)) ?? Properties()
            return Bytes(topic).withUnsafeBytes {
                MQTTMessage(topic: $0, qos: qos, retain: retain, properties: properties, payload: $0)
            }
        }
    }

    static func connect(_ client: String, _ version: MQTTVersion = .v5) -> Connect {
        var connect = Connect(version, clientID: client)
        (connect.cleanStart, connect.sessionExpiry, connect.receiveMaximum) = (false, 60, 2)
        (connect.user, connect.password, connect.will) = ("u", [1], Will(message("t/will"), delay: 5))
        return connect
    }

    static let subscriptions = ["t/+", "#", "$share/g/t/#"].map {
        MQTTSubscription(Bytes($0), SubscriptionOptions(qos: .exactlyOnce), identifier: 7)
    }

    static func seeds() -> [[UInt8]] {
        MQTTVersion.allCases.enumerated().flatMap { position, version in
            var header = PublishHeader(qos: .exactlyOnce)
            (header.packetID, header.expiry, header.topicAlias) = (1, 20, 2)
            let inputs = [
                encoded { $0.writeConnect(connect("c", version)) },
                encoded { $0.writePublish(message("t/a.b"), header, version) },
                encoded {
                    $0.writeSubscribe(.subscribe, 1, subscriptions, version)
                    $0.writeSubscribe(.unsubscribe, 2, subscriptions, version)
                },
                encoded {
                    $0.writeAcknowledgement(.pubrec, 1, .quotaExceeded, version)
                    $0.writePacket(.pingreq)
                    $0.writeConnack(.success, version)
                    $0.writeSuback(.suback, 1, [.success], version)
                    $0.writeDisconnect(.unspecifiedError, version)
                },
            ]
            return inputs.map { [UInt8(position)] + $0.toArray() }
        }
    }

    /// Parses one packet and writes it again.
    fileprivate static func rewrite(_ bytes: UnsafeRawBufferPointer, _ version: MQTTVersion) throws -> Bytes {
        let packet = try Packet(bytes)
        var writer = ByteWriter()
        switch packet.type {
        case .connect:
            let connect = try Connect(packet)
            if let will = connect.will { check(will.message) }
            writer.writeConnect(connect)
        case .publish:
            let publish = try Publish(packet, version)
            let message = MQTTMessage(
                topic: publish.topic, qos: publish.qos, properties: publish.properties, payload: publish.payload)
            var header = PublishHeader(qos: publish.qos)
            (header.retain, header.packetID, header.expiry) = (publish.retain, publish.packetID, message.expiry)
            // The adapter refuses the alias 0, and the writer takes it for no alias.
            header.topicAlias = publish.properties[.topicAlias].map { UInt16(max($0.integer, 1)) } ?? 0
            if !publish.topic.isEmpty { check(message) }
            writer.writePublish(message, header, version)
            promise(header.packetSize(for: message, version) == writer.count, "a PUBLISH packet has another size")
        case .puback, .pubrec, .pubrel, .pubcomp:
            let answer = try Acknowledgement(packet, version)
            writer.writeAcknowledgement(answer.type, answer.packetID, answer.reason, version)
        case .subscribe, .unsubscribe:
            let subscribe = try Subscribe(packet, version)
            check(subscribe.subscriptions.map { Topic.pattern(of: $0.filter) })
            writer.writeSubscribe(packet.type, subscribe.packetID, subscribe.subscriptions, version)
        case .disconnect: writer.writeDisconnect(try Disconnect(packet, version).reason, version)
        case .connack:
            _ = try Connack(packet, version)
            writer.writeConnack(.success, version)
        case .suback, .unsuback:
            let answer = try Suback(packet, version)
            writer.writeSuback(packet.type, answer.packetID, answer.codes, version)
        case .pingreq, .pingresp, .auth:
            try packet.expectEmpty()
            writer.writePacket(packet.type)
        }
        return writer.take()
    }

    private static func check(_ message: MQTTMessage) {
        promise(message.isValid, "an accepted MQTT message is invalid")
        promise((try? MQTTMessage(decoding: message.bytes)) == message, "a stored MQTT message changes")
        let properties = MQTTConversion.properties(of: message).encoded()
        let decoded = properties.withUnsafeBytes { try? BasicProperties(decoding: $0) }
        promise(decoded?.encoded() == properties, "an MQTT message has invalid AMQP properties")
    }

    /// Compares a tree of the filters with the matcher, using the filters without wildcards as names.
    private static func check(_ patterns: [Bytes]) {
        var map = TopicMap<Bytes>()
        let filters = Set(patterns.prefix(16))
        for filter in filters { map.update(filter) { $0 = filter } }
        for name in filters {
            name.withUnsafeBytes { name in
                guard Topic.problem(inName: name) == nil else { return }
                var slots: [Int] = []
                map.filters(matching: name, into: &slots)
                let expected = filters.filter { $0.withUnsafeBytes { Topic.matches($0, name) } }
                promise(Set(slots.map(map.key)) == expected, "a topic tree finds other filters than the matcher")
            }
        }
    }
}
