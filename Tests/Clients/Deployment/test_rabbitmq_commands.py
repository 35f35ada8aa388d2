"""The RabbitMQ commands that the container image offers for health checks, start scripts and stop hooks."""
import json
import re
import subprocess

import pytest

from authority import Authority
from containers import CLEAN_ENVIRONMENT
from single import BINARY, ROOT, free_port

LIVENESS = [
    "rabbitmq-diagnostics -q ping", "rabbitmq-diagnostics check_running --quiet --timeout 30", "rabbitmqctl -q status",
    "rabbitmq-diagnostics -n rabbit@localhost -s is_running", "rabbitmq-diagnostics -q check_virtual_hosts",
    "rabbitmqctl -q wait --pid 1 -t 2", "rabbitmqctl -q wait /var/lib/rabbitmq/pid -t 2"]
ALARMS = ["rabbitmq-diagnostics -q check_local_alarms", "rabbitmq-diagnostics -q check_alarms"]
READINESS = [
    "rabbitmq-diagnostics -q check_port_connectivity", "rabbitmq-diagnostics -q check_protocol_listener amqp",
    "rabbitmq-diagnostics -q check_port_listener $WARREN_LISTENERS_TCP_DEFAULT", "rabbitmqctl -q node_health_check"]
STOP_HOOK = (
    "rabbitmq-upgrade await_online_quorum_plus_one -t 604800 && "
    "rabbitmq-upgrade await_online_synchronized_mirror -t 604800 && rabbitmq-upgrade drain -t 604800")


class Container:
    """A node and a shell that share their environment, with the image's symbolic links to the executable."""

    def __init__(self, directory):
        for tool in re.search(r"for tool in (.*?);", (ROOT / "Cluster/packaging/Dockerfile").read_text())[1].split():
            (directory / f"rabbitmq{tool}").symlink_to(BINARY)
        self.node = None
        self.variables = CLEAN_ENVIRONMENT | {
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(directory / "enabled_plugins"),
            "PATH": str(directory), "WARREN_DATA_DIR": str(directory / "data"),
            "RABBITMQ_DEFAULT_USER": "shop", "RABBITMQ_DEFAULT_PASS": "-secret",
            "WARREN_LISTENERS_TCP_DEFAULT": str(free_port()), "WARREN_MANAGEMENT_TCP_PORT": str(free_port()),
            "WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_1": f"warren@127.0.0.1:{free_port()}"}

    def start(self, **variables):
        self.variables |= variables
        self.node = subprocess.Popen([BINARY, "server"], env=self.variables)
        self.expect(0, "rabbitmqctl await_startup --timeout 60")

    def expect(self, status, *lines):
        """Runs each line, checks its exit status, and returns the output."""
        output = ""
        for line in lines:
            done = subprocess.run(
                ["/bin/sh", "-c", line], env=self.variables, capture_output=True, text=True, timeout=90, check=False)
            assert done.returncode == status, f"{line}: {done.stderr}"
            output += done.stdout + done.stderr
        return output


@pytest.fixture
def container(tmp_path):
    container = Container(tmp_path)
    yield container
    if container.node:
        container.node.kill()
        container.node.wait()


def test_probes_follow_the_state_of_the_node(container):
    container.expect(69, *LIVENESS, *ALARMS, *READINESS, "rabbitmqctl cluster_status")
    container.start()
    assert container.expect(0, *LIVENESS, *ALARMS, *READINESS) == ""
    assert "warren" in container.expect(0, "rabbitmqctl cluster_status")
    assert "mqtt" in container.expect(69, "rabbitmq-diagnostics check_protocol_listener mqtt")
    container.expect(0, "rabbitmq-queues check_if_node_is_quorum_critical", STOP_HOOK, *LIVENESS)
    container.expect(69, *READINESS)
    container.expect(0, "rabbitmq-upgrade revive", "rabbitmqctl await_startup", *READINESS)
    # Probes keep working after the password has been changed.
    container.variables["RABBITMQ_DEFAULT_PASS"] = "outdated"
    container.expect(0, *LIVENESS, *ALARMS, *READINESS, "rabbitmqctl cluster_status")
    container.expect(1, "rabbitmq-upgrade drain")


