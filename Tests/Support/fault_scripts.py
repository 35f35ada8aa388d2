"""Runs the commands that inject faults and measure their effect."""
import json
import os
import signal
import subprocess

from local_cluster import run
from single import ROOT

# The faults of a storm that need no root.
KINDS = "kill,kill-all,stop,pause,corrupt,disconnect"


def start(*command, env=None):
    """Starts a script, and returns the process and its first line of output."""
    process = subprocess.Popen(
        [str(ROOT / command[0]), *map(str, command[1:])], stdout=subprocess.PIPE, text=True,
        env={**os.environ, **(env or {})})
    return process, process.stdout.readline()


def interrupted(process):
    """Interrupts the process as Ctrl-C does, and returns its remaining output."""
    process.send_signal(signal.SIGINT)
    rest, _ = process.communicate(timeout=20)
    assert process.returncode == 130
    return rest


def measure(tmp_path, *command):
    """Runs a measuring command that must pass, and returns its JSON report."""
    report = tmp_path / "report.json"
    done = run(*command, "--json", report, check=False, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(report.read_text())
