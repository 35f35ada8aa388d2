import Gateway
import PeerLink
import Primitives
import QuorumQueue
import Replication
import Topology

/// Node-level metrics. They have RabbitMQ's names where the meaning is the same, and `warren_*` names otherwise.
extension Exposition {
    static let raftSystem: Labels = [("ra_system", "quorum_queues")]

    mutating func identity(_ node: NodeMetricValues, endpoint: String) {
        family(
            .gauge, "rabbitmq_identity_info", "RabbitMQ node & cluster identity info",
            [
                (
                    [
                        ("rabbitmq_node", node.name), ("rabbitmq_cluster", node.cluster),
                        ("rabbitmq_cluster_permanent_id", node.clusterID), ("rabbitmq_endpoint", endpoint),
                    ], 1
                )
            ])
        family(
            .gauge, "rabbitmq_build_info",
            "The RabbitMQ version that Warren is compatible with, and Warren's own version",
            [
                (
                    [
                        ("rabbitmq_version", Overview.rabbitMQVersion), ("prometheus_plugin_version", ""),
                        ("prometheus_client_version", ""), ("erlang_version", ""), ("product_name", "Warren"),
                        ("product_version", Release.version),
                    ], 1
                )
            ])
    }

    mutating func process(_ node: NodeMetricValues, _ descriptors: DescriptorCount) {
        family(.gauge, "rabbitmq_erlang_uptime_seconds", "Node uptime", Double(node.uptime.nanoseconds) / 1e9)
        if let resources = node.resources {
            if let used = resources.reading.memoryUsed {
                family(.gauge, "rabbitmq_process_resident_memory_bytes", "Memory used in bytes", Double(used))
            }
            family(
                .gauge, "rabbitmq_resident_memory_limit_bytes", "Memory high watermark in bytes",
                Double(resources.limits.memory))
            if let free = resources.reading.diskFree {
                family(.gauge, "rabbitmq_disk_space_available_bytes", "Disk space available in bytes", Double(free))
            }
            family(
                .gauge, "rabbitmq_disk_space_available_limit_bytes", "Free disk space low watermark in bytes",
                Double(resources.limits.diskFree))
            family(
                .gauge, "rabbitmq_alarms_memory_used_watermark", "Is 1 if the memory alarm is in effect",
                resources.alarms.contains(.memory) ? 1 : 0)
            family(
                .gauge, "rabbitmq_alarms_free_disk_space_watermark", "Is 1 if the disk alarm is in effect",
                resources.alarms.contains(.disk) ? 1 : 0)
        }
        if let open = descriptors.open {
            family(.gauge, "rabbitmq_process_open_fds", "Open file descriptors", Double(open))
        }
        if let limit = descriptors.limit {
            family(.gauge, "rabbitmq_process_max_fds", "Open file descriptors limit", Double(limit))
        }
    }

    mutating func churn(_ node: NodeMetricValues) {
        let churn = node.churn
        let counts: [(String, String, UInt64)] = [
            ("connections_opened", "connections opened", churn.connectionsOpened),
            ("connections_closed", "connections closed or terminated", churn.connectionsClosed),
            ("channels_opened", "channels opened", churn.channelsOpened),
            ("channels_closed", "channels closed", churn.channelsClosed),
            ("queues_declared", "queues declared", churn.queuesDeclared),
            ("queues_created", "queues created", churn.queuesCreated),
            ("queues_deleted", "queues deleted", churn.queuesDeleted),
        ]
        for (name, helpText, count) in counts {
            family(.counter, "rabbitmq_\(name)_total", "Total number of \(helpText)", Double(count))
        }
        let logins: [(String, String, (LoginAttempts.Counts) -> UInt64)] = [
            ("", "", { $0.succeeded + $0.failed }), ("_succeeded", "successful ", \.succeeded),
            ("_failed", "failed ", \.failed),
        ]
        for (name, helpText, count) in logins {
            family(
                .counter, "rabbitmq_auth_attempts\(name)_total", "Total number of \(helpText)authentication attempts",
                ClientProtocol.allCases.map { ([("protocol", $0.rawValue)], Double(node.logins[$0].map(count) ?? 0)) })
        }
    }

