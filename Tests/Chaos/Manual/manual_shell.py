"""Runs the manual's shell blocks in a network namespace, where the local cluster has its default ports."""
import os
import pathlib
import subprocess
import sys

from single import BINARY

# A test's further clusters have directories such as `cluster-2`.
PRELUDE = """
set -e
ip link set lo up
trap 'for one in "$HOME"/cluster*; do WARREN_CLUSTER_DIR=$one warren local down --delete; done' EXIT
"""


def run(commands, tmp_path):
    (tmp_path / "warren").symlink_to(BINARY)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")} | {
        "WARREN_CLUSTER_DIR": str(tmp_path / "cluster"), "HOME": str(tmp_path),
        "PATH": f"{tmp_path}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"}
    done = subprocess.run(
        ["unshare", "--net", "bash", "-c", PRELUDE + "".join(commands)], cwd=tmp_path, env=environment,
        capture_output=True, text=True, timeout=300, check=False)
    print(done.stdout)
    assert done.returncode == 0, done.stderr
    return done
