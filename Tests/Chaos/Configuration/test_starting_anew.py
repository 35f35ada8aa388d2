"""A node that re-executes itself restarts correctly whatever its other threads do, unless it was told to stop."""
import contextlib
import http.client
import os
import pathlib
import shutil
import signal
import subprocess

import pytest
from cluster_state import after, log_of
from data_directories import await_unused_incarnation, reboot, restore_copy, stop_and_copy
from local_cluster import OFFSET, run, wait_for
from traffic import count, declare, publish

PROGRAM = "/proc/self/exe"


@pytest.fixture
def offset_at_rollback(alone):
    """Stops node 2, and rolls its directory back to 100 of 200 messages. Returns the length of its log file."""
    declare(1, "q")
    publish(1, "q", 100)
    stop_and_copy(2)
    run("Cluster/node", 2, "start")
    publish(2, "q", 100)
    run("Cluster/node", 2, "stop")
    await_unused_incarnation(2)
    restore_copy(2)
    return len(log_of(2))


def start_with_gate(point, scratch):
    """Starts node 2 with `gate.c` preloaded, which blocks the thread that reaches `point`. Returns the gate's FIFO."""
    library, gate = scratch / "gate.so", scratch / "gate"
    source = pathlib.Path(__file__).with_name("gate.c")
    subprocess.run([shutil.which("clang") or "cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    os.mkfifo(gate)
    run("Cluster/node", 2, "start", "--no-wait", env={"LD_PRELOAD": str(library), "GATE": str(gate), "GATE_AT": point})
    return gate


@contextlib.contextmanager
def held_at(gate):
    """Waits until a thread is blocked at the gate, and keeps it there during the block. Yields the process ID."""
    def try_open():
        with contextlib.suppress(OSError):
            return os.open(gate, os.O_WRONLY | os.O_NONBLOCK)

    descriptor = wait_for(try_open, seconds=60, what="node 2 at the gate")
    gate.unlink()
    try:
        yield int(run("Cluster/node", 2, "pid").stdout)
    finally:
        os.close(descriptor)


def accepted_connection():
    """Returns an open connection to node 2's management API, or None while the node is not listening."""
    connection = http.client.HTTPConnection("127.0.0.1", 15673 + OFFSET, timeout=20)
    with contextlib.suppress(ConnectionRefusedError):
        connection.request("GET", "/api/overview")
        connection.getresponse().read()
        return connection.sock


def test_socket_opened_just_before_reexec_is_closed(offset_at_rollback, tmp_path):
    """If a listening socket were inherited, the new program would find its port in use."""
    with held_at(start_with_gate(PROGRAM, tmp_path)):
        connection = wait_for(accepted_connection, what="the management API")
    after(2, offset_at_rollback, "node 2 has caught up on all of its", seconds=30)
    with connection:
        assert connection.recv(1) == b""


@pytest.mark.parametrize(
    "harmless", [signal.SIGHUP, pytest.param(signal.SIGPIPE, marks=pytest.mark.long)], ids=lambda number: number.name)
def test_harmless_signal_does_not_kill_a_node_during_reexec(offset_at_rollback, tmp_path, harmless):
    """SIGHUP can come at any time to reload certificates, and SIGPIPE when a thread writes to a closed connection."""
    def signal_and_check_caught_up():
        os.kill(process, harmless)
        return "node 2 has caught up on all of its" in log_of(2)[offset_at_rollback:]

    with held_at(start_with_gate(PROGRAM, tmp_path)) as process:
        wait_for(accepted_connection, what="the management API").close()
        os.kill(process, harmless)
    wait_for(signal_and_check_caught_up, seconds=30, what="a whole node")


def test_stopping_node_does_not_reexec(offset_at_rollback, tmp_path):
    """The next start sets the data aside instead."""
    # A node handles SIGTERM only once it has started. Pause its peers, so that they reject it no earlier than that.
    for node in (1, 3):
        run("Cluster/node", node, "pause")
    # The machine's memory would prove the rollback during the start.
    reboot(2)
    gate = start_with_gate("next-start", tmp_path)
    wait_for(accepted_connection, what="the management API").close()
    for node in (1, 3):
        run("Cluster/node", node, "resume")
    with held_at(gate) as process:
        os.kill(process, signal.SIGTERM)
        after(2, offset_at_rollback, "[warren] stopping")
    wait_for(lambda: run("Cluster/node", 2, "pid", check=False).returncode != 0
             and "[warren] stopped" in log_of(2)[offset_at_rollback:], what="the end of the process")
    assert "the node is restarting" not in log_of(2)[offset_at_rollback:]
    run("Cluster/node", 2, "start")
    after(2, offset_at_rollback, "the contents of this data directory were set aside")
    assert count(2, "q") == 200
