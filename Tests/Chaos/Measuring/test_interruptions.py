"""Ctrl-C at rarely hit moments of a measuring command: it reports no broker failure and leaves no node down."""
import contextlib
import http.server
import signal
import socket
import subprocess
import threading

import pytest

from local_cluster import CLUSTER, NODES, OFFSET, ask, connect, run
from machine import write_script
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
    """Sends SIGINT, and returns the exit status and the output."""
    process.send_signal(signal.SIGINT)
    output, _ = process.communicate(timeout=100)
    return process.returncode, output


@contextlib.contextmanager
def stalling_api(word):
    """A fake management API that answers 204, but never answers the first request with `word` in its path.

    Yields its addresses, and an event that is set when that request arrives.
    """
    requested, first = threading.Event(), threading.Lock()

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self):
            self.rfile.read(int(self.headers.get("content-length", 0)))
            if word in self.path and first.acquire(blocking=False):
                requested.set()
                self.rfile.read()
                return
            self.send_response(204)
            self.end_headers()

        do_GET = do_PUT = do_DELETE = answer

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield ",".join([f"http://127.0.0.1:{server.server_port}"] * len(NODES)), requested
        finally:
            server.shutdown()


@pytest.mark.parametrize("word", ["ready-to-serve-clients", pytest.param("events", marks=pytest.mark.long)])
def test_interrupted_probe_request_is_not_reported_as_a_node_failure(cluster, word):
    with stalling_api(word) as (nodes, requested), warren(
            "failover", "--amqp", AMQP, "--node", nodes, "--leader-command", ROOT / "Cluster/leader",
            "--restart-command", ROOT / "Cluster/node") as probe:
        assert requested.wait(60)
        assert interrupt(probe) == (130, "")


def test_handshake_that_fails_after_the_signal_is_not_reported_as_a_broker_failure():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        with warren("bench", "--amqp", f"amqp://127.0.0.1:{listener.getsockname()[1]}/") as bench:
            connection, _ = listener.accept()
            listener.close()
            with connection:
                assert interrupt(bench) == (130, "")


@contextlib.contextmanager
def stopping_leader(tmp_path, restart):
    """Yields the probe once it has sent SIGTERM to a fake leader, which takes two seconds to exit."""
    slow = "trap 'kill $!; echo stopping; sleep 2; exit' TERM; sleep 200 & wait"
    with subprocess.Popen(["sh", "-c", slow], stdout=subprocess.PIPE, text=True) as leader:
        try:
            with warren(
                    "failover", "--amqp", AMQP, "--fault", "stop",
                    "--leader-command", write_script(tmp_path / "leader", f"echo 1 {leader.pid}"),
                    "--restart-command", write_script(tmp_path / "restart", restart.format(pid=leader.pid))) as probe:
                assert leader.stdout.readline() == "stopping\n"
                yield probe
        finally:
            leader.terminate()


def test_stopping_node_is_restarted_only_after_it_has_exited(cluster, tmp_path):
    """The restart command would do nothing while the old process is still running."""
    with stopping_leader(tmp_path, f"cut -d' ' -f3 /proc/{{pid}}/stat >{tmp_path}/state") as probe:
        assert interrupt(probe) == (130, "")
    assert (tmp_path / "state").read_text() == "Z\n"


def test_probe_reports_a_node_that_it_cannot_restart(cluster, tmp_path):
    with stopping_leader(tmp_path, "echo its disk is gone; exit 1") as probe:
        assert interrupt(probe) == (130, "cannot restart node 1: its disk is gone\n")


def test_storm_reports_a_fault_that_it_cannot_heal(cluster, tmp_path):
    for directory in ("Chaos", "Cluster"):
        (tmp_path / directory).mkdir()
    write_script(tmp_path / "Cluster/node", "exit 0")
    write_script(tmp_path / "Cluster/status", "exit 0")
    write_script(tmp_path / "Chaos/heal", "echo the rules stay; exit 1")
    with warren("storm", "--amqp", AMQP, "--scripts", tmp_path, "--faults", "kill", "--metadata", 0) as storm:
        assert " node " in storm.stdout.readline()
        status, output = interrupt(storm)
    assert status == 130 and output.endswith("Chaos/heal --quiet: the rules stay\n"), output


def test_script_exits_on_sigint_even_if_its_command_ignores_it(tmp_path):
    command = write_script(tmp_path / "command", "trap '' INT; kill -INT 0")
    done = subprocess.run(
        ["bash", "-c", 'source "$0"; "$1"; echo went on', ROOT / "Cluster/common.sh", command], capture_output=True,
        text=True, start_new_session=True, timeout=60)
    assert (done.returncode, done.stdout) == (-signal.SIGINT, "")


def test_fresh_start_deletes_the_data_of_a_partly_deleted_cluster(alone):
    with connect(1) as connection:
        connection.channel().queue_declare("old", durable=True)
    run("Cluster/down")
    for node in NODES:
        (CLUSTER / f"node-{node}" / "warren.conf").unlink()
    run("Cluster/up", "--fresh")
    assert ask("queues") == []
