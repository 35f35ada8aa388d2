"""Which broker a command without --node addresses, on a machine with a local cluster and an installed broker."""
import contextlib
import json
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from command_line import command_examples
from machine import needs_root
from ordinary_user import OWN_OFFSET, UID, new_user
from waiting import wait_for

pytestmark = needs_root

DEFAULT, LOCAL = "http://127.0.0.1:15672", f"http://127.0.0.1:{15672 + OWN_OFFSET}"
NOTICE = f"warren: using the local cluster at {LOCAL}"
# The namespaces end with this process, and so do its changes to /etc.
HOLDER = """
ip link set lo up
mount -t tmpfs tmpfs "$0"
mkdir "$0/upper" "$0/work"
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/upper,workdir=$0/work" /etc
rm -rf /etc/warren
echo ready
exec cat
"""
# A web server that gives every request the status and the body of its arguments, or no answer at all.
FOREIGN_SERVER = """
import socket, sys
server, kept = socket.create_server(("127.0.0.1", 15672)), []
print("ready", flush=True)
while True:
    kept.append(server.accept()[0])
    print(kept[-1].recv(65536), flush=True)
    if sys.argv[1:]:
        status, body = sys.argv[1:]
        kept[-1].sendall(f"HTTP/1.1 {status} -\\r\\nContent-Length: {len(body)}\\r\\n\\r\\n{body}".encode())
"""
# The examples that address no broker by default, or choose it by rules of their own.
OTHER_COMMANDS = re.compile(
    r"(server|config|is-standalone|store|recover|vouch|demo|local|chaos|bench|failover|measure|compare|storm"
    r"|simulate|--\S+)\b")
READING_COMMANDS = re.compile(
    r"(status|top|check|diagnose|await-online-quorum-plus-one|trace|backup|cluster (status|join)|user test|\S+ export"
    r"|\S+ (list|list-topic|show|status)|connection (channels|consumers|protocols)|queue (why|peek|browse|failovers)"
    r"|stream (read|offsets)|mqtt (clients|sessions|session|retained))( |$)")


