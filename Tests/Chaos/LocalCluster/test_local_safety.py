"""The local commands modify only the cluster's own files, and validate before they stop or delete anything."""
import contextlib
import os
import pathlib
import socket
import subprocess

import pytest
from local_cluster import wait_for
from machine import needs_root
from ordinary_user import OWN_OFFSET, UID, await_command, user  # noqa: F401


# ruff: noqa: F811


class Namespace:
    """Private mounts, with the cluster on a small tmpfs, so that no command can fill or freeze the machine's disk."""

    def __init__(self, user, holder):
        self.user = user
        self.enter = ["nsenter", f"--mount=/proc/{holder.pid}/ns/mnt"]
        self.root = pathlib.Path(f"/proc/{holder.pid}/root")
        self.cluster = user.home / "cluster"
        self.data = self.cluster / "node-1/data"
        self.other = user.home / "other"
        self.mount(self.cluster, "-t", "tmpfs", "-o", f"size=600m,uid={UID}", "none")
        self.mount(self.other, "-t", "tmpfs", "-o", f"size=1m,uid={UID}", "none")
        self.inside(self.other / "kept").touch()

    def inside(self, path):
        return self.root / path.relative_to("/")

    def run(self, *command):
        subprocess.run([*self.enter, *command], check=True)

    def mount(self, directory, *source):
        self.run("mount", "--mkdir", *source, directory)

    def sudo(self, *arguments, status=0):
        environment = self.user.environment | {"PATH": os.environ["PATH"], "WARREN_CLUSTER_DIR": str(self.cluster)}
        return await_command(subprocess.Popen(
            [*self.enter, self.user.executable, *map(str, arguments)], env=environment, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True), status)

    def is_other_untouched(self):
        return [(file.name, file.stat().st_uid) for file in self.inside(self.other).iterdir()] == [("kept", 0)]


