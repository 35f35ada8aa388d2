/// The keys of RabbitMQ 4.3's configuration.
enum ConfigurationKeys {
    /// Each key once. `1` stands for a number, and `x` for a user-chosen name.
    static let all = keyTable.split(separator: "\n").flatMap { tableLine in
        let parts = tableLine.split(separator: ":", maxSplits: 1).map { $0.split(separator: " ") }
        return parts[0].flatMap { prefix in parts[1].map { prefix == "-" ? String($0) : "\(prefix).\($0)" } }
    }

    /// Each line has key prefixes, a colon, and the suffixes that those prefixes take.
    private static let keyTable = """
        -: anonymous_login_pass anonymous_login_user background_gc_enabled background_gc_target_interval \
            channel_max_per_node channel_tx_message_max cluster_exchange_limit cluster_keepalive_interval cluster_name \
            cluster_partition_handling cluster_queue_limit collect_statistics collect_statistics_interval \
            consumer_disconnected_timeout consumer_max_per_channel consumer_timeout default_pass default_queue_type \
            default_user default_vhost default_worker_pool_size delegate_count distributed_cookie frame_max \
            handshake_timeout heartbeat hipe_compile initial_frame_max link_max_per_session load_definitions \
            loopback_users max_channels_per_connection max_connections max_message_size memory_monitor_interval \
            message_store_shutdown_timeout mirroring_sync_batch_size mirroring_sync_max_throughput \
            mnesia_table_loading_retry_limit mnesia_table_loading_retry_timeout motd_file net_ticktime nodename \
            password_hashing_module prevent_startup_if_node_was_reset proxy_protocol queue_index_embed_msgs_below \
            queue_leader_locator queue_master_locator ranch_connection_max reverse_dns_lookups \
            session_max_per_connection ssl_allow_poodle_attack ssl_cert_login_from ssl_cert_login_san_index \
            ssl_cert_login_san_type ssl_handshake_timeout total_memory_available_override_value vhost_max \
            vhost_restart_strategy vm_memory_calculation_strategy vm_memory_high_watermark_paging_ratio
        amqp10_client amqp_client: ssl_options
        amqp10_client.ssl_options amqp_client.ssl_options: cacertfile cert certfile crl_check depth keyfile log_alert \
            password psk_identity reuse_sessions secure_renegotiate sni verify
        amqp10_client.ssl_options.cacerts amqp_client.ssl_options.cacerts auth_mechanisms \
            channel_interceptor.priorities cluster_formation.proxy.proxy_exclusions \
            cluster_partition_handling.pause_if_all_down.nodes cluster_tags default_user_tags \
            deprecated_features.permit listeners.ssl listeners.tcp loopback_users management.cors.allow_origins \
            management.oauth_authorization_endpoint_params \
            management.oauth_resource_servers.x.oauth_authorization_endpoint_params \
            management.oauth_resource_servers.x.oauth_token_endpoint_params management.oauth_token_endpoint_params \
            management.sample_retention_policies.x message_interceptors.x.x node_tags runtime_parameters.limits: x
        amqp10_client.ssl_options.key amqp_client.ssl_options.key log.syslog.ssl_options.key \
            management.listener.ssl_opts.key ssl_options.key: DSAPrivateKey PrivateKeyInfo RSAPrivateKey
        amqp10_client.ssl_options.versions amqp_client.ssl_options.versions auth_backends \
            cluster_formation.classic_config.nodes definitions.tls.ciphers definitions.tls.versions \
            http_dispatch.auth_backends log.syslog.ssl_options.versions management.listener.ssl_opts.versions \
            management.ssl.ciphers management.ssl.versions prometheus.ssl.ciphers prometheus.ssl.versions \
            ssl_options.crl_sources: 1
        auth_backends.1 http_dispatch.auth_backends.1: authn authz
        classic_queue: default_version
        cluster_formation: discovery_retry_interval discovery_retry_limit internal_lock_retries lock_retry_limit \
            lock_retry_timeout node_type peer_discovery_backend target_cluster_size_hint
        cluster_formation.dns: hostname
        cluster_formation.node_cleanup: interval only_log_warning
        cluster_formation.proxy: http_proxy https_proxy
        cluster_formation.registration exchange_types.local_random prometheus.authentication queue_types.classic \
            queue_types.quorum queue_types.stream: enabled
        cluster_partition_handling.pause_if_all_down: recover
        credential_validator: min_length regexp validation_backend
        credentials_obfuscation: cipher enabled hash iterations
        default_limits.vhosts.x: max_connections max_queues pattern
        default_permissions: configure read write
        default_policies.operator.x: apply_to delivery_limit expires max_in_memory_bytes max_in_memory_length \
            max_length max_length_bytes message_ttl queue_pattern vhost_pattern
        default_policies.operator.x.classic_queues: ha_mode ha_params ha_sync_mode queue_version
        default_users.x: configure password read tags vhost_pattern write
        definitions: import_backend skip_if_unchanged
        definitions.hashing: algorithm
        definitions.https: url
        definitions.local: path
        definitions.tls: cacertfile cert certfile crl_check depth dh fail_if_no_peer_cert keyfile log_alert log_level \
            password reuse_session reuse_sessions secure_renegotiate verify
        disk_free_limit vm_memory_high_watermark: absolute relative
        distribution.listener: interface
        distribution.listener.port_range stream.replication.port_range: max min
        erlang: K W async_threads crash_dump distribution_buffer_size fullsweep_after max_ets_tables max_ports \
            process_limit smp
        erlang.async_threads: stack_size
        erlang.distribution: interface net_ticktime
        erlang.distribution.port_range: maximum minimum
        erlang.schedulers: compaction_of_load force_wakeup_interval online total utilization_balancing
        http_dispatch: access_log_dir
        listeners: ssl startup_delay tcp
        log: console dir error_logger_format_depth exchange file journald summarize_process_state syslog
        log.channel log.connection log.federation log.mirroring log.queue log.ra log.upgrade log.user: file level
        log.channel.rotation log.connection.rotation log.default.rotation log.federation.rotation log.file.rotation \
            log.mirroring.rotation log.queue.rotation log.ra.rotation log.upgrade.rotation log.user.rotation: compress \
            count date size
        log.console: formatter level stdio use_colors
        log.console.color_esc_seqs: alert critical debug emergency error info notice warning
        log.console.formatter log.exchange.formatter log.file.formatter log.syslog.formatter: level_format single_line \
            time_format
        log.console.formatter.json log.exchange.formatter.json log.file.formatter.json log.syslog.formatter.json: \
            field_map verbosity_map
        log.console.formatter.plaintext log.exchange.formatter.plaintext log.file.formatter.plaintext \
            log.syslog.formatter.plaintext: format
        log.default: level
        log.exchange log.file: formatter level
        log.journald: fields level
        log.syslog: facility formatter host identity ip level multiline_mode port protocol transport
        log.syslog.ssl_options management.listener.ssl_opts: cacertfile cert certfile client_renegotiation crl_check \
            depth dh dhfile fail_if_no_peer_cert honor_cipher_order honor_ecc_order keyfile log_alert password \
            psk_identity reuse_sessions secure_renegotiate verify
        management: credential_encryption_secret db_cache_multiplier delegate_count disable_basic_auth disable_stats \
            enable_queue_totals http_log_dir load_definitions login_session_timeout oauth_client_id \
            oauth_client_secret \
            oauth_disable_basic_auth oauth_enabled oauth_initiated_logon_type oauth_metadata_url oauth_provider_url \
            oauth_response_type oauth_scopes path_prefix rates_mode require_auth_for_api_reference
        management.cors: allow_origins max_age
        management.csp management.hsts: policy
        management.definitions: require_json_extension
        management.headers: content_type_options frame_options referrer_policy xss_protection
        management.http: hide_allow_header max_body_size
        management.listener: ip port ssl ssl_opts
        management.listener.server: compress idle_timeout inactivity_timeout max_keepalive request_timeout \
            shutdown_timeout
        management.oauth_resource_servers.x: disabled id label oauth_client_id oauth_client_secret \
            oauth_initiated_logon_type oauth_metadata_url oauth_provider_url oauth_response_type oauth_scopes
        management.restrictions.operator_policy_changes management.restrictions.quorum_queue_replica_operations: \
            disabled
        management.ssl prometheus.ssl: backlog cacertfile certfile client_renegotiation compress depth \
            fail_if_no_peer_cert honor_cipher_order honor_ecc_order idle_timeout inactivity_timeout ip keyfile \
            max_connections max_keepalive password port request_timeout reuse_sessions secure_renegotiate \
            shutdown_timeout verify
        management.tcp: compress idle_timeout inactivity_timeout ip max_connections max_keepalive port request_timeout \
            shutdown_timeout
        management_agent: disable_metrics_collector filter_aggregated_queue_metrics_pattern
        metadata_store.khepri: default_timeout snapshot_interval
        num_acceptors: ssl tcp
        product: name version
        prometheus: filter_aggregated_queue_metrics_pattern path return_per_object_metrics
        prometheus.tcp: compress idle_timeout inactivity_timeout ip listener max_connections max_keepalive port \
            request_timeout shutdown_timeout
        quorum_queue: commands_soft_limit compress_mem_tables compute_checksums initial_cluster_size \
            max_append_entries_rpc_batch_size segment_compute_checksums segment_max_entries segment_max_size_bytes \
            snapshot_chunk_size wal_compute_checksums wal_max_batch_size wal_max_entries wal_max_size_bytes
        quorum_queue.continuous_membership_reconciliation: auto_remove enabled interval target_group_size \
            trigger_interval
        quorum_queue.property_equivalence: relaxed_checks_on_redeclaration
        raft: data_dir segment_max_entries snapshot_chunk_size wal_hibernate_after wal_max_batch_size wal_max_entries \
            wal_max_size_bytes
        raft.adaptive_failure_detector: detection_threshold heartbeat_interval poll_interval scaling_factor
        socket_writer: gc_threshold
        ssl_options: bypass_pem_cache client_renegotiation honor_cipher_order honor_ecc_order log_level
        ssl_options.crl_sources.1: path timeout
        stream: data_dir read_ahead read_ahead_limit
        stream.replication: address_family
        sysmon_handler.thresholds: busy_ports busy_processes
        sysmon_handler.triggers: distribution_port port
        sysmon_handler.triggers.process: garbage_collection heap_size long_scheduled_execution
        """
}
