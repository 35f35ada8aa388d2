# The alert rules and the dashboard select the nodes by the job name `warren`.
# The nodes need the setting `prometheus.tcp.port = 15692`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: warren
    static_configs: &nodes
      - targets: ["warren-1:15692", "warren-2:15692", "warren-3:15692"]

  # For the alerts about backlogs and groups, and the panel of the longest queues: six series per plain queue.
  - job_name: warren-queues
    metrics_path: /metrics/detailed
    params:
      family: [queue_coarse_metrics, stream_metrics, work_queue_metrics]
    static_configs: *nodes