    mutating func traffic(_ node: NodeMetricValues) {
        // Dead letters have no protocol. Those that match no queue are reported under AMQP 0-9-1.
        let deadLetters = node.deadLetters.unroutableDeadLetters
        let publishCounters: [(String, String, (ProtocolMetricValues) -> UInt64)] = [
            ("received", "received from clients", \.traffic.received),
            ("received_confirm", "received from publishers using publisher confirms", \.traffic.receivedToConfirm),
            ("confirmed", "confirmed to publishers", \.traffic.confirmed),
            ("routed", "routed to queues or streams", \.traffic.routed),
            (
                "unroutable_dropped", "published as non-mandatory into an exchange and dropped as unroutable",
                { $0.traffic.dropped + ($0.clientProtocol == .amqp091 ? deadLetters : 0) }
            ),
            (
                "unroutable_returned", "published as mandatory into an exchange and returned as unroutable",
                \.traffic.returned
            ),
        ]
        for (name, helpText, count) in publishCounters {
            family(
                .counter, "rabbitmq_global_messages_\(name)_total", "Total number of messages \(helpText)",
                node.protocols.map { ($0.labels, Double(count($0))) })
        }
        let delivered: [(String, String, (DeliveryTraffic) -> UInt64)] = [
            ("delivered", "delivered to consumers and clients", \.delivered),
            ("delivered_consume_manual_ack", "delivered to consumers with manual acknowledgement", \.toConsumers),
            (
                "delivered_consume_auto_ack", "delivered to consumers with automatic acknowledgement",
                \.toAutoAckConsumers
            ),
            ("delivered_get_manual_ack", "delivered by basic.get with manual acknowledgement", \.gets),
            ("delivered_get_auto_ack", "delivered by basic.get with automatic acknowledgement", \.autoAckGets),
            ("get_empty", "requested by basic.get from an empty queue", \.emptyGets),
            ("redelivered", "redelivered", \.redelivered),
            ("acknowledged", "acknowledged by consumers", \.acknowledged),
        ]
        for (name, helpText, count) in delivered {
            family(
                .counter, "rabbitmq_global_messages_\(name)_total", "Total number of messages \(helpText)",
                node.protocols.flatMap { values in
                    QueueType.allCases.map { type -> (labels: Labels, value: Double) in
                        (values.labels + [("queue_type", type.metricLabel)], Double(count(values.traffic[type])))
                    }
                })
        }
        family(
            .counter, "warren_mqtt_client_dropped_messages_total",
            "Messages that were dropped because an MQTT client with a clean session did not keep up",
            Double(node.protocols.reduce(0) { $0 + $1.traffic.overflowed }))
        let clients: [(String, String, (ClientTotals) -> Int)] = [
            ("rabbitmq_global_publishers", "Publishers currently connected", \.publishers),
            ("rabbitmq_global_consumers", "Consumers currently connected", \.consumers),
            ("warren_connections", "Connections currently open, by protocol", \.connections),
        ]
        for (name, help, count) in clients {
            family(.gauge, name, help, node.protocols.map { ($0.labels, Double(count($0.clients))) })
        }
        histograms(
            "rabbitmq_message_size_bytes", "Size of messages received from publishers",
            node.protocols.compactMap { values in values.messageSizes.map { (values.labels, $0) } })
    }

    mutating func addLogWrites(_ node: NodeMetricValues, prefix: String) {
        family(.counter, prefix + "io_write_bytes_total", "Bytes written to the log", Double(node.writtenBytes))
        family(.counter, prefix + "io_sync_ops_total", "Syncs of the log", Double(node.syncs.counts.reduce(0, +)))
        family(
            .counter, prefix + "io_sync_time_seconds_total", "Time taken to write and sync the log",
            Double(node.syncs.sum) / 1e9)
    }

    /// Writes the counters of messages that were removed without an ack, under RabbitMQ's names where they exist.
    mutating func removals(_ node: NodeMetricValues) {
        let deaths: [(DeathReason, String, String)] = [
            (.expired, "expired", "their TTL expired"), (.rejected, "rejected", "a consumer rejected them"),
            (.maxlen, "maxlen", "their queue exceeded its length limit"),
            (.deliveryLimit, "delivery_limit", "they reached the delivery limit"),
        ]
        for (reason, name, cause) in deaths {
            family(
                .counter, "rabbitmq_global_messages_dead_lettered_\(name)_total",
                "Total number of messages that left their queues because \(cause)",
                node.removals.flatMap { kind, counts in
                    // Warren never uses `at_most_once`, but tools query that series too.
                    [
                        ("disabled", counts.dropped[reason]), ("at_least_once", counts.deadLettered[reason]),
                        ("at_most_once", 0),
                    ].map { strategy, deaths in
                        ([("queue_type", kind), ("dead_letter_strategy", strategy)], Double(deaths))
                    }
                })
        }
        family(
            .counter, "rabbitmq_global_messages_dead_lettered_confirmed_total",
            "Total number of dead-lettered messages confirmed by all their target queues",
            [
                (
                    [("queue_type", "rabbit_quorum_queue"), ("dead_letter_strategy", "at_least_once")],
                    Double(node.deadLetters.deadLettered)
                )
            ])
        let otherRemovals: [(String, UInt64)] = [
            ("purged", node.removals.reduce(0) { $0 + $1.counts.purged }),
            ("queue_deleted", node.removals.reduce(0) { $0 + $1.counts.deleted }),
            ("circle", node.deadLetters.droppedInCycle),
        ]
        family(
            .counter, "warren_messages_dropped_total",
            "Total number of messages that were purged, deleted with their queue, or dropped in a dead-letter cycle",
            otherRemovals.map { ([("reason", $0)], Double($1)) })
        family(
            // Rises when a target may have forgotten a letter's number or source, and for messages from before a forced
            // recovery.
            .counter, "warren_messages_possibly_duplicated_total",
            "Total number of dead-lettered or moved messages that could not be checked for a repetition",
            Double(node.removals.reduce(0) { $0 + $1.counts.unchecked }))
        family(
            .counter, "warren_message_delays_ignored_total",
            "Total number of messages that asked for a delay in a form that has no effect", Double(node.ignoredDelays))
        family(
            .counter, "warren_messages_removed_total",
            "Total number of messages that were deduplicated, cancelled, or selected for deletion or a move",
            IntendedRemoval.allCases.map { kind in
                let count: UInt64 = node.removals.reduce(0) { $0 + kind.count(in: $1.counts) }
                return ([("reason", kind.rawValue)], Double(count))
            })
    }

