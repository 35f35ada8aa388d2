"""Runs the container image. Tests/make-base-image builds its base image."""
import contextlib
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import tempfile
import urllib.request

import pika
import pytest
import yaml

import manual
from containers import BASE_IMAGE, FILE_LIMIT, PROCESS_LIMIT, Podman, wait_for
from machine import mounted
from nameserver import private_network
from single import ROOT

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(
        os.geteuid() != 0 or not shutil.which("podman") or not BASE_IMAGE.exists(),
        reason="needs root, Podman and the base image")]

RABBITMQ_COMPOSE = """
services:
  rabbitmq:
    image: warren
    container_name: rabbitmq
    hostname: rabbitmq
    user: rabbitmq
    command: rabbitmq-server
    environment:
      RABBITMQ_DEFAULT_USER: shop
      RABBITMQ_DEFAULT_PASS: secret
      RABBITMQ_ERLANG_COOKIE: cookie
    ports: ["5672:5673"]
    volumes:
      - data:/var/lib/rabbitmq
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./enabled_plugins:/etc/rabbitmq/enabled_plugins:ro
    healthcheck:
      test: rabbitmq-diagnostics -q check_running && rabbitmq-diagnostics -q check_local_alarms
volumes:
  data:
"""


@pytest.fixture(scope="module")
def engine():
    # Podman limits the length of its directory's path, and cannot keep layers on an overlay file system.
    with private_network(), tempfile.TemporaryDirectory(dir="/tmp") as directory:
        with mounted(pathlib.Path(directory), "-t", "tmpfs", "tmpfs", umount="--lazy", check=True):
            podman = Podman(pathlib.Path(directory))
            podman.build_image()
            yield podman


@pytest.fixture
def podman(engine):
    yield engine
    engine.remove_containers()


@contextlib.contextmanager
def orders_channel(address):
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{address}")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True, arguments={"x-queue-type": "quorum"})
        yield channel


def publish(body, address="127.0.0.1"):
    with orders_channel(address) as channel:
        channel.basic_publish("", "orders", body, mandatory=True)


def take_all(address="127.0.0.1"):
    with orders_channel(address) as channel:
        return list(iter(lambda: channel.basic_get("orders", auto_ack=True)[2], None))


def start(podman, *options):
    """Replaces the container `node`, and discards its anonymous volume."""
    podman("rm", "--force", "--volumes", "--ignore", "--time=0", "node")
    podman("run", "--detach", "--name=node", "--publish=5672:5672", *options, "warren")
    podman.await_ready("node")


def test_docker_command_from_the_manual_keeps_messages_in_its_volume(podman):
    script = manual.code_blocks(manual.sections("installation")["Docker"], "sh")[0].replace("\\\n", "")
    line = next(line for line in script.splitlines() if line.startswith("docker run"))
    command = shlex.split(line.replace("65536", f"{FILE_LIMIT} --ulimit nproc={PROCESS_LIMIT}"))[1:]
    podman(*command)
    podman.await_ready("warren")
    podman("healthcheck", "run", "warren")
    publish(b"kept")
    podman("stop", "warren")
    assert podman("wait", "warren").stdout == "0\n"
    podman("rm", "--volumes", "warren")
    podman(*command)
    podman.await_ready("warren")
    assert take_all() == [b"kept"]


@pytest.mark.parametrize("families", ["4", "6", "46"])
def test_clients_connect_over_each_address_family(podman, families):
    subnets = {"4": "10.0.1.0/24", "6": "fd00:1::/64"}
    hosts = {"4": "10.0.1.2", "6": "[fd00:1::2]"}
    # The bridge of an internal network gets an address, from which the test connects, only if a gateway is named.
    gateways = {"4": "10.0.1.1", "6": "fd00:1::1"}
    podman("network", "create", "--internal", "--disable-dns", *(f"--subnet={subnets[each]}" for each in families),
           *(f"--gateway={gateways[each]}" for each in families), "net")
    options = [{"4": "--ip=10.0.1.2", "6": "--ip6=fd00:1::2"}[each] for each in families]
    if families == "4":
        # As on Docker's default network, the interface does not even have a link-local address.
        options.append("--sysctl=net.ipv6.conf.eth0.disable_ipv6=1")
    podman("run", "--detach", "--name=node", "--network=net", *options, "warren")
    podman.await_ready("node")
    podman("healthcheck", "run", "node")
    assert ("eth0" in podman("exec", "node", "cat", "/proc/net/if_inet6").stdout) == ("6" in families)
    assert ("eth0" in podman("exec", "node", "cat", "/proc/net/route").stdout) == ("4" in families)
    for host in map(hosts.get, families):
        # The bridge cannot use a new IPv6 address until it has checked for duplicates.
        wait_for(lambda: not subprocess.check_output(["ip", "-6", "address", "show", "tentative"]))
        publish(b"hello", host)
        assert take_all(host) == [b"hello"]
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{host}:15672/") as console:
            assert b"Warren" in console.read()


