"""
Applications against a cluster whose nodes are killed meanwhile.

usage: pytest Tests/Applications [--tasks N]
       pytest Tests/Applications --amqp HOST:PORT,... --amqps HOST:PORT --certificate FILE --http HOST:PORT
                                 --kill COMMAND --start COMMAND
The second form takes another broker; the commands act on one of its nodes: `{}` in them is the node's number.
"""
import os
import pathlib
import shlex
import subprocess
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from broker import Management, path
from local_cluster import CLUSTER, OFFSET
from single import ROOT

PROGRAMS = pathlib.Path(__file__).parent / "programs"
BUILT = ROOT / ".build/applications"
JARS = ":".join(f"/usr/share/java/{name}.jar" for name in ("amqp-client", "slf4j-api", "slf4j-nop"))


def pytest_addoption(parser):
    group = parser.getgroup("applications")
    group.addoption("--amqp", default=",".join(f"127.0.0.1:{5671 + node + OFFSET}" for node in (1, 2, 3)),
                    help="where the broker's nodes take AMQP connections")
    group.addoption("--amqps", default=f"localhost:{5661 + OFFSET}", help="where its first node takes AMQPS connections")
    group.addoption("--certificate", default=str(CLUSTER / "tls/cluster.pem"), help="whom to trust there")
    group.addoption("--http", default=f"127.0.0.1:{15672 + OFFSET}", help="its management API")
    group.addoption("--kill", default=f"{ROOT}/Cluster/node" " {} kill", help="kills a node")
    group.addoption("--start", default=f"{ROOT}/Cluster/node" " {} start", help="starts a node, and waits until it serves")
    group.addoption("--tasks", type=int, default=1000, help="how many tasks Celery gets")
    group.addoption("--kills", type=int, default=1, help="how often each node is killed under Celery's workers")


class Cluster:
    """The broker's nodes, numbered from 1."""

    def __init__(self, options):
        self.options = options
        self.addresses = options.amqp.split(",")
        self.nodes = range(1, len(self.addresses) + 1)

    @property
    def urls(self):
        return [f"amqp://guest:guest@{address}" for address in self.addresses]

    def secure_url(self, vhost, user, password):
        """Makes a virtual host and a user for it, and returns where both are served by TLS."""
        http = Management(self.options.http)
        http.put(path("vhosts", vhost))
        http.put(path("users", user), {"password": password, "tags": ""})
        http.put(path("permissions", vhost, user), {"configure": ".*", "write": ".*", "read": ".*"})
        return f"amqps://{user}:{password}@{self.options.amqps}/{vhost}"

    def consumers(self, queue):
        """The number of consumers; 0 until the queue has been declared."""
        status, body = Management(self.options.http).request("GET", path("queues", "/", queue))
        assert status in (200, 404), body
        return body.get("consumers", 0)

    def kill(self, node):
        self._run(self.options.kill, node)

    def start(self, node):
        self._run(self.options.start, node)

    def restart(self):
        """Kills all nodes and starts them again."""
        with ThreadPoolExecutor() as every:
            list(every.map(self.kill, self.nodes))
            list(every.map(self.start, self.nodes))

    def _run(self, command, node):
        done = subprocess.run(shlex.split(command.replace("{}", str(node))), capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture
def cluster(request):
    """All nodes run, before and after."""
    cluster = Cluster(request.config.option)
    yield cluster
    with ThreadPoolExecutor() as every:
        list(every.map(cluster.start, cluster.nodes))


@pytest.fixture
def name(request):
    """A name nothing else has."""
    return f"{request.node.name.split('[')[0]}-{uuid.uuid4().hex[:8]}"


def command(program):
    """What runs a program: Go's is built first; `-m` names a module of Python's."""
    if program == "-m":
        return [sys.executable, "-m"]
    source = PROGRAMS / program
    if source.suffix == ".go":
        binary = BUILT / source.stem
        BUILT.mkdir(parents=True, exist_ok=True)
        subprocess.run(["go", "build", "-o", binary, source], check=True, env={
            "GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": str(BUILT / "cache"), **os.environ})
        return [binary]
    return {
        ".py": [sys.executable, "-W", "ignore::DeprecationWarning", source], ".rb": ["ruby", source],
        ".php": ["php", source], ".java": ["java", "-cp", JARS, source],
    }[source.suffix]


class Program:
    """A running program; its output is read line by line, its complaints go to the test's log."""

    def __init__(self, program, *arguments, environment=None):
        self.process = subprocess.Popen(
            [*command(program), *map(str, arguments)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            env={**os.environ, **(environment or {})})

    def line(self):
        """The next line that it prints; empty when it has ended."""
        hung = threading.Timer(120, self.process.kill)
        hung.start()
        try:
            return self.process.stdout.readline().rstrip("\n")
        finally:
            hung.cancel()

    def tell(self, line=""):
        self.process.stdin.write(f"{line}\n")
        self.process.stdin.flush()

    def finish(self, seconds=60):
        """What else it printed, once it has ended well."""
        output, _ = self.process.communicate(timeout=seconds)
        assert self.process.returncode == 0, output
        return output.splitlines()

    def stop(self):
        self.process.kill()
        self.process.communicate()


@pytest.fixture
def start():
    """Starts programs; all are gone at the end of the test."""
    started = []

    def start_program(*arguments, **options):
        started.append(Program(*arguments, **options))
        return started[-1]

    yield start_program
    for program in started:
        program.stop()