class Machine:
    """A private network and /etc, in which an ordinary user runs commands without Warren's environment variables."""

    def __init__(self, user, holder):
        self.user, self.enter = user, [shutil.which("nsenter"), f"--target={holder.pid}", "--net", "--mount"]

    def command(self, *arguments):
        identity = [shutil.which("setpriv"), f"--reuid={UID}", f"--regid={UID}", "--clear-groups"]
        return [*self.enter, f"--wd={self.user.home}", *identity, self.user.executable, *arguments]

    def warren(self, *arguments, **variables):
        return subprocess.run(
            self.command(*arguments), env={"HOME": str(self.user.home), **variables}, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=120)

    def warren_ok(self, *arguments, **variables):
        done = self.warren(*arguments, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def queues(self, node):
        listed = json.loads(self.warren_ok("queue", "list", "--format", "json", "--node", node).stdout)
        return {queue["name"]: queue["messages"] for queue in listed}

    @contextlib.contextmanager
    def running(self, command):
        with subprocess.Popen(command, env={}, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    @contextlib.contextmanager
    def other_warren(self, port=15672):
        settings = [f"data_dir=data-{port}", f"management.tcp.port={port}", "segment_size=4MiB"]
        with self.running(self.command("server", *(f"--set={setting}" for setting in settings))):
            wait_for(lambda: self.warren("check", "ready", "--node", f"127.0.0.1:{port}").returncode == 0, 120)
            yield

    @contextlib.contextmanager
    def installed_configuration(self):
        """Creates /etc/warren as the Debian package does, so that the user cannot read the directory."""
        subprocess.run([*self.enter, "sh", "-ec", "mkdir -m 750 /etc/warren; : >/etc/warren/warren.conf"], check=True)
        try:
            yield
        finally:
            subprocess.run([*self.enter, "rm", "-r", "/etc/warren"], check=True)


@contextlib.contextmanager
def machine_with_cluster(directory, offset):
    with new_user() as user, subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-ec", HOLDER, directory], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, text=True) as holder:
        if holder.stdout.readline() != "ready\n":
            pytest.skip("overlays cannot be mounted here")
        machine = Machine(user, holder)
        try:
            machine.warren_ok("local", "up", "--nodes", "1", WARREN_PORT_OFFSET=str(offset))
            yield machine
        finally:
            machine.warren_ok("local", "down", "--delete")


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    with machine_with_cluster(tmp_path_factory.mktemp("layers"), OWN_OFFSET) as result:
        yield result


def mutating_examples():
    """Yields the arguments of each command that changes the broker."""
    for line in command_examples():
        if not OTHER_COMMANDS.match(line) and not READING_COMMANDS.match(line):
            yield shlex.split(re.sub(r" --(node \S+|dry-run|check)", "", line))
    yield ["trace", "--every", "10"]
    yield ["stream", "offsets", "events", "--consumer", "billing", "--delete"]


def test_a_purge_is_refused_until_an_option_chooses_the_broker(machine):
    with machine.other_warren():
        for node in (DEFAULT, LOCAL):
            machine.warren_ok("queue", "declare", "purged", "--node", node)
            machine.warren_ok("exchange", "publish", "amq.default", "purged", "--payload", "x", "--node", node)
        done = machine.warren("queue", "purge", "purged")
        assert [machine.queues(node)["purged"] for node in (DEFAULT, LOCAL)] == [1, 1]
        assert (done.returncode, done.stdout, done.stderr.count("\n")) == (64, "", 1)
        assert re.findall(r"--node (\S+)", done.stderr) == [DEFAULT, LOCAL]
        machine.warren_ok("queue", "purge", "purged", "--node", DEFAULT)
        assert [machine.queues(node)["purged"] for node in (DEFAULT, LOCAL)] == [0, 1]


def test_every_command_that_changes_something_is_refused(machine):
    examples = list(mutating_examples())
    assert len(examples) > 50
    with machine.other_warren():
        for words in examples:
            done = machine.warren(*words)
            assert done.returncode == 64 and f"--node {LOCAL}" in done.stderr, (words, done.stderr)


def test_cluster_on_the_default_ports_is_detected_without_its_first_node(machine):
    with machine.other_warren(port=15673):
        assert "--node http://127.0.0.1:15673 " in machine.warren("queue", "declare", "refused").stderr


def test_variables_choose_the_broker_and_read_only_commands_use_the_local_cluster(machine):
    choices = {
        "by-offset": ({"WARREN_PORT_OFFSET": str(OWN_OFFSET)}, LOCAL),
        "by-zero": ({"WARREN_PORT_OFFSET": "0"}, DEFAULT),
        "by-directory": ({"WARREN_CLUSTER_DIR": str(machine.user.cluster)}, LOCAL),
        "by-node": ({"WARREN_NODE": DEFAULT}, DEFAULT), "by-login": ({"WARREN_PASSWORD_FILE": "password"}, DEFAULT)}
    (machine.user.home / "password").write_text("guest\n")
    with machine.other_warren():
        for name, (variables, _) in choices.items():
            machine.warren_ok("queue", "declare", name, **variables)
        for node in (DEFAULT, LOCAL):
            expected = {name for name, (_, chosen) in choices.items() if chosen == node}
            assert machine.queues(node).keys() & choices.keys() == expected
        for command in [
                "queue show by-offset", "queue peek by-offset", "queue browse by-offset", "queue export by-offset -",
                "queue remove by-offset --all --dry-run", "user list", "shovel list", "backup local.backup", "status"]:
            assert machine.warren_ok(*command.split()).stderr.startswith(NOTICE), command
        assert "by-offset" in machine.warren_ok("local", "status").stdout
        assert f"amqp://127.0.0.1:{5672 + OWN_OFFSET}" in machine.warren_ok("bench", "--help").stdout


@pytest.mark.parametrize("answer", [["200", "<title>RabbitMQ Management</title>"], ["401", ""], []], ids=str)
def test_another_program_on_the_default_port_is_ignored_and_gets_no_credentials(machine, answer):
    with machine.running([*machine.enter, sys.executable, "-c", FOREIGN_SERVER, *answer]) as server:
        assert server.stdout.readline() == "ready\n"
        assert machine.warren_ok("queue", "declare", "beside-a-stranger").stderr.startswith(NOTICE)
        server.kill()
        assert "authorization" not in server.stdout.read().lower()


def test_a_check_says_that_it_has_checked_the_local_cluster(machine):
    done = machine.warren_ok("check", "ready")
    assert (done.stdout, done.stderr) == ("ok\n", NOTICE + "\n")
    assert machine.warren_ok("check", "ready", "--node", LOCAL).stderr == ""


def test_check_targets_the_installed_broker_even_if_it_is_down(machine):
    with machine.installed_configuration():
        done = machine.warren("check", "ready")
        assert (done.returncode, done.stdout) == (69, "") and DEFAULT in done.stderr
        assert machine.warren_ok("queue", "declare", "during-an-outage").stderr.startswith(NOTICE)
        machine.warren_ok("check", "ready", WARREN_PORT_OFFSET=str(OWN_OFFSET))
        machine.warren_ok("check", "ready", WARREN_CLUSTER_DIR=str(machine.user.cluster))
        with machine.other_warren():
            done = machine.warren_ok("check", "ready")
            assert (done.stdout, done.stderr) == ("ok\n", "")


@pytest.mark.parametrize("offset", [0, 1])
def test_a_local_cluster_on_a_default_port_is_not_a_second_broker(tmp_path, offset):
    with machine_with_cluster(tmp_path, offset) as machine:
        assert machine.warren_ok("queue", "declare", "alone").stderr == ""
