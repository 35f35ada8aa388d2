extension RabbitMQKeys {
    /// The keys of RabbitMQ's protocol plugins that Warren does not use.
    static let protocolRules: [RabbitMQKeys] = [
        passedOver("use default_vhost, as in RabbitMQ 4", keys: ["amqp1_0.default_vhost"]),
        passedOver("like RabbitMQ 4, Warren has no such setting for AMQP 1.0", keys: ["amqp1_0.*"]),
        passedOver("MQTT sessions are always replicated", keys: ["mqtt.durable_queue_type"]),
        passedOver("use mqtt.max_session_expiry_interval_seconds", keys: ["mqtt.subscription_ttl"]),
        passedOver("topics with dots need no setting", keys: ["mqtt.sparkplug"]),
        passedOver(
            "connection_max limits the connections of all protocols", unless: "infinity",
            keys: patterns(tcpSections + webSections, "max_connections")),
        passedOver(
            "Warren's MQTT listeners have no such setting",
            keys: patterns(
                ["mqtt"], "message_interceptors.*", "retained_message_store_dets_sync_interval",
                "ssl_cert_login_san_index", "ssl_cert_login_san_type")),
        passedOver(
            "Warren's streams have no such setting",
            keys: patterns(
                ["stream"], "credits_required_for_unblocking", "data_dir", "initial_credits",
                "max_uncompressed_sub_entry_batch_size", "read_ahead", "read_ahead_limit", "replication.*")),
        passedOver(
            "it is specific to RabbitMQ's runtime",
            keys: patterns(tcpSections + webSections, "num_acceptors.*", "tcp_listen_options*")),
        passedOver(
            "Warren's WebSocket listeners have no such setting",
            keys: patterns(
                webSections, "allow_origins", "cowboy_opts.*", "hsts.policy", "ssl.backlog", "ssl.client_renegotiation",
                "ssl.crl_check", "ssl.dh", "ssl.honor_cipher_order", "ssl.honor_ecc_order",
                "ssl.reuse_sessions", "ssl.secure_renegotiate", "tcp.backlog", "use_file_handle_cache", "ws_opts.*")),
        unknown(keys: patterns(tcpSections + webSections, "*")),
    ]

    private static let tcpSections = ["mqtt", "stomp", "stream"]
    private static let webSections = ["web_amqp", "web_mqtt", "web_stomp"]

    private static func patterns(_ sections: [String], _ names: String...) -> [KeyPattern] {
        sections.flatMap { section in names.map { KeyPattern("\(section).\($0)") } }
    }
}
