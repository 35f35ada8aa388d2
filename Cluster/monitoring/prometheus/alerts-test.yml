# Unit tests of the alert rules: promtool test rules alerts-test.yml
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  - name: A node that stays down is reported, but a quick restart and other jobs are not
    interval: 15s
    input_series:
      - {series: 'up{job="warren", instance="a"}', values: 1x3 0x20}
      - {series: 'up{job="warren", instance="b"}', values: 1x3 0x2 1x20}
      - {series: 'up{job="warren-queues", instance="a"}', values: 1x3 0x20}
    alert_rule_test:
      - {alertname: WarrenNodeDown, eval_time: 1m30s}
      - alertname: WarrenNodeDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren, instance: a}
            exp_annotations: {summary: Node a does not answer.}

  - name: A node whose target is gone is reported by its peers, but a quick restart is not
    interval: 1m
    input_series:
      - {series: 'warren_peer_connected{job="warren", instance="a", peer="c"}', values: 1 0x9}
      - {series: 'warren_peer_connected{job="warren", instance="b", peer="c"}', values: 1 0x9}
      - {series: 'warren_peer_connected{job="warren", instance="a", peer="b"}', values: 1 1 1 0 1x6}
    alert_rule_test:
      - alertname: WarrenPeerUnreachable
        eval_time: 3m30s
        exp_alerts:
          - exp_labels: {severity: warning, job: warren, peer: c}
            exp_annotations: {summary: 2 nodes have no connection to c.}

  - name: A cluster whose targets are all gone is reported beside another one, and for good if it was the last
    interval: 1m
    input_series:
      - {series: 'up{job="warren", instance="a", cluster="x"}', values: 1x3 stale}
      - {series: 'up{job="warren", instance="b", cluster="x"}', values: 1x5 stale}
      - {series: 'up{job="warren", instance="c", cluster="y"}', values: 1x30 stale}
    alert_rule_test:
      - {alertname: WarrenClusterMissing, eval_time: 7m}
      - alertname: WarrenClusterMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: warren, cluster: x}
            exp_annotations: {summary: Prometheus finds no node of a cluster.}
      - alertname: WarrenClusterMissing
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: critical, job: warren}
            exp_annotations: {summary: Prometheus finds no node of a cluster.}

  - name: A node that keeps restarting between scrapes is reported
    interval: 1m
    input_series:
      - {series: 'rabbitmq_erlang_uptime_seconds{job="warren", instance="a"}', values: 900 960 50 110 40+60x20}
      - {series: 'rabbitmq_erlang_uptime_seconds{job="warren", instance="b"}', values: 900+60x24}
    alert_rule_test:
      - alertname: WarrenNodeRestarted
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren, instance: a}
            exp_annotations: {summary: Node a has restarted 2 times in 15 minutes.}
      - {alertname: WarrenNodeRestarted, eval_time: 22m}

  - name: Missing fault tolerance is reported once for the cluster, even if leaders move
    interval: 1m
    input_series:
      - {series: 'warren_queues_without_fault_tolerance{job="warren", instance="a"}', values: 0 3 3 3 0 0 0 0}
      - {series: 'warren_queues_without_fault_tolerance{job="warren", instance="b"}', values: 0 0 0 0 3 3 3 0}
    alert_rule_test:
      - {alertname: WarrenNoFaultTolerance, eval_time: 5m}
      - alertname: WarrenNoFaultTolerance
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren}
            exp_annotations: {summary: 3 queues will lose their majority if one more member fails.}
      - {alertname: WarrenNoFaultTolerance, eval_time: 7m}

  - name: A missing leader is reported, but an election is not
    interval: 15s
    input_series:
      - {series: 'warren_queues_without_leader{job="warren", instance="a"}', values: 0x3 2x20}
      - {series: 'warren_queues_without_leader{job="warren", instance="b"}', values: 0x7 5 0x20}
    alert_rule_test:
      - {alertname: WarrenQueueWithoutLeader, eval_time: 1m30s}
      - alertname: WarrenQueueWithoutLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: warren, instance: a}
            exp_annotations: {summary: 2 replicas on a have no leader.}

  - name: Missing stream messages are reported unless they are repaired
    interval: 1m
    input_series:
      - {series: 'warren_stream_missing_messages{job="warren", instance="a"}', values: 0 200x9}
      - {series: 'warren_stream_missing_messages{job="warren", instance="b"}', values: 0 50 0x8}
    alert_rule_test:
      - {alertname: WarrenStreamMessagesMissing, eval_time: 5m}
      - alertname: WarrenStreamMessagesMissing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: warren, instance: a}
            exp_annotations: {summary: The stream replicas on a lack 200 messages.}

  - name: A recurring memory alarm is reported, but a single short one is not
    interval: 30s
    input_series:
      - {series: 'rabbitmq_alarms_memory_used_watermark{job="warren", instance="a"}', values: 0 1 0 1 0 1 0x10}
      - {series: 'rabbitmq_alarms_memory_used_watermark{job="warren", instance="b"}', values: 0 1 0x14}
    alert_rule_test:
      - alertname: WarrenMemoryAlarm
        eval_time: 2m30s
        exp_alerts:
          - exp_labels: {severity: critical, job: warren, instance: a}
            exp_annotations: {summary: "Node a has reached its memory limit, and publishers are blocked."}
      - {alertname: WarrenMemoryAlarm, eval_time: 5m}

  - name: A disk alarm is reported until it ends
    interval: 30s
    input_series:
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{job="warren", instance="a"}', values: 0 1x5 0x10}
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{job="warren", instance="b"}', values: 0x17}
    alert_rule_test:
      - {alertname: WarrenDiskAlarm, eval_time: 2m}
      - alertname: WarrenDiskAlarm
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: warren, instance: a}
            exp_annotations: {summary: "Node a is low on disk space, and publishers are blocked."}
      - {alertname: WarrenDiskAlarm, eval_time: 5m}

  - name: A long, growing queue is reported across a failover, but streams and other queues are not
    interval: 15s
    input_series:
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="a", vhost="/", queue="grows"}'
        values: 20000+100x47 stale
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="b", vhost="/", queue="grows"}'
        values: _x50 25000+100x50
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="a", vhost="/", queue="short"}'
        values: 0+10x100
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="a", vhost="/", queue="steady"}'
        values: 50000x100
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="a", vhost="/", queue="shrinks"}'
        values: 90000-100x100
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="a", vhost="/", queue="stream"}'
        values: 20000+100x100
      - series: 'rabbitmq_detailed_stream_segments{job="warren-queues", instance="a", vhost="/", queue="stream"}'
        values: 1x100
    alert_rule_test:
      - {alertname: WarrenBacklogGrowing, eval_time: 19m}
      - alertname: WarrenBacklogGrowing
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren-queues, vhost: /, queue: grows}
            exp_annotations: {summary: Queue grows in virtual host / has been growing for 15 minutes.}

  - name: A failing link is reported across a failover, and a paused one is not
    interval: 1m
    input_series:
      - {series: 'warren_links{job="warren", instance="a", state="failed"}', values: 1x2 0x9}
      - {series: 'warren_links{job="warren", instance="b", state="starting"}', values: 0x2 1 0x8}
      - {series: 'warren_links{job="warren", instance="b", state="failed"}', values: 0x3 1x3 0x4}
      - {series: 'warren_links{job="warren", instance="b", state="paused"}', values: 1x12}
    alert_rule_test:
      - {alertname: WarrenLinkFailing, eval_time: 4m}
      - alertname: WarrenLinkFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren}
            exp_annotations: {summary: 1 shovels or federation links cannot connect.}
      - {alertname: WarrenLinkFailing, eval_time: 10m}

  - name: A stalled link is reported, but not the first message after an idle hour
    interval: 1m
    input_series:
      - {series: 'warren_link_max_stall_seconds{job="warren", instance="a"}', values: 3600 0x4 60+60x10}
    alert_rule_test:
      - {alertname: WarrenLinkStalled, eval_time: 4m}
      - alertname: WarrenLinkStalled
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren}
            exp_annotations: {summary: A shovel or federation link holds messages that its target does not confirm.}

  - name: A paused queue may grow for an hour
    interval: 15s
    input_series:
      - series: 'rabbitmq_detailed_queue_messages_ready{job="warren-queues", instance="a", vhost="/", queue="q"}'
        values: 20000+100x260
      - {series: 'warren_queue_paused{job="warren-queues", instance="a", vhost="/", queue="q"}', values: 1x260}
    alert_rule_test:
      - {alertname: WarrenBacklogGrowing, eval_time: 30m}
      - {alertname: WarrenPausedBacklog, eval_time: 59m}
      - alertname: WarrenPausedBacklog
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren-queues, vhost: /, queue: q}
            exp_annotations: {summary: Queue q in virtual host / is still paused with a backlog.}

  - name: A group that a parked message holds is reported across a failover
    interval: 15s
    input_series:
      - series: 'warren_queue_groups_parked{job="warren-queues", instance="a", vhost="/", queue="q"}'
        values: 1x10 stale
      - series: 'warren_queue_groups_parked{job="warren-queues", instance="b", vhost="/", queue="q"}'
        values: _x13 1x15 0x20
    alert_rule_test:
      - {alertname: WarrenGroupParked, eval_time: 4m}
      - alertname: WarrenGroupParked
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren-queues, vhost: /, queue: q}
            exp_annotations: {summary: A parked message holds a group of queue q in virtual host /.}
      - {alertname: WarrenGroupParked, eval_time: 10m}

  - name: Parked messages are reported across a failover, until they are gone
    interval: 15s
    input_series:
      - series: 'warren_queue_messages_parked{job="warren-queues", instance="a", vhost="/", queue="q"}'
        values: 3x10 stale
      - series: 'warren_queue_messages_parked{job="warren-queues", instance="b", vhost="/", queue="q"}'
        values: _x13 3x55 stale
    alert_rule_test:
      - {alertname: WarrenMessagesParked, eval_time: 14m}
      - alertname: WarrenMessagesParked
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren-queues, vhost: /, queue: q}
            exp_annotations: {summary: Queue q in virtual host / has parked messages.}
      - {alertname: WarrenMessagesParked, eval_time: 20m}

  - name: Voters in one zone are reported once
    interval: 1m
    input_series:
      - {series: 'warren_metadata_critical_zones{job="warren", instance="a"}', values: 1x17 0}
      - {series: 'warren_metadata_critical_zones{job="warren", instance="b"}', values: 1x17 0}
    alert_rule_test:
      - {alertname: WarrenMetadataNeedsOneZone, eval_time: 14m}
      - alertname: WarrenMetadataNeedsOneZone
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren}
            exp_annotations:
              summary: The loss of one zone would stop the cluster, because at least half of its voters are there.
      - {alertname: WarrenMetadataNeedsOneZone, eval_time: 19m}

  - name: Failed writes are reported for ten minutes
    interval: 1m
    input_series:
      - {series: 'warren_disk_failed_writes_total{job="warren", instance="a"}', values: 0 0 3x20}
    alert_rule_test:
      - alertname: WarrenDiskWritesFail
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren, instance: a}
            exp_annotations: {summary: Writes to the data directory of a have failed; its log says why.}
      - {alertname: WarrenDiskWritesFail, eval_time: 15m}

  - name: Data that was set aside is reported until it is deleted
    interval: 1m
    input_series:
      - {series: 'warren_set_aside_directories{job="warren", instance="a"}', values: 0 1x5 0}
    alert_rule_test:
      - alertname: WarrenDataSetAside
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren, instance: a}
            exp_annotations: {summary: 'a has set data aside, which may hold the only copies of confirmed messages.'}
      - {alertname: WarrenDataSetAside, eval_time: 7m}

  - name: A node that waits for a peer names it
    interval: 1m
    input_series:
      - {series: 'warren_peer_awaited{job="warren", instance="a", peer="b", reason="no_witness"}', values: 1x3 stale}
      - {series: 'warren_peer_awaited{job="warren", instance="a", peer="c"}', values: 0+0x5}
    alert_rule_test:
      - alertname: WarrenNodeAwaitsPeer
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: warren, instance: a, peer: b, reason: no_witness}
            exp_annotations: {summary: a does not vote until b has confirmed its data (no_witness).}
      - {alertname: WarrenNodeAwaitsPeer, eval_time: 5m}

  - name: Queues that need one zone are counted once and named
    interval: 1m
    input_series:
      - {series: 'warren_queues_without_zone_tolerance{job="warren", instance="a"}', values: 2x17 0}
      - {series: 'warren_queues_without_zone_tolerance{job="warren", instance="b"}', values: 2x17 0}
      - {series: 'warren_queue_critical_zones{job="warren", instance="a", vhost="/", queue="p"}', values: 1x17}
      - {series: 'warren_queue_critical_zones{job="warren", instance="b", vhost="/", queue="p"}', values: 1x17}
      - {series: 'warren_queue_critical_zones{job="warren", instance="a", vhost="v", queue="q"}', values: 1x17}
    alert_rule_test:
      - {alertname: WarrenNoZoneTolerance, eval_time: 14m}
      - alertname: WarrenNoZoneTolerance
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren}
            exp_annotations: {summary: 2 queues would not survive the loss of a zone; p in /; q in v.}
      - {alertname: WarrenNoZoneTolerance, eval_time: 19m}

  - name: Dropped messages are reported for five minutes
    interval: 1m
    input_series:
      - {series: 'rabbitmq_channel_messages_unroutable_dropped_total{job="warren", instance="a"}', values: 0 0 0 1x10}
    alert_rule_test:
      - {alertname: WarrenUnroutableMessages, eval_time: 2m}
      - alertname: WarrenUnroutableMessages
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: warren}
            exp_annotations: {summary: Messages have been dropped because no queue was bound for them.}
      - {alertname: WarrenUnroutableMessages, eval_time: 10m}