def test_the_hooks_of_charts_and_of_the_operator_succeed(container):
    synchronized = "rabbitmq-diagnostics check_if_new_quorum_queue_replicas_have_finished_initial_sync"
    container.expect(0, "rabbitmqctl force_boot")
    container.expect(69, synchronized)
    container.start()
    container.expect(
        0, "rabbitmqadmin declare queue name=q durable=true", synchronized, 'rabbitmq-queues rebalance "all"',
        "rabbitmq-queues rebalance all -p /", "rabbitmq-upgrade post_upgrade", "rabbitmqctl enable_feature_flag all",
        "rabbitmq-diagnostics -q check_if_node_is_mirror_sync_critical", "rabbitmq-queues quorum_status q",
        "rabbitmq-queues grow warren@127.0.0.1 all --queue-pattern q",
        "rabbitmq-upgrade has_reached_target_cluster_size")
    assert container.expect(0, "rabbitmqctl eval 'rabbit_nodes:reached_target_cluster_size().'") == "true\n"
    container.expect(0, "rabbitmqctl stop_app")
    container.expect(69, *READINESS)
    container.expect(0, "rabbitmqctl start_app", "rabbitmqctl await_startup", *READINESS)


def test_a_command_for_another_node_of_this_machine_is_refused(container):
    container.variables |= {
        "WARREN_NODE_NAME": "warren", "WARREN_CLUSTER_SECRET": "a",
        "WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_2": f"other@127.0.0.1:{free_port()}"}
    assert "other is another node" in container.expect(64, "rabbitmqctl -n other stop_app")


def test_probes_report_the_faults_of_a_node_that_has_only_https(container, tmp_path):
    certificate, key = Authority(tmp_path).sign("node", "/CN=localhost")
    container.start(
        WARREN_MANAGEMENT_SSL_PORT=container.variables.pop("WARREN_MANAGEMENT_TCP_PORT"),
        WARREN_MANAGEMENT_SSL_CERTFILE=str(certificate), WARREN_MANAGEMENT_SSL_KEYFILE=str(key),
        WARREN_DISK_FREE_LIMIT_ABSOLUTE="1000000GB", WARREN_MQTT_LISTENERS_TCP_1=str(free_port()),
        WARREN_MQTT_ALLOW_ANONYMOUS="perhaps")
    container.expect(69, "rabbitmq-diagnostics check_port_connectivity")
    assert container.expect(69, *ALARMS).count("alarms in effect") == 2


def test_plugins_are_enabled_before_the_start(container, tmp_path):
    container.expect(69, *(f"rabbitmq-plugins is_enabled rabbitmq_{name}" for name in ("mqtt", "event_exchange")))
    container.expect(
        0, "rabbitmq-plugins enable --offline rabbitmq_management",
        "rabbitmq-plugins enable rabbitmq_mqtt rabbitmq_shovel", "rabbitmq-plugins --offline enable rabbitmq_stomp",
        "rabbitmq-plugins disable rabbitmq_stomp")
    assert (tmp_path / "enabled_plugins").read_text() == "[rabbitmq_management,rabbitmq_mqtt,rabbitmq_shovel].\n"
    assert "rabbitmq_mqtt is enabled" in container.expect(0, "rabbitmq-plugins is_enabled rabbitmq_mqtt")


