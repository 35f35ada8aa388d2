"""Runs the manual's commands for the local cluster, taken from their pages."""
import os
import pathlib
import re
import subprocess
import sys

import pytest
from manual_site import code_blocks, sections
from single import BINARY

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a network namespace for the default ports needs root")


def run(commands, tmp_path):
    (tmp_path / "warren").symlink_to(BINARY)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")} | {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "HOME": str(tmp_path),
        "PATH": f"{tmp_path}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"}
    script = "set -e; ip link set lo up; trap 'warren local down; rm -rf cluster' EXIT\n" + "".join(commands)
    done = subprocess.run(
        ["unshare", "--net", "bash", "-c", script], cwd=tmp_path, env=environment, capture_output=True, text=True,
        timeout=300, check=False)
    print(done.stdout)
    assert done.returncode == 0, done.stderr
    return done


def test_tutorial_commands_succeed(tmp_path):
    steps = sections("tutorial")
    done = run([block for text in steps.values() for block in code_blocks(text, "sh")], tmp_path)
    assert "exit code 1" in done.stdout
    assert code_blocks(steps["4. Consume with an AMQP client"], "text")[0] in done.stdout
    assert "<svg" in (tmp_path / "failover.html").read_text()


def test_lost_disk_rehearsal_restores_all_replicas(tmp_path):
    done = run(code_blocks(sections("recovery")["Replace a lost disk"], "bash"), tmp_path)
    assert re.search(r"(?s)\b2/3\b.*\b3/3\b.*\bbefore\b.*\bduring\b", done.stdout)
