"""Runs the commands of the tutorial, taken from its page."""
import os
import pathlib
import subprocess
import sys

import pytest
from manual_site import blocks, sections
from single import BINARY


@pytest.mark.skipif(os.geteuid() != 0, reason="the default ports need a network namespace, which needs root")
def test_the_tutorial(tmp_path):
    (tmp_path / "warren").symlink_to(BINARY)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")} | {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"),
        "PATH": f"{tmp_path}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"}
    steps = sections("tutorial")
    script = "set -e; ip link set lo up; trap 'warren local down; rm -r cluster' EXIT\n" + "".join(
        block for text in steps.values() for block in blocks(text, "sh"))
    done = subprocess.run(
        ["unshare", "--net", "bash", "-c", script], cwd=tmp_path, env=environment, capture_output=True, text=True,
        timeout=300, check=False)
    print(done.stdout)
    assert done.returncode == 0, done.stderr
    assert "exit code 1" in done.stdout
    assert blocks(steps["4. Consume with an AMQP client"], "text")[0] in done.stdout
    assert "<svg" in (tmp_path / "failover.html").read_text()