@pytest.fixture
def sandbox(user):
    command = ["unshare", "--mount", "--propagation", "private", "sh", "-c", "echo; read _"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        namespace = Namespace(user, holder)
        try:
            namespace.sudo("local", "up", "--nodes", 1)
            yield namespace
        finally:
            namespace.sudo("local", "down", status=None)


def create(directory, *names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text("mine")
    for path in [directory, *directory.rglob("*")]:
        os.chown(path, UID, -1)


def user_files(directory):
    return {str(path.relative_to(directory)) for path in directory.rglob("*")
            if path.is_file() and path.stat().st_size == 4 and path.read_bytes() == b"mine"}


@needs_root
def test_leftover_image_does_not_allow_disk_faults_on_a_shared_file_system(sandbox):
    sandbox.sudo("local", "node", 1, "stop")
    sandbox.sudo("chaos", "slow-disk", 1, "--prepare")
    # Simulate a reboot.
    sandbox.run("umount", sandbox.data)
    sandbox.mount(sandbox.data, "--bind", sandbox.other)
    for fault in ("fill-disk", "slow-disk"):
        assert "mounted elsewhere too" in sandbox.sudo("chaos", fault, 1, "--for", 0.1, status=1)
    assert "not Warren's own image" in sandbox.sudo("chaos", "cut-power", 1, status=1)
    sandbox.sudo("local", "down")
    assert sandbox.is_other_untouched() and sandbox.inside(sandbox.data / "store").exists()


@needs_root
@pytest.mark.parametrize(("place", "command"), [
    ("backup", "local down --delete"), ("my files/backup", "local up --fresh"), ("data/backup", "chaos cut-power 1")])
def test_nothing_is_deleted_through_a_mount(sandbox, place, command):
    sandbox.mount(sandbox.cluster / "node-1" / place, "--bind", sandbox.other)
    nodes = sandbox.user.processes()
    output = sandbox.sudo(*command.split(), status=None)
    assert sandbox.is_other_untouched() and sandbox.user.processes() == nodes
    assert f"node-1/{place} is a mount point" in output and output.count("\n") == 1


def test_nothing_is_deleted_in_a_directory_that_has_no_cluster(user):
    files = {"zones/eu", "secret/key", "node-1/data/notes", "load.pid", "fault-1", "sync-delay", "relay/rule-1"}
    create(user.home / "project", *files)
    environment = {"WARREN_CLUSTER_DIR": "project"}
    output = user.warren("local", "up", "--fresh", "--nodes", 1, status=None, env=environment)
    for command in ("chaos heal", "local down", "local down --delete"):
        user.warren(*command.split(), env=environment)
    assert user_files(user.home / "project") == files
    assert "node-1/data does not belong to a local cluster" in output


@needs_root
def test_a_first_fresh_start_unmounts_the_users_disk_and_keeps_its_files(sandbox):
    sandbox.sudo("local", "down", "--delete")
    sandbox.mount(sandbox.data, "--bind", sandbox.other)
    sandbox.sudo("local", "up", "--fresh", "--nodes", 1)
    assert sandbox.is_other_untouched()


def test_cluster_commands_keep_preexisting_files(user):
    files = {"zones/eu", "filtered-orders.csv", "node-1/notes"}
    create(user.home / "project", *files)
    secret = user.home / "project/secret"
    secret.write_text("A secret that the user has chosen for other purposes too")
    for command in ("local up --nodes 1", "local up --nodes 1 --fresh", "local down --delete",
                    "local up --nodes 1 --fresh", "local down --delete"):
        words, environment = command.split(), {"WARREN_CLUSTER_DIR": "project"}
        # Only root cleans up the files that a partition leaves.
        (user.sudo if os.geteuid() == 0 else user.warren)(*words, env=environment)
    assert user_files(user.home / "project") == files and secret.exists()


def test_down_does_not_signal_a_process_that_reuses_the_nodes_pid(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "down")
    command = ["sh", "-c", "read _", user.cluster / "node-1/warren.conf"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, user=UID) as editor:
        (user.cluster / "node-1/pid").write_text(f"{editor.pid}\n")
        user.warren("local", "down")
        assert editor.poll() is None


def test_a_taken_port_of_the_relay_stops_no_node(user):
    user.warren("local", "up", "--nodes", 2)
    nodes = user.processes()
    attempts = {
        ("127.0.0.2", 25682 + OWN_OFFSET): ["local ui", "local up --relay", "local up --fresh --relay"],
        ("127.0.0.1", 25681 + OWN_OFFSET): ["chaos delay all --by 1"]}
    for (host, port), commands in attempts.items():
        with socket.create_server((host, port)):
            for command in commands:
                output = user.warren(*command.split(), status=1, env={"WARREN_START_TIMEOUT": "5"})
                assert user.processes() == nodes and not (user.cluster / "relay").exists()
                assert f"port {port} " in output and "--no-relay" in output and "WARREN_PORT_OFFSET=" in output


def test_node_whose_relay_port_is_taken_can_start_with_no_relay(user):
    user.warren("local", "up", "--nodes", 2, "--relay")
    user.warren("chaos", "kill-node", 1)

    def take_port():
        # A killed process keeps its ports until its last thread has ended.
        with contextlib.suppress(OSError):
            return socket.create_server(("127.0.0.1", 25681 + OWN_OFFSET))

    with wait_for(take_port, what="the node's port"):
        assert "--no-relay" in user.warren("chaos", "heal", status=1)
        user.warren("local", "up", "--no-relay")


def test_a_node_is_not_stopped_for_a_start_that_would_fail(user):
    user.warren("local", "up", "--nodes", 1)
    nodes = user.processes()
    (user.home / "wrong.conf").write_text("nosuch.key = 1\n")
    assert "unknown key" in user.warren("local", "up", "--fresh", "--config", "wrong.conf", status=1)
    assert user.processes() == nodes
    with socket.create_server(("127.0.0.1", 5673 + OWN_OFFSET)):
        with (user.cluster / "node-1/warren.conf").open("a") as configuration:
            configuration.write(f"listeners.tcp.default = 127.0.0.1:{5673 + OWN_OFFSET}\n")
        for command in ("local up --fresh", "local rolling-restart", "chaos corrupt 1 --stop"):
            assert f"port {5673 + OWN_OFFSET} of node" in user.warren(*command.split(), status=1)
            assert user.processes() == nodes


@needs_root
def test_root_owned_files_are_returned_to_the_user_except_inside_a_mount(sandbox):
    sandbox.mount(sandbox.cluster / "node-1/my files/backup", "--bind", sandbox.other)
    leftovers = [sandbox.inside(path) for path in [sandbox.data / "left", sandbox.cluster / "node-1/my files/left"]]
    for file in leftovers:
        file.touch()
    sandbox.sudo("local", "rolling-restart")
    assert sandbox.is_other_untouched() and [file.stat().st_uid for file in leftovers] == [UID, UID]


def test_a_folder_that_becomes_a_node_keeps_its_files(user):
    user.warren("local", "up", "--nodes", 1)
    create(user.cluster / "node-2", "notes", "data.old/store")
    for command in ("local up --fresh --nodes 2", "local down --delete"):
        user.warren(*command.split())
    leftovers = {str(path.relative_to(user.cluster)) for path in user.cluster.rglob("*") if path.is_file()}
    assert leftovers == user_files(user.cluster) == {"node-2/notes", "node-2/data.old/store"}
