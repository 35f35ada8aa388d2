# Three Warren nodes with Prometheus and Grafana on one machine, for evaluation and development:
#   docker compose -f Cluster/monitoring/compose.yaml up -d
# The dashboard is at http://127.0.0.1:3000, and the alerts are at http://127.0.0.1:9090/alerts.
# All ports are published on 127.0.0.1 only, because the default password and the default cluster secret are public.
name: warren

x-settings: &settings
  # WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_N names member N, as NAME@HOST.
  WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_1: warren-1@warren-1
  WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_2: warren-2@warren-2
  WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_3: warren-3@warren-3
  WARREN_CLUSTER_SECRET: ${WARREN_CLUSTER_SECRET:-public-secret-for-local-use-only}
  WARREN_PROMETHEUS_TCP_PORT: "15692"
  WARREN_DEFAULT_USER: ${WARREN_DEFAULT_USER:-guest}
  WARREN_DEFAULT_PASS: ${WARREN_DEFAULT_PASS:-guest}
  WARREN_STREAM_LISTENERS_TCP_1: "5552"
  WARREN_STREAM_ADVERTISED_HOST: 127.0.0.1
  WARREN_MQTT_LISTENERS_TCP_1: "1883"
  WARREN_WEB_MQTT_TCP_PORT: "15675"
  WARREN_STOMP_LISTENERS_TCP_1: "61613"
  WARREN_WEB_STOMP_TCP_PORT: "15674"
  WARREN_WEB_AMQP_TCP_PORT: "15678"

x-node: &node
  # The service warren-1 builds this image. It must not be taken from a registry.
  image: warren:latest
  pull_policy: never
  # A node hands over its leaderships before it stops.
  stop_grace_period: 2m
  # The memory alarm is relative to this limit.
  mem_limit: 1g
  ulimits:
    nofile: 65536

services:
  warren-1:
    <<: *node
    build:
      context: ../..
      dockerfile: Cluster/packaging/Dockerfile
    hostname: warren-1
    environment:
      <<: *settings
      WARREN_NODE_NAME: warren-1
      WARREN_STREAM_ADVERTISED_PORT: "5552"
    ports:
      - "127.0.0.1:5672:5672"
      - "127.0.0.1:15672:15672"
      - "127.0.0.1:5552:5552"
      - "127.0.0.1:1883:1883"
      - "127.0.0.1:15701:15675"
      - "127.0.0.1:61613:61613"
      - "127.0.0.1:15711:15674"
      - "127.0.0.1:15721:15678"
    volumes: ["warren-1:/var/lib/warren"]

  warren-2:
    <<: *node
    hostname: warren-2
    environment:
      <<: *settings
      WARREN_NODE_NAME: warren-2
      WARREN_STREAM_ADVERTISED_PORT: "5553"
    ports:
      - "127.0.0.1:5673:5672"
      - "127.0.0.1:15673:15672"
      - "127.0.0.1:5553:5552"
      - "127.0.0.1:1884:1883"
      - "127.0.0.1:15702:15675"
      - "127.0.0.1:61614:61613"
      - "127.0.0.1:15712:15674"
      - "127.0.0.1:15722:15678"
    volumes: ["warren-2:/var/lib/warren"]

  warren-3:
    <<: *node
    hostname: warren-3
    environment:
      <<: *settings
      WARREN_NODE_NAME: warren-3
      WARREN_STREAM_ADVERTISED_PORT: "5554"
    ports:
      - "127.0.0.1:5674:5672"
      - "127.0.0.1:15674:15672"
      - "127.0.0.1:5554:5552"
      - "127.0.0.1:1885:1883"
      - "127.0.0.1:15703:15675"
      - "127.0.0.1:61615:61613"
      - "127.0.0.1:15713:15674"
      - "127.0.0.1:15723:15678"
    volumes: ["warren-3:/var/lib/warren"]

  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      # Visitors can view the dashboard without a login. There is no administrator with a default password.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/warren.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/provisioning/datasources:/etc/grafana/provisioning/datasources:ro
      - ./grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./grafana/dashboards:/etc/grafana/dashboards:ro

volumes:
  warren-1:
  warren-2:
  warren-3:
  prometheus:
