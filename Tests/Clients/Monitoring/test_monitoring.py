"""The Compose file, alert rules and dashboard in Cluster/monitoring. A real Prometheus evaluates the queries."""
import json
import math
import os
import pathlib
import re
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

import pika
import pytest
import yaml
from debian_packages import program
from local_cluster import OFFSET
from single import BINARY, ROOT, free_port

MONITORING_DIRECTORY = ROOT / "Cluster/monitoring"
SERVICES = yaml.safe_load((MONITORING_DIRECTORY / "compose.yaml").read_text())["services"]
NODES = [name for name in SERVICES if name.startswith("warren-")]
CONFIGURATION = (MONITORING_DIRECTORY / "prometheus/prometheus.yml").read_text()
ALERTS = (MONITORING_DIRECTORY / "prometheus/alerts.yml").read_text()
RULES = [rule for group in yaml.safe_load(ALERTS)["groups"] for rule in group["rules"]]
DASHBOARD = json.loads((MONITORING_DIRECTORY / "grafana/dashboards/warren.json").read_text())
# The variables are replaced as Grafana does it when all nodes are selected.
QUERIES = [
    target["expr"].replace("$node", ".+").replace("$__rate_interval", "1m")
    for panel in DASHBOARD["panels"] for target in panel.get("targets", [])]
# The test kills nodes, so it uses its own cluster.
OWN_OFFSET = OFFSET + 60


def run(*command, **variables):
    """Runs a command without the settings of the shared cluster. It must succeed."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")}
    done = subprocess.run(command, capture_output=True, text=True, env=clean | variables, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def wait_until_none(missing, what):
    """Polls until the function returns an empty collection."""
    deadline = time.monotonic() + 30
    while remaining := missing():
        assert time.monotonic() < deadline, f"{what}: {remaining}"
        time.sleep(0.2)


class Prometheus:
    def __init__(self, port):
        self.address = f"http://127.0.0.1:{port}"

    def is_ready(self):
        try:
            urllib.request.urlopen(f"{self.address}/-/ready", timeout=10).close()
        except OSError:
            return False
        return True

    def get(self, path, **parameters):
        url = f"{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            pytest.fail(f"{parameters}: {error.read().decode()}")

    def values(self, query):
        """The query's current values. The quantile of an empty histogram is NaN, which is not data."""
        values = (float(series["value"][1]) for series in self.get("query", query=query)["result"])
        return [value for value in values if math.isfinite(value)]

    def alerts(self):
        """The names of the alerts that are pending or firing."""
        return {alert["labels"]["alertname"] for alert in self.get("alerts")["alerts"]}


@pytest.fixture(scope="module")
def executable(tmp_path_factory):
    return pathlib.Path(program("prometheus", "prometheus", tmp_path_factory))


