extension RabbitMQKeys {
    /// The keys of RabbitMQ's protocol plugins that Warren does not use.
    static let protocolRules: [RabbitMQKeys] = [
        ignored("use default_vhost, as in RabbitMQ 4", keys: ["amqp1_0.default_vhost"]),
        ignored("like RabbitMQ 4, Warren has no such setting for AMQP 1.0", keys: ["amqp1_0.*"]),
        ignored("MQTT sessions are always replicated", keys: ["mqtt.durable_queue_type"]),
        ignored("use mqtt.max_session_expiry_interval_seconds", keys: ["mqtt.subscription_ttl"]),
        ignored("topics with dots need no setting", keys: ["mqtt.sparkplug"]),
        ignored(
            "connection_max limits the connections of all protocols", unless: "infinity",
            keys: patterns(tcpSections + webSections, "max_connections")),
        ignored(
            "Warren's MQTT listeners have no such setting",
            keys: patterns(
                ["mqtt"], "message_interceptors.*", "retained_message_store_dets_sync_interval",
                "ssl_cert_login_san_index", "ssl_cert_login_san_type")),
        ignored(
            "Warren's streams have no such setting",
            keys: patterns(
                ["stream"], "credits_required_for_unblocking", "data_dir", "initial_credits",
                "max_uncompressed_sub_entry_batch_size", "read_ahead", "read_ahead_limit", "replication.*")),
        ignored(
            "it is specific to RabbitMQ's runtime",
            keys: patterns(tcpSections + webSections, "num_acceptors.*", "tcp_listen_options*")),
        ignored(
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
