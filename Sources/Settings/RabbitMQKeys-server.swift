extension RabbitMQKeys {
    /// What nothing depends on, of the server itself.
    static let serverRules: [RabbitMQKeys] = [
        passedOver(
            "a queue goes on wherever a majority of its members is",
            keys: ["cluster_partition_handling*", "prevent_startup_if_node_was_reset"]),
        passedOver("there are no mirrored queues", keys: ["mirroring_*", "log.mirroring.*"]),
        passedOver(
            "a new queue is led by the node that its client is on, or as x-queue-leader-locator says",
            keys: ["queue_master_locator", "queue_leader_locator"]),
        passedOver(
            "whoever declares a queue that is there names its type, or none", unless: "false",
            keys: ["quorum_queue.property_equivalence.*"]),
        passedOver("replication finds its pace by itself", keys: ["raft.*", "quorum_queue.*", "metadata_store.*"]),
        passedOver(
            "the nodes are those of cluster_formation.classic_config.nodes",
            keys: [
                "cluster_formation.aws.*", "cluster_formation.consul.*", "cluster_formation.discovery_*",
                "cluster_formation.dns.*", "cluster_formation.etcd.*", "cluster_formation.internal_lock_retries",
                "cluster_formation.k8s.*", "cluster_formation.lock_retry_*", "cluster_formation.node_cleanup.*",
                "cluster_formation.node_type", "cluster_formation.proxy.*",
                "cluster_formation.randomized_startup_delay_range.*", "cluster_formation.registration.*",
                "cluster_formation.target_cluster_size_hint",
            ]),
        passedOver("the nodes prove cluster.secret to each other", keys: ["distributed_cookie"]),
        passedOver(
            "it belongs to RabbitMQ's runtime or storage",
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
        passedOver(
            "the number has no limit", unless: "infinity",
            keys: [
                "channel_max_per_node", "channel_tx_message_max", "cluster_exchange_limit", "cluster_queue_limit",
                "runtime_parameters.limits.*", "vhost_max",
            ]),
        passedOver("all types are there", unless: "true", keys: ["exchange_types.*", "queue_types.*"]),
        passedOver("a client has to say who it is", keys: ["anonymous_login_pass"]),
        passedOver("there are no rules for passwords", keys: ["credential_validator.*"]),
        passedOver(
            "new passwords are hashed with SHA-256, and those that definitions bring stay as they are",
            unless: "rabbit_password_hashing_sha256", keys: ["password_hashing_module"]),
        passedOver(
            "definitions are loaded from this machine's files",
            keys: ["definitions.hashing.algorithm", "definitions.https.*", "definitions.tls.*"]),
        passedOver(
            "the log goes to log.console and log.file, in one piece",
            keys: [
                "log.channel.*", "log.connection.*", "log.console.*", "log.default.*", "log.error_logger_format_depth",
                "log.exchange*", "log.federation.*", "log.file.*", "log.journald*", "log.prelaunch.*", "log.queue.*",
                "log.ra.*", "log.summarize_process_state", "log.syslog*", "log.upgrade.*", "log.user.*",
            ]),
        passedOver(
            "it is for show only",
            keys: ["cluster_tags.*", "motd_file", "node_tags.*", "product.*", "reverse_dns_lookups"]),
        passedOver("nothing is deprecated here", keys: ["deprecated_features.*"]),
        passedOver("it is bounded by other means", keys: ["initial_frame_max", "ssl_handshake_timeout"]),
    ]

    /// What nothing depends on, of the plugins.
    static let pluginRules: [RabbitMQKeys] = [
        passedOver(
            "the management port decides it by itself",
            keys: [
                "collect_statistics*", "http_dispatch.*", "management.cors.*",
                "management.credential_encryption_secret",
                "management.csp.*", "management.db_cache_multiplier", "management.definitions.*",
                "management.delegate_count", "management.disable_stats", "management.enable_queue_totals",
                "management.headers.*", "management.hsts.*", "management.http.*", "management.http_log_dir",
                "management.listener.server.*", "management.login_session_timeout", "management.rates_mode",
                "management.require_auth_for_api_reference", "management.sample_retention_policies.*",
                "management.tcp.*", "management_agent.*",
            ]
                + ["backlog", "compress", "*_timeout", "max_connections", "max_keepalive"].map {
                    KeyPattern("management.ssl.\($0)")
                }),
        passedOver(
            "management.listener.ssl is not true", unless: "none",
            keys: ["management.listener.ssl_opts", "management.listener.ssl_opts.*"]),
        passedOver("metrics are served by the management port", keys: ["prometheus.*"]),
        passedOver(
            "users are the cluster's own",
            keys: [
                "auth_cache.*", "auth_http.*", "auth_ldap.*", "auth_oauth2.*", "management.oauth_*", "management.uaa_*",
                "trust_store.*",
            ]),
        passedOver(
            "clients speak AMQP 0-9-1",
            keys: [
                "amqp1_0.*", "link_max_per_session", "mqtt.*", "session_max_per_connection", "stomp.*", "stream.*",
                "web_mqtt.*",
                "web_stomp.*",
            ]),
        passedOver(
            "it connects to no other broker", keys: ["amqp10_client.*", "amqp_client.*", "federation.*", "shovel.*"]),
        passedOver(
            "TLS takes what the keys below ssl_options say", unless: "none", keys: ["ssl_options"]),
        passedOver("nothing here uses it", keys: ["aws.*", "event_exchange.*", "tracing.*"]),
    ]
}