def test_the_compose_cluster_survives_the_loss_of_each_container(podman, tmp_path):
    file = tmp_path / "compose.yaml"
    limits = f"{FILE_LIMIT}\n    nproc: {PROCESS_LIMIT}"
    file.write_text((ROOT / "Cluster/monitoring/compose.yaml").read_text().replace("65536", limits))
    podman.compose(file, "up", "--detach", "--no-build", "warren-1", "warren-2", "warren-3")
    nodes = [f"test_warren-{number}_1" for number in (1, 2, 3)]
    for node in nodes:
        podman.await_ready(node)
    publish(b"first")
    for index, node in enumerate(nodes):
        podman("exec", node, "warren", "await-online-quorum-plus-one")
        podman("kill", node)
        publish(node.encode(), f"127.0.0.1:{5672 + (index + 1) % 3}")
        podman("start", node)
        podman.await_ready(node)
    assert take_all() == [b"first", *(node.encode() for node in nodes)]


def test_a_compose_file_for_rabbitmq_works(podman, tmp_path):
    file = tmp_path / "compose.yaml"
    file.write_text(RABBITMQ_COMPOSE)
    (tmp_path / "rabbitmq.conf").write_text("listeners.tcp.default = 5673\nmanagement.tcp.port = 8080\n")
    (tmp_path / "enabled_plugins").write_text("[rabbitmq_management,rabbitmq_stomp].\n")

    def up():
        podman.compose(file, "up", "--detach")
        podman("exec", "rabbitmq", "rabbitmqctl", "await_startup", "--timeout", "60")
        podman("healthcheck", "run", "rabbitmq")

    up()
    publish(b"kept", "shop:secret@127.0.0.1")
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        publish(b"from guest")
    podman("exec", "rabbitmq", "rabbitmq-diagnostics", "check_protocol_listener", "stomp")
    podman("exec", "rabbitmq", "sh", "-c", "rabbitmq-upgrade await_online_quorum_plus_one && rabbitmq-upgrade drain")
    podman.compose(file, "down")
    assert podman("ps", "--all", "--quiet").stdout == ""
    up()
    assert take_all("shop:secret@127.0.0.1") == [b"kept"]


def test_health_check_follows_a_changed_management_port(podman):
    podman("run", "--detach", "--name=node", "--env=WARREN_MANAGEMENT_TCP_PORT=8080", "warren")
    wait_for(lambda: podman("healthcheck", "run", "node", check=False).returncode == 0, seconds=30)


@pytest.mark.parametrize(
    "path", ["/var/lib/rabbitmq", "/var/lib/rabbitmq/mnesia", "/bitnami", "/bitnami/rabbitmq/mnesia"])
def test_messages_persist_in_a_volume_at_a_rabbitmq_data_path(podman, path):
    start(podman, f"--volume=data:{path}")
    publish(b"kept")
    start(podman, f"--volume=data:{path}")
    assert take_all() == [b"kept"]


def test_node_with_existing_data_starts_although_its_seed_node_is_unreachable(podman):
    start(podman, "--volume=data:/bitnami")
    publish(b"kept")
    start(podman, "--volume=data:/bitnami", "--env=RABBITMQ_CLUSTER_NODE_NAME=rabbit@192.0.2.1")
    assert take_all() == [b"kept"]


