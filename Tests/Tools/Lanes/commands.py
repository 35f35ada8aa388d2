"""Starts the commands of a run, and ends them with it."""
import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from .options import ROOT

# Linux divides the processors among sessions first, and each node has its own session. To yield to the nodes, a command
# therefore also lowers the priority of its session. Without root, Linux allows that ten times a second.
IDLE_PRIORITY_PREFIX = ["sh", "-c", """{
    for _ in 1 2 3 4 5 6 7 8; do
        [ -w /proc/self/autogroup ] && ! echo 19 >/proc/self/autogroup || break
        sleep 0.11
    done
    chrt --idle --pid 0 $$ || renice -n 19 -p $$
} >/dev/null 2>&1; exec "$@"
""", "-"]
# The signals that stop a job, each with the seconds to wait afterwards. After SIGINT, pytest shows where it was and
# stops the nodes of its fixtures. If those hang, SIGTERM still lets with-cluster stop its cluster.
STOP_SIGNALS = [(signal.SIGINT, 10), (signal.SIGTERM, 60), (signal.SIGKILL, 0)]

_lock = threading.Lock()
_running: set[subprocess.Popen[bytes]] = set()
_is_stopping = False


class Stopped(Exception):
    """The run is ending, so no further command starts."""


def shell(*words: str | Path) -> list[str]:
    """The command that calls a function of Cluster/common.sh."""
    return ["bash", "-c", 'source "$1"; "${@:2}"', "run", str(ROOT / "Cluster/common.sh"), *map(str, words)]


def output_of(command: list[str]) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def succeeds(command: list[str]) -> bool:
    """Runs a command in the foreground, where it can show progress and ask for a password."""
    return subprocess.run(command).returncode == 0


def execute(command: list[str], log: Path, env: dict[str, str], limit: float | None) -> int:
    """Runs a command in a session of its own, and interrupts it after `limit` seconds. Returns its exit status."""
    with _lock, log.open("wb") as output:
        if _is_stopping:
            raise Stopped
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=os.environ | env,
            start_new_session=True)
        _running.add(process)
    try:
        return process.wait(limit)
    except subprocess.TimeoutExpired:
        interrupt([process])
        with log.open("a") as output:
            print(f"error: interrupted, because it had not ended after {limit:.0f} s", file=output)
        return 1
    finally:
        with _lock:
            _running.remove(process)


def interrupt(processes: list[subprocess.Popen[bytes]]) -> None:
    for number, seconds in STOP_SIGNALS:
        deadline = time.monotonic() + seconds
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, number)
        for process in processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(max(0, deadline - time.monotonic()))


def stop_all() -> None:
    global _is_stopping
    with _lock:
        _is_stopping = True
        processes = list(_running)
    if processes:
        print("stopping the running jobs", file=sys.stderr)
    interrupt(processes)


def git(*arguments: str) -> str:
    """Returns Git's output, which is empty if Git fails, as it does for sources from an archive."""
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True).stdout.strip()
