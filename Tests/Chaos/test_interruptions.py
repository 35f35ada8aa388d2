"""Ctrl-C at a measuring command, at the moments that chance seldom hits: it blames nobody and leaves nothing down."""
import contextlib
import http.server
import signal
import socket
import subprocess
import threading

import pytest

from local_cluster import CLUSTER, NODES, OFFSET, ask, connect, run
from machine import script
from single import BINARY, ROOT

AMQP = ",".join(f"amqp://guest:guest@127.0.0.1:{5671 + node + OFFSET}/" for node in NODES)


@contextlib.contextmanager
def warren(*arguments):
    with subprocess.Popen(
            [BINARY, *map(str, arguments)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def interrupt(process):
    """The exit status and all that it said."""
    process.send_signal(signal.SIGINT)
    output, _ = process.communicate(timeout=100)
    return process.returncode, output


@contextlib.contextmanager
def holding(word):
    """Addresses of a management API that is content with everything, but never answers the first request with this
    word in its path; and the event that it has come."""
    is_asked, first = threading.Event(), threading.Lock()

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self):
            self.rfile.read(int(self.headers.get("content-length", 0)))
            if word in self.path and first.acquire(blocking=False):
                is_asked.set()
                self.rfile.read()
                return
            self.send_response(204)
            self.end_headers()

        do_GET = do_PUT = do_DELETE = answer

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield ",".join([f"http://127.0.0.1:{server.server_port}"] * len(NODES)), is_asked
        finally:
            server.shutdown()


@pytest.mark.parametrize("word", ["ready-to-serve-clients", pytest.param("events", marks=pytest.mark.long)])
def test_a_request_of_the_probe_that_is_broken_off_is_no_fault_of_the_node(cluster, word):
    with holding(word) as (nodes, is_asked), warren(
            "failover", "--amqp", AMQP, "--node", nodes, "--leader-command", ROOT / "Cluster/leader",
            "--restart-command", ROOT / "Cluster/node") as probe:
        assert is_asked.wait(60)
        assert interrupt(probe) == (130, "")


def test_a_handshake_that_fails_behind_the_signal_is_no_fault_of_the_broker():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        with warren("bench", "--amqp", f"amqp://127.0.0.1:{listener.getsockname()[1]}/") as bench:
            connection, _ = listener.accept()
            listener.close()
            with connection:
                assert interrupt(bench) == (130, "")


@contextlib.contextmanager
def stopping_leader(tmp_path, restart):
    """The probe, once it has told a process to stop that takes two seconds for it and stands in for the leader."""
    slow = "trap 'kill $!; echo stopping; sleep 2; exit' TERM; sleep 200 & wait"
    with subprocess.Popen(["sh", "-c", slow], stdout=subprocess.PIPE, text=True) as leader:
        try:
            with warren(
                    "failover", "--amqp", AMQP, "--fault", "stop",
                    "--leader-command", script(tmp_path / "leader", f"echo 1 {leader.pid}"),
                    "--restart-command", script(tmp_path / "restart", restart.format(pid=leader.pid))) as probe:
                assert leader.stdout.readline() == "stopping\n"
                yield probe
        finally:
            leader.terminate()


def test_a_node_that_still_stops_is_started_when_it_is_gone(cluster, tmp_path):
    """A start finds nothing to do while the node is there."""
    with stopping_leader(tmp_path, f"cut -d' ' -f3 /proc/{{pid}}/stat >{tmp_path}/state") as probe:
        assert interrupt(probe) == (130, "")
    assert (tmp_path / "state").read_text() == "Z\n"


def test_the_probe_tells_of_a_node_that_it_leaves_down(cluster, tmp_path):
    with stopping_leader(tmp_path, "echo its disk is gone; exit 1") as probe:
        assert interrupt(probe) == (130, "cannot restart node 1: its disk is gone\n")


def test_the_storm_tells_of_what_it_cannot_heal(cluster, tmp_path):
    for directory in ("Chaos", "Cluster"):
        (tmp_path / directory).mkdir()
    script(tmp_path / "Cluster/node", "exit 0")
    script(tmp_path / "Cluster/status", "exit 0")
    script(tmp_path / "Chaos/heal", "echo the rules stay; exit 1")
    with warren("storm", "--amqp", AMQP, "--scripts", tmp_path, "--faults", "kill", "--metadata", 0) as storm:
        assert " node " in storm.stdout.readline()
        status, output = interrupt(storm)
    assert status == 130 and output.endswith("Chaos/heal --quiet: the rules stay\n"), output


def test_a_script_ends_although_its_command_outlives_the_signal(tmp_path):
    command = script(tmp_path / "command", "trap '' INT; kill -INT 0")
    done = subprocess.run(
        ["bash", "-c", 'source "$0"; "$1"; echo went on', ROOT / "Cluster/common.sh", command], capture_output=True,
        text=True, start_new_session=True, timeout=60)
    assert (done.returncode, done.stdout) == (-signal.SIGINT, "")


def test_a_fresh_cluster_keeps_nothing_of_one_that_was_half_wiped(alone):
    with connect(1) as connection:
        connection.channel().queue_declare("old", durable=True)
    run("Cluster/down")
    for node in NODES:
        (CLUSTER / f"node-{node}" / "warren.conf").unlink()
    run("Cluster/up", "--fresh")
    assert ask("queues") == []