def test_rabbitmqadmin_runs_the_declarations_of_testcontainers(container):
    container.start()
    container.expect(0, *(f"rabbitmqadmin {line}" for line in [
        "declare vhost name=eu tracing=false", "declare vhost_limit vhost=eu name=max-queues value=5",
        "declare user name=ann password=1234 tags=",
        "declare permission vhost=eu user=ann configure='.*' write= read=x",
        "--vhost=eu declare exchange name=in type=topic auto_delete=false internal=false durable=true arguments={}",
        """--vhost=eu declare queue name=7 auto_delete=false durable=true 'arguments={"x-message-ttl":900}'""",
        "--vhost=eu declare binding source=in destination=7 routing_key=a.b destination_type=queue arguments={}",
        """declare policy --vhost=eu name=p pattern=7 priority=1 apply-to=queues 'definition={"max-length":3}'""",
        """declare operator_policy name=o pattern=x 'definition={"max-length":4}'"""]))
    node = "--node=http://127.0.0.1:$WARREN_MANAGEMENT_TCP_PORT --user=shop --password=-secret"
    found = json.loads(container.expect(0, f"{BINARY} definitions export {node}"))
    assert [(each["vhost"], each["name"], each["arguments"]["x-message-ttl"]) for each in found["queues"]] == [
        ("eu", "7", 900)]
    assert [each["routing_key"] for each in found["bindings"]] == ["a.b"]
    assert [each["definition"] for each in found["policies"]] == [{"max-length": 3}]
    container.expect(1, "rabbitmqadmin declare binding source=missing destination=7")

    # The node is not restarted for a plugin, because a restart would lose the transient queue.
    container.expect(0, "rabbitmqadmin declare queue name=passing auto_delete=true")
    assert "when you restart" in container.expect(75, "rabbitmq-plugins enable rabbitmq_stomp")


@pytest.fixture
def script(container, tmp_path):
    """Runs a start script under `bash -e`, with the image's `rabbitmq-server`."""
    (tmp_path / "warren").symlink_to(BINARY)
    (tmp_path / "warren.conf").touch()
    for name in ("rabbitmq-server", "docker-entrypoint.sh"):
        text = (ROOT / "Cluster/packaging" / name).read_text()
        (tmp_path / name).write_text(text.replace("/etc/warren/warren.conf", str(tmp_path / "warren.conf")))
        (tmp_path / name).chmod(0o755)
    container.variables |= {
        "PATH": f"{tmp_path}:/usr/bin:/bin", "RABBITMQCTL_TOKEN_DIR": str(tmp_path), "RABBITMQ_DEFAULT_USER": "guest",
        "RABBITMQ_DEFAULT_PASS": "guest", "RABBITMQ_CONFIG_FILE": str(tmp_path / "rabbitmq.conf")}
    (tmp_path / "rabbitmq.conf").write_text(f"mqtt.listeners.tcp.default = {free_port()}\n")

    def run(status, text):
        (tmp_path / "script").write_text(text)
        # A detached node keeps the script's output open.
        container.expect(status, f"cd {tmp_path} && bash -e script >output 2>&1")
        return (tmp_path / "output").read_text()

    yield run
    subprocess.run([tmp_path / "rabbitmqctl", "stop"], env=container.variables, capture_output=True, check=False)


def test_start_script_can_replace_guest_and_continue_with_other_commands(container, script, tmp_path):
    script(0, """
        rabbitmq-server -detached
        if rabbitmqctl list_users | grep -q guest; then
            rabbitmqctl delete_user guest
            rabbitmqctl add_user -- admin -first
            echo sesame | rabbitmqctl change_password admin
            rabbitmqctl set_user_tags admin administrator monitoring
        fi
        rabbitmq-plugins enable rabbitmq_mqtt
        rabbitmqctl add_vhost eu
        rabbitmqctl add_vhost eu
        rabbitmqctl set_permissions -p eu admin '.*' '.*' '^a'
        rabbitmqctl set_policy -p eu --apply-to queues --priority=2 short '^a' '{"max-length": 3}'
        rabbitmqctl set_vhost_limits -p eu '{"max-queues": 5}'
        rabbitmqadmin -u admin -p sesame -V eu declare queue name=a
        rabbitmqctl set_parameter shovel copy '{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://",
            "dest-queue": "out"}'
        rabbitmqctl stop
        rabbitmq-server -detached
        rabbitmqctl await_startup""")
    assert container.expect(0, "rabbitmqctl list_users") == (
        "Listing users ...\nuser\ttags\nadmin\t[administrator, monitoring]\n")
    assert container.expect(0, "rabbitmqctl -s list_permissions -p eu") == "admin\t.*\t.*\t^a\n"
    assert container.expect(0, "rabbitmqctl -q list_queues -p eu name policy") == "name\tpolicy\na\tshort\n"
    hosts = json.loads(container.expect(0, "rabbitmqctl list_vhosts --formatter json"))
    assert hosts == [{"name": "/"}, {"name": "eu"}]
    assert "exists" in container.expect(69, "rabbitmqctl add_user admin other")
    container.expect(69, "rabbitmqctl set_user_tags nobody management", "rabbitmqctl set_permissions nobody a b c")

    [token] = tmp_path.glob(".rabbitmqctl-*")
    assert token.stat().st_mode & 0o777 == 0o600
    admin = "rabbitmqadmin --host 127.0.0.1 --port $WARREN_MANAGEMENT_TCP_PORT"
    container.expect(1, f"{admin} list users", f"{admin} -u rabbitmqctl -p '' list users",
                     f"{admin} -u rabbitmqctl -p {token.read_text().split()[1][:-1]} list users")
    admin += " --username admin --password sesame"
    container.expect(0, f"{admin} export {tmp_path}/saved", f"{admin} -V eu delete queue name=a")
    assert container.expect(0, f"{admin} -V eu list queues") == "No items\n"
    container.expect(0, f"{admin} import {tmp_path}/saved")
    assert container.expect(0, f"{admin} -V eu -f tsv list queues vhost name") == "vhost\tname\neu\ta\n"