@pytest.mark.parametrize("users", [["guest"], ["shop", "guest"]])
def test_a_guest_from_definitions_stays_local_if_a_mount_hides_the_defaults(podman, tmp_path, users):
    tmp_path.chmod(0o755)
    (tmp_path / "rabbitmq.conf").write_text("load_definitions = /etc/rabbitmq/shop.json\n")
    (tmp_path / "shop.json").write_text(json.dumps({
        "vhosts": [{"name": "/"}], "users": [{"name": each, "password": each, "tags": ""} for each in users],
        "permissions": [{"user": each, "vhost": "/", "configure": ".", "write": ".", "read": "."} for each in users]}))
    options = [f"--volume={tmp_path}:/etc/rabbitmq", "--volume=data:/var/lib/warren"]
    start(podman, *options)
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        publish(b"from guest")
    start(podman, *options, "--env=RABBITMQ_DEFAULT_USER=guest")
    publish(b"from guest")


def test_messages_persist_under_rabbitmq_mnesia_base(podman, tmp_path):
    os.chown(tmp_path, 999, 999)
    options = [f"--volume={tmp_path}:/data", "--env=RABBITMQ_MNESIA_BASE=/data/mnesia"]
    start(podman, *options)
    publish(b"kept")
    start(podman, *options)
    assert take_all() == [b"kept"]


def test_rabbitmq_mnesia_base_outside_any_volume_is_ignored(podman):
    start(podman, "--env=RABBITMQ_MNESIA_BASE=/var/lib/rabbitmq/mnesia")
    assert podman("exec", "node", "ls", "/var/lib/rabbitmq/mnesia").stdout == ""
    assert podman("exec", "node", "ls", "/var/lib/warren/data").stdout != ""


def test_the_image_runs_under_any_user_and_admits_guest_through_a_published_port(podman):
    start(podman, "--user=1000")
    publish(b"from guest")


def test_mounted_rabbitmq_env_conf_selects_the_data_volume(podman, tmp_path):
    os.chown(tmp_path, 999, 999)
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/rabbitmq-env.conf").write_text("MNESIA_BASE=/data\n")
    start(podman, f"--volume={tmp_path}:/data", f"--volume={tmp_path}/etc:/etc/rabbitmq")
    assert list((tmp_path / "warren").iterdir())
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        publish(b"from guest")
    # A shell history file in the home directory must not be mistaken for node data.
    podman("exec", "node", "touch", "/var/lib/warren/.bash_history")
    podman("restart", "node")
    podman.await_ready("node")


def test_a_configured_data_directory_is_kept(podman, tmp_path):
    (tmp_path / "own.conf").write_text("data_dir = /var/lib/rabbitmq/own\n")
    podman("run", "--detach", "--name=node", "--volume=data:/var/lib/rabbitmq",
           f"--volume={tmp_path}/own.conf:/own.conf", "warren", "warren", "server", "--config=/own.conf")
    podman.await_ready("node")
    assert podman("exec", "node", "ls", "/var/lib/rabbitmq").stdout.split() == ["mnesia", "own"]


def test_warren_volume_takes_precedence_over_a_rabbitmq_volume(podman):
    volume_option, other = "--volume=own:/var/lib/warren", "--volume=other:/var/lib/rabbitmq"
    start(podman, volume_option, other)
    publish(b"kept")
    start(podman, volume_option)
    assert take_all() == [b"kept"]
    start(podman, other)
    done = podman("run", "--timeout=30", volume_option, other, "warren", check=False)
    assert done.returncode == 1 and "both /var/lib/warren and /var/lib/rabbitmq/warren" in done.stderr


def test_volume_with_rabbitmq_data_is_reported_and_left_intact(podman, tmp_path):
    store = tmp_path / "mnesia/rabbit@host/msg_stores"
    store.mkdir(parents=True)
    (store / "0.rdq").write_text("messages")
    volume = f"--volume={tmp_path}:/var/lib/rabbitmq"
    done = podman("run", "--timeout=30", volume, "warren", check=False)
    assert done.returncode == 1 and "chown 999:999" in done.stderr
    start(podman, volume + ":ro")
    os.chown(tmp_path, 999, 999)
    start(podman, volume)
    assert "contains RabbitMQ's data" in podman.log("node")
    assert (store / "0.rdq").read_text() == "messages"


def official_service(host):
    return {
        "hostname": host, "environment": {"RABBITMQ_DEFAULT_VHOST": "${VHOST}"},
        "volumes": [f"{host}:/var/lib/rabbitmq", "./cookie:/var/lib/rabbitmq/.erlang.cookie:ro",
                    "./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro"]}


