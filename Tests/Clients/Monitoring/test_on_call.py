"""What an on-call operator relies on: visible parked messages, a login from the environment, and `warren diagnose`."""
import json
import os
import re
import subprocess

import pytest

from command_line import fine, listed, warren
from local_cluster import NODES, ask, http_port, wait_for
from scraping import scrape_port, total
from single import BINARY, Node, free_port

SECRETS = {"cluster.secret": "hush-0123456789abcdef0123456789", "mqtt.default_pass": "hush-mqtt"}


def command(*arguments, **variables):
    return subprocess.run(
        [BINARY, *map(str, arguments)], env={**os.environ, **variables}, capture_output=True, text=True, timeout=60,
        check=False)


@pytest.fixture(scope="module")
def other_broker(tmp_path_factory):
    """A broker outside the local cluster, and the environment variables that select it."""
    directory = tmp_path_factory.mktemp("other")
    node = Node(
        directory, "cluster_name=other", "heartbeat=47", "mqtt.default_user=ops", *map("=".join, SECRETS.items()))
    try:
        assert node.put("users/ops", {"password": "hush-ops", "tags": "administrator"})[0] == 201
        (directory / "password").write_text("hush-ops\n")
        yield node, {"WARREN_NODE": f"127.0.0.1:{node.http}", "WARREN_USER": "ops",
                     "WARREN_PASSWORD_FILE": str(directory / "password")}
    finally:
        node.stop()


def test_parked_messages_are_reported_until_their_queue_is_deleted(connect, name):
    def parked(node):
        return ask("warren/health", node).get("parked_queues", {}).get("queues", [])

    channel = connect().channel()
    channel.confirm_delivery()
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    for _ in range(6):
        channel.basic_publish("", name, b"x")
    for _ in range(3):
        channel.basic_reject(channel.basic_get(name)[0].delivery_tag, requeue=True)
    entry = {"name": name, "vhost": "/", "messages": 3}
    wait_for(lambda: all(entry in parked(node) for node in NODES), what="the parked messages on every node")

    assert f"3 in '{name}'" in " ".join(fine("status").split())
    status = listed("status", "--page", "1")
    assert entry in status["parked_queues"]["queues"] and "parked" not in status["verdict"]
    assert re.search(rf"^{re.escape(name)} .* running +3$", fine("queue", "list"), re.MULTILINE)
    code, _, note = warren("queue", "why", name)
    assert code == 0 and "warren queue browse" in note
    page = f"metrics/detailed?family=work_queue_metrics&queue={name}"
    wait_for(lambda: sum(total(scrape_port(http_port(n), page)[0], "warren_queue_messages_parked") for n in NODES) == 3)

    assert channel.basic_get(name)[0]
    code, text, note = warren("queue", "delete", name)
    assert (code, text) == (0, "") and note.endswith("with its messages: 2 ready, 1 unacknowledged, 3 parked.\n")
    assert entry not in parked(1)


def test_environment_selects_the_node_and_login_unless_options_override_it(other_broker):
    _, variables = other_broker
    assert command("status", **variables).stdout.startswith("Cluster other,")
    assert "refuses user or password" in command("user", "list", "--password", "guest", **variables).stderr
    assert command("user", "list", "--user", "guest", **variables).returncode == 0


def test_environment_login_is_never_sent_to_another_cluster(other_broker):
    """The local cluster would refuse that login, so a success shows that it was not sent."""
    _, variables = other_broker
    for arguments in (["status", "--node", f"127.0.0.1:{http_port(1)}"], ["local", "status"]):
        assert "as seen by warren-" in command(*arguments, **variables).stdout
    assert "as seen by warren-" in command("local", "status", **{**variables, "WARREN_NODE": ""}).stdout


def test_an_unused_login_is_reported(other_broker):
    _, variables = other_broker
    assert "not among WARREN_NODE" in command("user", "list", "--node", f"127.0.0.1:{http_port(1)}", **variables).stderr
    done = command("user", "list", **{**variables, "WARREN_PASSWORD_FILE": "", "WARREN_PASSWORD": "hush-ops"})
    assert done.returncode == 1 and "WARREN_PASSWORD is not read" in done.stderr


def test_invalid_variable_is_reported_without_its_value(other_broker):
    _, variables = other_broker
    address = variables["WARREN_NODE"]
    for variable, value in [("WARREN_NODE", f"http://ops:hush@{address}"), ("WARREN_NODE", f"{address},{address}"),
                            ("WARREN_PASSWORD_FILE", "hush")]:
        done = command("check", "alive", **{**variables, variable: value})
        assert done.returncode == 64 and variable in done.stderr and "hush" not in done.stderr


def test_server_does_not_treat_client_variables_as_settings(other_broker):
    plain, done = command("config", "check"), command("config", "check", **other_broker[1])
    assert (done.returncode, done.stdout, done.stderr) == (0, plain.stdout, plain.stderr)


def test_diagnosis_file_is_private_and_contains_no_secret(other_broker, tmp_path):
    node, variables = other_broker
    upstream = {"value": {"uri": f"amqp://ops:hush-ops@127.0.0.1:{node.amqp}"}}
    assert node.put("parameters/federation-upstream/%2F/up", upstream)[0] == 201
    file = tmp_path / "diagnosis.json"
    done = command("diagnose", file, **variables)
    assert (done.returncode, done.stderr) == (0, "")
    text = file.read_text()
    assert file.stat().st_mode & 0o777 == 0o600
    assert "hush" not in text and node.get("users/ops")[1]["password_hash"] not in text
    (saved,) = json.loads(text)["nodes"].values()
    settings = {setting["key"]: setting["value"] for setting in saved["configuration"]}
    assert {"heartbeat": "47", **dict.fromkeys(SECRETS)}.items() <= settings.items()
    assert command("diagnose", file, **variables).returncode == 1 and file.read_text() == text


def test_only_administrators_get_the_settings(other_broker):
    node, variables = other_broker
    assert node.put("users/watcher", {"password": "p", "tags": "monitoring"})[0] == 201
    done = command("diagnose", "-", "--user", "watcher", "--password", "p", **variables)
    assert [set(parts) for parts in json.loads(done.stdout)["nodes"].values()] == [{"status", "events"}]


def test_diagnose_collects_all_nodes_from_one_address():
    def parts():
        report = json.loads(command("diagnose", "-", "--node", f"127.0.0.1:{http_port(2)}").stdout)
        return [set(node) for node in report["nodes"].values()]

    wait_for(lambda: parts() == [{"status", "events", "configuration"}] * len(NODES), what="a complete diagnosis")


def test_the_configuration_of_a_stopped_node_is_read_from_its_file(tmp_path):
    (tmp_path / "warren.conf").write_text("heartbeat = 47\ndefault_pass = hush\n")
    done = command("diagnose", "-", "--node", f"127.0.0.1:{free_port()}", "--config", tmp_path / "warren.conf")
    settings = {one["key"]: one["value"] for one in json.loads(done.stdout)["local_configuration"]["settings"]}
    assert (done.returncode, settings["heartbeat"], settings["default_pass"]) == (69, "47", None)