@pytest.fixture
def kill_node(tmp_path):
    """Starts three nodes, and returns a function that kills one."""
    cluster_env = {
        "WARREN_BINARY": BINARY, "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "WARREN_PORT_OFFSET": str(OWN_OFFSET)}
    try:
        run(ROOT / "Cluster/up", **cluster_env)
        yield lambda node: run(ROOT / "Cluster/node", str(node), "kill", **cluster_env)
    finally:
        for node in "123":
            subprocess.run(
                [ROOT / "Cluster/node", node, "kill"], env=os.environ | cluster_env, capture_output=True, check=False)


@pytest.fixture
def prometheus(executable, kill_node, tmp_path):
    """Runs with the configuration of the Compose file, except for the addresses, a login and the intervals."""
    text = re.sub(r"warren-(\d):15692", lambda found: f"127.0.0.1:{15671 + int(found[1]) + OWN_OFFSET}", CONFIGURATION)
    text += "    basic_auth: {username: guest, password: guest}\n"
    (tmp_path / "prometheus.yml").write_text(text.replace("_interval: 15s", "_interval: 1s"))
    (tmp_path / "alerts.yml").write_text(ALERTS)
    port = free_port()
    process = subprocess.Popen([
        executable, f"--config.file={tmp_path}/prometheus.yml", f"--storage.tsdb.path={tmp_path}/series",
        f"--web.listen-address=127.0.0.1:{port}", "--log.level=warn"])
    try:
        server = Prometheus(port)
        wait_until_none(lambda: not server.is_ready(), "Prometheus is not ready")
        yield server
    finally:
        process.kill()
        process.wait()


def test_promtool_accepts_the_rules_and_their_unit_tests_pass(executable):
    promtool, directory = executable.with_name("promtool"), MONITORING_DIRECTORY / "prometheus"
    run(promtool, "check", "config", directory / "prometheus.yml")
    run(promtool, "check", "rules", directory / "alerts.yml")
    run(promtool, "test", "rules", directory / "alerts-test.yml")
    cases = yaml.safe_load((directory / "alerts-test.yml").read_text())["tests"]
    tested_alerts = {check["alertname"] for case in cases for check in case["alert_rule_test"] if "exp_alerts" in check}
    assert tested_alerts == {rule["alert"] for rule in RULES}


def test_the_rules_give_the_same_alerts_with_the_labels_of_the_prometheus_operator(executable, tmp_path):
    common = {"namespace": "shop", "service": "warren-nodes", "container": "warren", "endpoint": "prometheus"}
    shared_labels = "".join(f', {name}="{value}"' for name, value in common.items())
    tests = yaml.safe_load((MONITORING_DIRECTORY / "prometheus/alerts-test.yml").read_text())
    for case in tests["tests"]:
        for series in case["input_series"]:
            series["series"] = re.sub(r'instance=("\w+")', rf"instance=\1, pod=\1{shared_labels}", series["series"])
        for check in case["alert_rule_test"]:
            for labels in (alert["exp_labels"] for alert in check.get("exp_alerts", [])):
                # After an hour without any target, no labels are left.
                labels |= {} if check["eval_time"] == "2h" else common
                labels |= {"pod": labels["instance"]} if "instance" in labels else {}
    (tmp_path / "alerts.yml").write_text(ALERTS)
    (tmp_path / "tests.yml").write_text(yaml.safe_dump(tests))
    run(executable.with_name("promtool"), "test", "rules", tmp_path / "tests.yml")


@pytest.mark.parametrize("name", NODES)
def test_compose_node_settings_pass_config_check(name):
    # Compose replaces ${NAME:-default}.
    variables = {
        key: re.sub(r"\$\{\w+:-(.*)\}", r"\1", value) for key, value in SERVICES[name]["environment"].items()}
    done = run(BINARY, "config", "check", "--config", ROOT / "Cluster/packaging/container.conf", **variables)
    assert done.stderr == ""
    settings = dict(line.split("  # ")[0].split(" = ") for line in done.stdout.splitlines())
    # A misspelt variable would be ignored.
    assert set(variables) <= {"WARREN_" + key.upper().replace(".", "_") for key in settings}
    assert settings["node.name"] == SERVICES[name]["hostname"] == name
    assert [value for key, value in settings.items() if ".nodes." in key] == [f"{node}@{node}" for node in NODES]


def test_compose_services_are_consistent_with_each_other():
    ports = [port.split(":") for service in SERVICES.values() for port in service["ports"]]
    assert {port[0] for port in ports} == {"127.0.0.1"}
    assert len({port[1] for port in ports}) == len(ports)
    for job in yaml.safe_load(CONFIGURATION)["scrape_configs"]:
        assert job["static_configs"] == [{"targets": [f"{node}:15692" for node in NODES]}]
    assert {SERVICES[node]["environment"]["WARREN_PROMETHEUS_TCP_PORT"] for node in NODES} == {"15692"}
    mounts = dict(volume.split(":")[:2] for service in SERVICES.values() for volume in service["volumes"])
    assert all((MONITORING_DIRECTORY / source).is_dir() for source in mounts if source.startswith("."))
    build = SERVICES["warren-1"]["build"]
    assert (MONITORING_DIRECTORY / build["context"] / build["dockerfile"]).is_file()
    provisioning = MONITORING_DIRECTORY / "grafana/provisioning"
    provider, = yaml.safe_load((provisioning / "dashboards/warren.yaml").read_text())["providers"]
    assert provider["options"]["path"] == mounts["./grafana/dashboards"]
    source, = yaml.safe_load((provisioning / "datasources/prometheus.yaml").read_text())["datasources"]
    assert source["url"] == "http://prometheus:9090"
    assert source["jsonData"]["timeInterval"] == yaml.safe_load(CONFIGURATION)["global"]["scrape_interval"]


def test_the_dashboard_has_data_and_alerts_follow_failures(prometheus, kill_node):
    # A rate needs a sample from before the load.
    wait_until_none(lambda: prometheus.values("sum(up)") != [2 * len(NODES)], "not all targets are scraped")

    def connect(node):
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", 5671 + node + OWN_OFFSET))

    # Each node leads the queue that is declared through it, so killing any node causes a failover.
    for node in [1, 2, 3]:
        with connect(node) as connection:
            channel, queue = connection.channel(), f"orders-{node}"
            channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})
            channel.confirm_delivery()
            for _ in range(50):
                channel.basic_publish("", queue, b"order")
            for _ in range(20):
                channel.basic_ack(channel.basic_get(queue)[0].delivery_tag)
    # The alerts also select series that only streams and grouped queues have.
    with connect(1) as connection:
        connection.channel().queue_declare("events", durable=True, arguments={"x-queue-type": "stream"})
        connection.channel().queue_declare("jobs", durable=True, arguments={"x-group-by": "routing-key"})
    wait_until_none(lambda: prometheus.values("sum(rabbitmq_queue_messages)") != [90], "the load is not visible")
    wait_until_none(prometheus.alerts, "a healthy cluster has alerts")

    kill_node(3)
    wait_until_none(
        lambda: prometheus.alerts() ^ {"WarrenNodeDown", "WarrenPeerUnreachable", "WarrenNoFaultTolerance"},
        "wrong alerts with one node down")
    wait_until_none(lambda: [query for query in QUERIES if not prometheus.values(query)], "queries without data")
    # An alert on a misspelt metric would evaluate without an error and never fire.
    for rule in RULES:
        prometheus.values(rule["expr"])
        selectors = re.findall(r"\w+\{.*?\}", rule["expr"])
        assert selectors and all(map(prometheus.values, selectors)), rule["alert"]

    kill_node(2)
    wait_until_none(
        lambda: {"WarrenNodeDown", "WarrenQueueWithoutLeader"} - prometheus.alerts(), "missing without a majority")
    health = {rule["name"]: rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]}
    assert health == {rule["alert"]: "ok" for rule in RULES}
