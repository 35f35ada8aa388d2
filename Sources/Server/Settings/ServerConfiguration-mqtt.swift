import Gateway
import Replication

extension ServerConfiguration {
    private static let noLimit = (words: ["infinity"], value: Int(Int32.max))

    static let mqttKeys: [String: Parser] = [
        "mqtt.listeners.tcp": noListeners(\.listeners.mqtt.plain, "mqtt.listeners.tcp"),
        "mqtt.listeners.ssl": noListeners(\.listeners.mqtt.encrypted, "mqtt.listeners.ssl"),
        "mqtt.proxy_protocol": flag(\.listeners.mqtt.expectsProxyHeader),
        "mqtt.allow_anonymous": flag(\.broker.mqtt.allowsAnonymous),
        // RabbitMQ 3's names for the anonymous user. They apply only to MQTT.
        "mqtt.default_user": { configuration, value in
            configuration.broker.mqtt.anonymousUser = value
            return value.isEmpty ? "a user name" : nil
        },
        "mqtt.default_pass": password { $0.broker.mqtt.anonymousPassword = $1 },
        "mqtt.vhost": text(\.broker.mqtt.defaultVirtualHost),
        "mqtt.exchange": { configuration, value in
            configuration.broker.mqtt.exchange = value
            return 1...255 ~= value.utf8.count ? nil : "the name of an exchange"
        },
        "mqtt.ssl_cert_login": flag(\.broker.mqtt.logsInByCertificate),
        "mqtt.ssl_cert_client_id_from": { configuration, value in
            configuration.broker.mqtt.takesClientIDFromCertificate = value != "none"
            return ["distinguished_name", "none"].contains(value) ? nil : "distinguished_name or none"
        },
        "mqtt.disconnect_on_unauthorized": flag(\.broker.mqtt.disconnectsUnauthorized),
        "mqtt.login_timeout": milliseconds(\.broker.mqtt.loginTimeout, from: 1),
        "mqtt.max_packet_size_unauthenticated": number(\.broker.mqtt.maxPacketSizeBeforeLogin, 16...(16 << 20)),
        "mqtt.max_packet_size_authenticated": number(\.broker.mqtt.maxPacketSize, 16...268_435_455),
        "mqtt.max_session_expiry_interval_seconds": { configuration, value in
            let parse = number(\.broker.mqtt.maxSessionExpiry, 0...Int(UInt32.max), unlimited: (["infinity"], .max))
            if let validValues = parse(&configuration, value) { return validValues }
            configuration.broker.mqtt.isMaxSessionExpirySet = true
            configuration.shard.mqttExpiryLimit = configuration.broker.mqtt.maxSessionExpiry
            return nil
        },
        "mqtt.max_keepalive": number(\.broker.mqtt.maxKeepAlive, 0...65_535),
        "mqtt.topic_alias_maximum": number(\.broker.mqtt.topicAliasMaximum, 0...65_535),
        "mqtt.receive_maximum": number(\.broker.mqtt.receiveMaximum, 1...65_535),
        "mqtt.prefetch": number(\.broker.mqtt.prefetch, 1...65_535),
        "mqtt.mailbox_soft_limit": { configuration, value in
            guard let limit = UInt32(value) else { return "a number of messages, or 0 for no limit" }
            configuration.broker.mqtt.mailboxSoftLimit = limit == 0 ? .max : Int(limit)
            return nil
        },
        "mqtt.max_subscriptions": { configuration, value in
            guard let limit = Int(value), (0...100_000).contains(limit) else { return "a number from 0 to 100000" }
            configuration.broker.mqtt.maxSubscriptions = limit
            configuration.broker.mqtt.maxFilterMemory = max(limit, 64) * (2 << 10)
            configuration.broker.mqtt.maxFilterLength = configuration.broker.mqtt.maxFilterMemory
            return nil
        },
        "mqtt.max_queued_messages": number(\.broker.mqtt.maxQueuedMessages, 1...noLimit.value, unlimited: noLimit),
        "mqtt.max_total_queued_messages": number(
            \.broker.mqtt.maxTotalQueuedMessages, 1...noLimit.value, unlimited: noLimit),
        "mqtt.session_overflow": { configuration, value in
            configuration.broker.mqtt.dropsOverflow = value == "drop-publish"
            return ["reject-publish", "drop-publish"].contains(value) ? nil : "reject-publish or drop-publish"
        },
        "mqtt.retained_message_store": { configuration, value in
            let prefix = "rabbit_mqtt_retained_msg_store_"
            configuration.broker.mqtt.retainsMessages = value != prefix + "noop"
            let stores = ["dets", "ets", "noop"].map { prefix + $0 }
            return stores.contains(value) ? nil : "one of " + stores.joined(separator: ", ")
        },
        "mqtt.retained_message_store.max_messages": number(
            \.broker.mqtt.maxRetainedMessages, 0...noLimit.value, unlimited: noLimit),
        "mqtt.retained_message_store.max_size_bytes": number(
            \.broker.mqtt.maxRetainedBytes, 0...(1 << 50), unlimited: (["infinity"], 1 << 50)),
    ]
}
