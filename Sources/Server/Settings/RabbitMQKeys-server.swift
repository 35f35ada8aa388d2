extension RabbitMQKeys {
    /// The keys of RabbitMQ's core server that are safe to ignore.
    static let serverRules: [RabbitMQKeys] = [
        ignored(
            "only a majority of the nodes serves clients; see cluster.close_connections_in_minority",
            keys: ["cluster_partition_handling*", "prevent_startup_if_node_was_reset"]),
        ignored("Warren has no mirrored queues", keys: ["mirroring_*", "log.mirroring.*"]),
        ignored(
            "redeclaring a queue requires either its current type or no type", unless: "false",
            keys: ["quorum_queue.property_equivalence.*"]),
        ignored(
            "the replicas of a lost node are rebuilt with cluster.self_healing.after",
            keys: ["quorum_queue.continuous_membership_reconciliation.*"]),
        ignored(
            "replicas are always spread by node_tags.az", unless: "az", keys: ["quorum_queue.member_placement_tag"]),
        ignored("replication is tuned automatically", keys: ["raft.*", "quorum_queue.*", "metadata_store.*"]),
        ignored(
            "peers are discovered only through cluster_formation.classic_config.nodes, DNS or the pod's name",
            keys: [
                "cluster_formation.aws.*", "cluster_formation.consul.*", "cluster_formation.discovery_*",
                "cluster_formation.dns.*", "cluster_formation.etcd.*", "cluster_formation.internal_lock_retries",
                "cluster_formation.k8s.*", "cluster_formation.lock_retry_*", "cluster_formation.node_cleanup.*",
                "cluster_formation.node_type", "cluster_formation.proxy.*",
                "cluster_formation.randomized_startup_delay_range.*", "cluster_formation.registration.*",
            ]),
        ignored("nodes authenticate each other with cluster.secret", keys: ["distributed_cookie"]),
        ignored(
            "it is specific to RabbitMQ's runtime or storage",
            keys: [
                "background_gc_*", "channel_interceptor.*", "classic_queue.*", "cluster_keepalive_interval",
                "credentials_obfuscation.*", "default_worker_pool_size", "delegate_count", "distribution.*",
                "erlang.*", "hipe_compile", "listeners.startup_delay", "memory_monitor_interval",
                "message_store_shutdown_timeout", "mnesia_*", "net_ticktime", "num_acceptors.*",
                "queue_index_embed_msgs_below", "ranch_connection_max", "socket_writer.*", "sysmon_handler.*",
                "tcp_listen_options", "tcp_listen_options.*", "vhost_restart_strategy",
                "vm_memory_calculation_strategy",
                "vm_memory_high_watermark_paging_ratio",
            ]),
        ignored(
            "Warren does not enforce this limit", unless: "infinity",
            keys: [
                "channel_max_per_node", "channel_tx_message_max", "cluster_exchange_limit", "cluster_queue_limit",
                "runtime_parameters.limits.*", "vhost_max",
            ]),
        ignored(
            "queue and exchange types cannot be disabled", unless: "true", keys: ["exchange_types.*", "queue_types.*"]),
        unknown(keys: ["credential_validator.*"]),
        ignored(
            "new passwords are hashed with SHA-256, and imported hashes keep their algorithm",
            unless: "rabbit_password_hashing_sha256", keys: ["password_hashing_module"]),
        ignored(
            "definitions are loaded only from local files",
            keys: ["definitions.hashing.algorithm", "definitions.https.*", "definitions.tls.*"]),
        ignored(
            "Warren writes a single log, to log.console and log.file",
            keys: [
                "log.channel.*", "log.connection.*", "log.console.*", "log.default.*", "log.error_logger_format_depth",
                "log.exchange*", "log.federation.*", "log.file.*", "log.journald*", "log.prelaunch.*", "log.queue.*",
                "log.ra.*", "log.summarize_process_state", "log.syslog*", "log.upgrade.*", "log.user.*",
            ]),
        ignored(
            "it only affects what RabbitMQ displays",
            keys: ["cluster_tags.*", "motd_file", "product.*", "reverse_dns_lookups"]),
        ignored("Warren uses only the tag 'az', which is the node's zone", keys: ["node_tags.*"]),
        ignored("Warren has no switch for this feature", keys: ["deprecated_features.*"]),
        ignored("Warren applies its own limit", keys: ["initial_frame_max", "ssl_handshake_timeout"]),
    ]

    /// The keys of RabbitMQ's plugins that are safe to ignore.
    static let pluginRules: [RabbitMQKeys] = [
        ignored(
            "this aspect of the management API is not configurable",
            keys: [
                "collect_statistics*", "http_dispatch.*", "management.cors.*",
                "management.credential_encryption_secret",
                "management.csp.*", "management.db_cache_multiplier", "management.definitions.*",
                "management.delegate_count", "management.disable_stats", "management.enable_queue_totals",
                "management.headers.*", "management.hsts.*", "management.http.*", "management.http_log_dir",
                "management.listener.server.*", "management.rates_mode",
                "management.require_auth_for_api_reference", "management.sample_retention_policies.*",
                "management.tcp.*", "management_agent.*",
            ]
                + ["backlog", "compress", "*_timeout", "max_connections", "max_keepalive"].map {
                    KeyPattern("management.ssl.\($0)")
                }),
        ignored(
            "management.listener.ssl is not true", unless: "none",
            keys: ["management.listener.ssl_opts", "management.listener.ssl_opts.*"]),
        ignored("the metrics listeners have no such setting", keys: ["prometheus.*"]),
        ignored("use management.oauth_*, as in RabbitMQ 4", keys: ["management.uaa_*"]),
        ignored(
            "certificates are read only from trust_store.directory", unless: "file", keys: ["trust_store.*"]),
        ignored(
            "set src-predeclared and dest-predeclared in each shovel instead", unless: "false",
            keys: ["shovel.topology.predeclared"]),
        ignored(
            "shovels and federation links are configured only by their definitions and URIs",
            keys: ["amqp10_client.*", "amqp_client.*", "federation.*"]),
        ignored("the keys of a static shovel have the form shovel.static.NAME.KEY", keys: ["shovel.*"]),
        ignored(
            "TLS is configured by the individual ssl_options.* keys", unless: "none", keys: ["ssl_options"]),
        ignored("Warren does not use it", keys: ["aws.*", "event_exchange.*", "tracing.*"]),
    ]
}