def bitnami_service(host):
    variables = {"NODE_TYPE": "stats", "NODE_NAME": f"rabbit@{host}", "ERL_COOKIE": "s3cr3tc00ki3"}
    if host != "one":
        variables |= {"NODE_TYPE": "queue-disc", "CLUSTER_NODE_NAME": "rabbit@one"}
    return {"environment": {f"RABBITMQ_{name}": value for name, value in variables.items()},
            "volumes": [f"{host}:/bitnami/rabbitmq/mnesia"]}


@pytest.mark.parametrize("service", [official_service, bitnami_service])
def test_nodes_that_know_only_a_seed_exit_with_instructions_that_form_a_cluster(podman, tmp_path, service):
    key, hosts = "cluster_formation.classic_config.nodes", ["one", "two", "three"]
    (tmp_path / "cookie").write_text("SWQOKODSQALRPCLNMEQG")
    (tmp_path / "rabbitmq.conf").write_text(f"{key}.1 = rabbit@one\nlog.file = rabbit.log\n")
    services = {
        host: service(host) | {"image": "warren", "container_name": host, "ports": [f"{5672 + index}:5672"]}
        for index, host in enumerate(hosts)}
    file = tmp_path / "compose.yaml"

    def up():
        file.write_text(yaml.safe_dump({"services": services, "volumes": dict.fromkeys(hosts)}))
        podman.compose(file, "up", "--detach")

    up()
    podman.await_ready("one")
    publish(b"before")
    assert "0" not in podman("wait", "two", "three").stdout.split()
    lines = [line for line in podman.log("two").splitlines() if line.startswith("    ")]
    podman.compose(file, "down")

    (tmp_path / "cluster.conf").write_text("\n".join([*lines, f"{key}.3 = rabbit@three"]))
    for each in services.values():
        each["volumes"].append("./cluster.conf:/etc/rabbitmq/conf.d/cluster.conf:ro")
    up()
    for host in hosts:
        podman.await_ready(host)
    publish(b"after", "127.0.0.1:5673")
    assert "warren queue rebalance" in lines[-1]
    podman("exec", "one", "warren", "queue", "rebalance")
    wait_for(lambda: [len(queue["online"]) for queue in json.loads(
        podman("exec", "three", "warren", "queue", "list", "--format=json").stdout)] == [3])
    podman("kill", "one")
    assert take_all("127.0.0.1:5674") == [b"before", b"after"]


def test_plugins_are_enabled_in_a_dockerfile_and_in_a_running_container(podman, tmp_path):
    (tmp_path / "Dockerfile").write_text(
        "FROM warren\nRUN rabbitmq-plugins enable --offline rabbitmq_management rabbitmq_mqtt\n")
    podman("build", "--pull-never", "--format=docker", "--tag=derived", tmp_path)
    podman("run", "--detach", "--name=node", "derived")
    wait_for(lambda: "Server startup complete" in podman.log("node"))
    podman("exec", "node", "rabbitmq-diagnostics", "check_protocol_listener", "mqtt")
    podman("exec", "node", "rabbitmq-plugins", "enable", "rabbitmq_stomp")
    podman("exec", "node", "rabbitmq-diagnostics", "check_protocol_listener", "stomp")


TESTCONTAINERS = """
import pika
from testcontainers.rabbitmq import RabbitMqContainer
for options in [{}, {"port": 5673, "username": "shop", "password": "secret", "vhost": "eu"}]:
    with RabbitMqContainer("localhost/warren", **options) as broker:
        print(pika.BlockingConnection(broker.get_connection_params()).channel().queue_declare("orders").method.queue)
"""


def test_testcontainers_rabbitmq_module_starts_the_image(podman):
    path = podman.directory / "api.sock"
    variables = podman.environment | {
        "DOCKER_HOST": f"unix://{path}", "TESTCONTAINERS_RYUK_DISABLED": "true",
        "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1", "TESTCONTAINERS_CONNECTION_MODE": "docker_host"}
    with subprocess.Popen(["podman", "system", "service", "--time=0", f"unix://{path}"], env=variables) as service:
        try:
            wait_for(path.exists)
            output = subprocess.check_output([sys.executable, "-c", TESTCONTAINERS], env=variables, timeout=300)
        finally:
            service.terminate()
    assert output.split() == [b"orders", b"orders"]
