# Alert rules for Warren. The manual's page "Monitoring" says what to do about each alert.
# The Prometheus Operator gives each node the label `pod` besides `instance`.
# After a change, run: promtool test rules alerts-test.yml
groups:
  - name: warren
    rules:
      - alert: WarrenNodeDown
        expr: up{job="warren"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} does not answer."

      # A pod without an address is no target, so its `up` ends instead of becoming 0. Its peers still miss it.
      - alert: WarrenPeerUnreachable
        expr: count without (instance, pod) (warren_peer_connected{job="warren"} == 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes have no connection to {{ $labels.peer }}."

      # The first part finds one cluster among several, and the second lasts for more than an hour.
      - alert: WarrenClusterMissing
        expr: |
          count without (instance, pod) (max_over_time(up{job="warren"}[1h]))
            unless count without (instance, pod) (up{job="warren"})
            or on () absent(up{job="warren"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Prometheus finds no node of a cluster.

      # A node exits when a sync of its log fails, and may be back before the next scrape.
      - alert: WarrenNodeRestarted
        expr: resets(rabbitmq_erlang_uptime_seconds{job="warren"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} has restarted {{ $value }} times in 15 minutes."

      # Each node counts the queues that it leads. The sum keeps the alert pending when leaders move.
      - alert: WarrenNoFaultTolerance
        expr: sum without (instance, pod) (warren_queues_without_fault_tolerance{job="warren"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} queues will lose their majority if one more member fails."

      # Each node counts all queues of the cluster, and names the ten oldest.
      - alert: WarrenNoZoneTolerance
        expr: max without (instance, pod) (warren_queues_without_zone_tolerance{job="warren"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value }} queues would not survive the loss of a zone
            {{- range query "max by (vhost, queue) (warren_queue_critical_zones)" | sortByLabel "queue" -}}
            ; {{ .Labels.queue }} in {{ .Labels.vhost }}{{ end }}.

      - alert: WarrenMetadataNeedsOneZone
        expr: max without (instance, pod) (warren_metadata_critical_zones{job="warren"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The loss of one zone would stop the cluster, because at least half of its voters are there.

      - alert: WarrenDiskWritesFail
        expr: increase(warren_disk_failed_writes_total{job="warren"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Writes to the data directory of {{ $labels.instance }} have failed; its log says why."

      - alert: WarrenDataSetAside
        expr: warren_set_aside_directories{job="warren"} > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has set data aside, which may hold the only copies of confirmed messages."

      - alert: WarrenNodeAwaitsPeer
        expr: warren_peer_awaited{job="warren"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} does not vote until {{ $labels.peer }} has confirmed its data ({{ $labels.reason }}).

      - alert: WarrenQueueWithoutLeader
        expr: warren_queues_without_leader{job="warren"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have no leader."

      # A repair from another replica usually takes seconds.
      - alert: WarrenStreamMessagesMissing
        expr: warren_stream_missing_messages{job="warren"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The stream replicas on {{ $labels.instance }} lack {{ $value }} messages."

      # The alarms switch on and off while a node stays near its limit, so the rules look at the last minute.
      - alert: WarrenMemoryAlarm
        expr: max_over_time(rabbitmq_alarms_memory_used_watermark{job="warren"}[1m]) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} has reached its memory limit, and publishers are blocked."

      - alert: WarrenDiskAlarm
        expr: max_over_time(rabbitmq_alarms_free_disk_space_watermark{job="warren"}[1m]) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} is low on disk space, and publishers are blocked."

      # The sum keeps the alert pending when a link moves to another node and starts again.
      - alert: WarrenLinkFailing
        expr: sum without (instance, pod, state) (warren_links{job="warren", state=~"starting|failed"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} shovels or federation links cannot connect."

      - alert: WarrenLinkStalled
        expr: max without (instance, pod) (warren_link_max_stall_seconds{job="warren"}) > 120
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "A shovel or federation link holds messages that its target does not confirm."

      - alert: WarrenUnroutableMessages
        expr: |
          sum without (instance, pod) (
            increase(rabbitmq_channel_messages_unroutable_dropped_total{job="warren"}[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Messages have been dropped because no queue was bound for them.

      # Only a queue's leader reports its length. max_over_time bridges the scrapes that miss it during a failover.
      # Streams are left out, because reading does not shorten them. Paused queues have the next alert.
      - alert: WarrenBacklogGrowing
        expr: |
          max without (instance, pod) (max_over_time(rabbitmq_detailed_queue_messages_ready{job="warren-queues"}[1m]))
            > 10000
            > max without (instance, pod) (
                max_over_time(rabbitmq_detailed_queue_messages_ready{job="warren-queues"}[1m] offset 5m))
            unless max without (instance, pod) (
              max_over_time(rabbitmq_detailed_stream_segments{job="warren-queues"}[1m]))
            unless max without (instance, pod) (max_over_time(warren_queue_paused{job="warren-queues"}[1m])) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} in virtual host {{ $labels.vhost }} has been growing for 15 minutes."

      - alert: WarrenPausedBacklog
        expr: |
          max without (instance, pod) (max_over_time(rabbitmq_detailed_queue_messages_ready{job="warren-queues"}[1m]))
            > 10000
            and max without (instance, pod) (max_over_time(warren_queue_paused{job="warren-queues"}[1m])) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} in virtual host {{ $labels.vhost }} is still paused with a backlog."

      - alert: WarrenGroupParked
        expr: max without (instance, pod) (max_over_time(warren_queue_groups_parked{job="warren-queues"}[1m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A parked message holds a group of queue {{ $labels.queue }} in virtual host {{ $labels.vhost }}."

      - alert: WarrenMessagesParked
        expr: max without (instance, pod) (max_over_time(warren_queue_messages_parked{job="warren-queues"}[1m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} in virtual host {{ $labels.vhost }} has parked messages."