@pytest.mark.parametrize("status, line, cause", [
    (64, "rabbitmq-server -detachd", "no option -detachd"), (69, "rabbitmqctl add_user ann secret", "no node answers"),
    (69, "rabbitmqctl stop", "no node answers"),
    (1, "WARREN_HEARTBEAT=often rabbitmq-server -detached", "often")])
def test_a_start_script_does_not_succeed_without_a_broker(script, status, line, cause):
    assert cause in script(status, line)


def test_definitions_can_be_switched_off_as_in_rabbitmq(script, tmp_path):
    (tmp_path / "rabbitmq").mkdir()
    for application in ("rabbit", "rabbitmq_management"):
        (tmp_path / "rabbitmq/advanced.config").write_text(f"[{{{application}, [{{load_definitions, none}}]}}].")
        assert "load_definitions" not in script(0, "WARREN_RABBITMQ_DIR=$PWD/rabbitmq warren config check")


@pytest.mark.parametrize("line, advice", [
    ("rabbitmqctl add_user alice sesame --pre-hashed-password", "'warren user add'"),
    ("rabbitmqctl -p shop list_consumers", "'warren connection consumers'"),
    ("""rabbitmqctl set_policy ha . '{"ha-mode":"all"}' """, "is replicated"),
    ("rabbitmqctl reset", "classic_config.nodes"),
    ("rabbitmqctl join_cluster rabbit@seed", "classic_config.nodes"),
    ("rabbitmqctl status --formatter json", "'warren status'"),
    ("rabbitmq-queues rebalance all --queue-pattern a", "'warren queue rebalance'"),
    ("rabbitmq-plugins directories", "enable, disable"),
    ("rabbitmq-plugins enable --offline rabbitmq_sharding", "rabbitmq_sharding"),
    ("rabbitmqadmin get queue=jobs", "Only import"),
    ("rabbitmqadmin declare user password=sesame", "name= is missing"),
    ("rabbitmqctl eval ok.", "no direct equivalent"),
    ("rabbitmqctl", "Missing subcommand"),
    ("rabbitmqctl ping -t soon", "--timeout"),
    ("rabbitmq-upgrade -n rabbit@192.0.2.1 drain", "another machine")])
def test_unsupported_commands_fail_with_advice(container, line, advice):
    output = container.expect(64, line)
    assert advice in output and "sesame" not in output


@pytest.mark.long
def test_every_recommended_command_exists():
    table = (ROOT / "Sources/Programs/warren/Deployment/RabbitMQEquivalents.swift").read_text()
    commands = set(re.findall(r'^ +"\w+": "(\w[\w-]*(?: \w[\w-]*)?)', table, re.MULTILINE))
    assert len(commands) > 30
    for command in commands:
        usage = subprocess.check_output([BINARY, *command.split(), "--help"], text=True)
        assert f"USAGE: warren {'check' if command.startswith('check') else command} " in usage
