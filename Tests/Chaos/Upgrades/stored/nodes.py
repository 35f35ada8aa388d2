"""Three nodes with the names and the settings under which the folders were recorded."""
import contextlib
import os
import pathlib
import shutil
import subprocess
import time

from peers import Broker, Cluster
from single import BINARY, free_port
from stored.checks import assert_equal, wait_for

STORED_DATA_DIRECTORY = pathlib.Path(__file__).parent
DAY = 86_400


def kind_of(folder):
    """The part of a folder's name after the release: "protocols", "work", "transit" and so on, or nothing."""
    return folder.partition("-")[2]


class StoredCluster(Cluster):
    def __init__(self, directory, folder):
        super().__init__([Broker(f"warren-{n}@127.0.0.{n}", directory / f"node-{n}") for n in (1, 2, 3)])
        self.directory, self.folder, self.environment = directory, folder, dict(os.environ)
        members = [
            f"cluster_formation.classic_config.nodes.{number}={node.name}:{node.peer}"
            for number, node in enumerate(self.nodes, 1)]
        for number, node in enumerate(self.nodes, 1):
            node.mqtt, node.environment, node.command = free_port(), self.environment, [BINARY, "server"]
            self.configure(
                f"node.name=warren-{number}", f"data_dir={node.directory / 'data'}", *members, "cluster.secret=any",
                f"listeners.tcp.default=127.0.0.1:{node.amqp}", "management.tcp.ip=127.0.0.1",
                f"management.tcp.port={node.http}", only=node)
            if kind_of(folder):
                self.configure(
                    f"mqtt.listeners.tcp.1=127.0.0.1:{node.mqtt}", f"stream.listeners.tcp.1=127.0.0.1:{node.stream}",
                    "mqtt.max_session_expiry_interval_seconds=infinity", only=node)
            if kind_of(folder) == "work":
                self.configure(f"node_tags.az=zone-{number}", "segment_size=4MiB", only=node)
        if kind_of(folder) == "staged":
            self.configure("mqtt.max_queued_messages=3")
        # A needless election on a busy machine would mark messages as redelivered.
        self.configure("cluster.failure_timeout=2000")

    def configure(self, *settings, only=None):
        for node in [only] if only else self.nodes:
            node.command += [part for setting in settings for part in ("--set", setting)]

    @contextlib.contextmanager
    def with_data(self):
        """Runs the nodes on the folder's data directories."""
        self.unpack()
        self.load_definitions()
        with self:
            self.expect_intact()
            yield self

    @contextlib.contextmanager
    def with_backup(self):
        """Runs new nodes, into which the folder's backup is restored."""
        self.unpack("--exclude=node-*")
        # With the default, the nodes would first write 400 MiB of zeros.
        self.configure("segment_size=4MiB")
        with self:
            self.warren("restore", self.directory / "backup")
            yield self

    def unpack(self, *options):
        """Unpacks the folder's files, and sets the clocks to a day after their recording.

        By then the short delays are over, and the messages with the longest expiration, 49 days, are still there.
        """
        folder = STORED_DATA_DIRECTORY / self.folder
        subprocess.run(
            ["tar", "-C", self.directory, "--no-same-owner", *options, "-xJf", folder / "data.tar.xz"], check=True)
        self.shift_clocks(int((folder / "written").read_text()) + DAY - int(time.time()))

    def shift_clocks(self, seconds):
        """Takes effect when the nodes start."""
        library = self.directory / "clock.so"
        subprocess.run(
            [shutil.which("clang") or "cc", "-shared", "-fPIC", "-o", library, STORED_DATA_DIRECTORY / "clock.c",
             "-ldl"], check=True)
        self.environment |= {"LD_PRELOAD": str(library), "CLOCK_SHIFT": str(seconds)}

    def load_definitions(self):
        if (file := self.directory / "definitions.json").exists():
            self.configure(f"load_definitions={file}")

    def start(self):
        super().start()
        self.await_features()

    def await_features(self):
        for node in self.nodes:
            wait_for(lambda node=node: is_ready(node), what=f"{node.name} and its features", describe=node.log)

    def shut_down(self):
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            node.process.wait(120)
            node.process = None

    def warren(self, *arguments):
        done = subprocess.run(
            [BINARY, *arguments, "--node", f"http://127.0.0.1:{self[0].http}"], env=self.environment,
            capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, f"warren {arguments}: {done.stdout}{done.stderr}"

    def expect_intact(self):
        """Checks that each node has read its own data. Otherwise a repair from the peers could hide a read failure."""
        for node in self.nodes:
            store = node.get(f"nodes/{node.name}/recovery")["store"]
            assert store["records"] > 0 and store["damaged_records"] == store["lost_frames"] == 0, (node.name, store)
            assert "rejoins" not in node.log(), node.log()
        assert_equal(
            "the nodes that set data aside", [node for node in self[0].get("nodes") if node.get("set_aside")], [])


def is_ready(node):
    return node.ask("GET", "health/checks/ready-to-serve-clients")[0] == 200 and all(
        flag["state"] == "enabled" for flag in node.get("feature-flags"))
