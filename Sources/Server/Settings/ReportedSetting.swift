/// A setting with any secret value removed, so that the HTTP API can report it.
package struct ReportedSetting: Hashable, Sendable {
    package let key: String
    /// Nil unless the value is known not to be a secret.
    package let value: String?
    package let origin: String

    package init(_ setting: Setting) {
        let parts = setting.key.split(separator: ".")
        let keyPattern = parts.map { $0 == "default" || $0.allSatisfy(\.isNumber) ? "N" : $0 }.joined(separator: ".")
        let isListed = [setting.key, keyPattern].contains { Self.publicKeys.contains($0[...]) }
        // A stray quote or a missing line break makes the next settings part of a value.
        let isSingleValue = !setting.value.contains { $0 == "=" || $0.isNewline }
        let isPublic = (isListed || ["true", "false"].contains(setting.value)) && isSingleValue && !setting.isSecret
        key = setting.key
        value = isPublic ? setting.value : nil
        origin = setting.origin
    }

    private static let publicKeys = Set(publicKeyList.split(whereSeparator: \.isWhitespace))

    /// The keys whose values are shown. `N` stands for a number or `default`. There are no other wildcards, so that a
    /// new key stays hidden until it is added here.
    private static let publicKeyList = """
        adaptive_batching amqp10_client.ssl_options.cacertfile amqp_client.ssl_options.cacertfile auth_backends.N
        auth_backends.N.authn auth_backends.N.authz auth_cache.cache_ttl auth_cache.cached_backend auth_ldap.port
        auth_ldap.servers.N auth_ldap.timeout auth_mechanisms.N channel_max cluster.allow_unencrypted cluster.bind_port
        cluster.close_connections_in_minority cluster.failure_timeout cluster.listen.ip cluster.listen.port
        cluster.secret_file cluster.ssl_options.cacertfile cluster.ssl_options.certfile cluster.ssl_options.ciphers.N
        cluster.self_healing.after cluster.self_healing.concurrency cluster.verify_every_start
        cluster.voter_replacement_delay
        cluster.ssl_options.keyfile cluster.ssl_options.versions.N cluster_formation.classic_config.nodes.N
        cluster_formation.discovery_retry_interval cluster_formation.discovery_retry_limit
        cluster_formation.dns.founders cluster_formation.dns.hostname cluster_formation.k8s.hostname_suffix
        cluster_formation.k8s.ordinal_start cluster_formation.peer_discovery_backend
        cluster_formation.target_cluster_size_hint cluster_name connection_max consumer_disconnected_timeout
        consumer_max_per_channel consumer_timeout credential_validator.min_length
        credential_validator.validation_backend data_dir default_consumer_prefetch guest_access
        default_permissions.configure default_permissions.read
        default_permissions.write default_queue_type default_vhost definitions.import_backend definitions.local.path
        definitions.skip_if_unchanged definitions.skip_unsupported deprecated_features.permit.amqp_address_v1
        disk_free_limit.absolute disk_free_limit.relative distribution.listener.interface enabled_plugins event_loops
        frame_max handshake_timeout heartbeat link_max_per_session listeners.ssl listeners.ssl.N listeners.tcp
        listeners.tcp.N load_definitions log.console log.console.formatter log.console.level log.default.level log.dir
        log.file log.file.formatter log.file.level log.level loopback_users management.disable_basic_auth
        management.history_memory management.listener.ssl management.load_definitions management.login_session_timeout
        management.ssl.cacertfile management.ssl.certfile management.ssl.ip management.ssl.keyfile management.ssl.port
        management.ssl.verify management.tcp.ip management.tcp.port management.trusted_origins
        max_channels_per_connection max_connections max_message_size mqtt.allow_anonymous
        mqtt.disconnect_on_unauthorized mqtt.exchange mqtt.listeners.ssl mqtt.listeners.ssl.N mqtt.listeners.tcp
        mqtt.listeners.tcp.N mqtt.login_timeout mqtt.mailbox_soft_limit mqtt.max_keepalive
        mqtt.max_packet_size_authenticated mqtt.max_packet_size_unauthenticated mqtt.max_queued_messages
        mqtt.max_session_expiry_interval_seconds mqtt.max_subscriptions mqtt.max_total_queued_messages mqtt.prefetch
        mqtt.proxy_protocol mqtt.receive_maximum mqtt.retained_message_store mqtt.retained_message_store.max_messages
        mqtt.retained_message_store.max_size_bytes mqtt.session_overflow mqtt.ssl_cert_client_id_from
        mqtt.ssl_cert_login mqtt.topic_alias_maximum mqtt.vhost node.name node_tags.az
        prometheus.return_per_object_metrics prometheus.ssl.cacertfile prometheus.ssl.certfile prometheus.ssl.keyfile
        prometheus.ssl.port prometheus.ssl.verify prometheus.tcp.port
        prometheus.ssl.fail_if_no_peer_cert prometheus.ssl.ip prometheus.tcp.ip prometheus.tcp.listener proxy_protocol
        queue_leader_locator queue_master_locator
        quorum_queue.initial_cluster_size scrub_interval scrub_rate segment_size session_max_per_connection shards
        ssl_cert_login_from ssl_options.cacertfile ssl_options.certfile ssl_options.ciphers.N ssl_options.depth
        ssl_options.fail_if_no_peer_cert ssl_options.keyfile ssl_options.verify ssl_options.versions.N
        sync_delay_file
        stomp.default_nack_requeue stomp.default_topic_exchange stomp.default_vhost stomp.hide_server_info
        stomp.implicit_connect stomp.listeners.ssl stomp.listeners.ssl.N stomp.listeners.tcp stomp.listeners.tcp.N
        stomp.login_timeout stomp.max_frame_size stomp.max_frame_size_unauthenticated stomp.proxy_protocol
        stomp.ssl_cert_login stream.advertised_host stream.advertised_port stream.advertised_tls_host
        stream.advertised_tls_port stream.frame_max stream.heartbeat stream.initial_frame_max stream.listeners.ssl
        stream.listeners.ssl.N stream.listeners.tcp stream.listeners.tcp.N stream.max_super_stream_partitions
        stream.proxy_protocol stream.ssl_cert_login total_memory_available_override_value trust_store.directory
        trust_store.refresh_interval vm_memory_high_watermark vm_memory_high_watermark.absolute
        vm_memory_high_watermark.relative web_amqp.allow_origins.N web_amqp.proxy_protocol web_amqp.ssl.ip
        web_amqp.ssl.listener web_amqp.ssl.port web_amqp.tcp.ip web_amqp.tcp.listener web_amqp.tcp.port web_amqp.ws_path
        web_mqtt.allow_origins.N web_mqtt.proxy_protocol web_mqtt.ssl.ip web_mqtt.ssl.listener web_mqtt.ssl.port
        web_mqtt.tcp.ip web_mqtt.tcp.listener web_mqtt.tcp.port web_mqtt.ws_path web_stomp.allow_origins.N
        web_stomp.port web_stomp.proxy_protocol web_stomp.ssl.ip web_stomp.ssl.listener web_stomp.ssl.port
        web_stomp.tcp.ip web_stomp.tcp.listener web_stomp.tcp.port web_stomp.use_http_auth web_stomp.ws_frame
        web_stomp.ws_path
        """
}