    /// Writes the metrics of latency, the log, the clock and the peer links.
    mutating func times(_ node: NodeMetricValues) {
        let nanosecondsPerSecond = 1e9
        if let confirms = node.confirms {
            histogram(
                "warren_confirm_latency_seconds",
                "Time from receiving a publish to confirming it, sampled one publish per channel at a time", confirms,
                unit: nanosecondsPerSecond)
        }
        histogram(
            "warren_commit_latency_seconds",
            "Time from proposing a log entry to committing it, sampled one entry per queue at a time",
            node.times.commits,
            unit: nanosecondsPerSecond)
        histogram(
            "warren_log_sync_duration_seconds", "Time taken to write and fdatasync the log", node.syncs,
            unit: nanosecondsPerSecond)
        histogram(
            "warren_election_duration_seconds",
            "Time from the start of an election on this node until it became leader", node.times.elections,
            unit: nanosecondsPerSecond)
        histogram(
            "warren_failover_duration_seconds",
            "Time from the first local queue losing its leader until all local queues had a leader again",
            node.times.failovers, unit: nanosecondsPerSecond)
        family(.counter, "warren_log_written_bytes_total", "Bytes written to the log", Double(node.writtenBytes))
        family(
            .counter, "warren_disk_failed_writes_total", "Writes and syncs in the data directory that failed",
            Double(node.failedWrites))
        family(
            .gauge, "warren_queues_without_leader", "Replicas on this node that have no known leader",
            Double(node.leaderlessGroups))
        family(.gauge, "warren_shards", "Threads that run this node's queues", Double(node.shards))
        family(.counter, "warren_log_damaged_entries_total", "Log entries found damaged", Double(node.repairs.found))
        family(
            .counter, "warren_log_repaired_entries_total", "Damaged log entries repaired from other replicas",
            Double(node.repairs.repaired))
        family(
            .gauge, "warren_clock_error_seconds",
            "Offset of this node's clock from the majority of the nodes' clocks; positive if it is ahead",
            Double(node.clockError) / 1_000)
        // The metric is untyped because `promtool` rejects a gauge with RabbitMQ's `_count` suffix.
        family(
            .untyped, "rabbitmq_unreachable_cluster_peers_count", "Cluster nodes that this node is not connected to",
            Double(node.peers.count { $0.status.linked == nil }))
        family(
            .gauge, "rabbitmq_raft_max_num_segments", "Segment files in the log that all queues on this node share",
            [(Exposition.raftSystem, Double(node.segments))])
        family(
            .untyped, "rabbitmq_raft_bytes_written", "Bytes written to the log",
            [(Exposition.raftSystem, Double(node.writtenBytes))])
        let linked = node.peers.map { ([("peer", $0.name)], $0.status.linked == nil ? 0.0 : 1) }
        family(.gauge, "warren_peer_connected", "Is 1 if this node is connected to the peer", linked)
        let awaited = node.peers.map { peer in
            guard let wait = node.directoryWait, wait.nodes.contains(peer.status.endpoint.node) else {
                return ([("peer", peer.name)], 0.0)
            }
            return ([("peer", peer.name), ("reason", wait.cause.rawValue)], 1)
        }
        family(.gauge, "warren_peer_awaited", "Is 1 if this node does not vote until the peer has answered", awaited)
        family(
            .gauge, "warren_peer_pending_bytes", "Bytes waiting to be sent to the peer",
            node.peers.map { ([("peer", $0.name)], Double($0.status.traffic.buffered)) })
    }
}
