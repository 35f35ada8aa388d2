"""Runs `warren` commands against the local cluster and checks how they end."""
import json
import subprocess

from local_cluster import http_port
from single import BINARY


def warren(*arguments, node=1, typed="", login=("guest", "guest")):
    """Exit code, standard output and standard error of a command that asks a node."""
    address = ["--node", f"http://127.0.0.1:{http_port(node)}", "--user", login[0], "--password", login[1]]
    done = subprocess.run(
        [BINARY, *arguments, *address], input=typed, capture_output=True, text=True, timeout=30, check=False)
    return done.returncode, done.stdout, done.stderr


def fine(*arguments, **options):
    """The output of a command that has to succeed."""
    code, output, complaint = warren(*arguments, **options)
    assert (code, complaint) == (0, "")
    return output


def refused(*arguments, **options):
    """The one line with which a command says no."""
    code, output, complaint = warren(*arguments, **options)
    assert (code, output) == (1, "")
    assert complaint.startswith("warren: ") and complaint.count("\n") == 1
    return complaint.removeprefix("warren: ").rstrip()


def listed(*arguments, **options):
    return json.loads(fine(*arguments, "--format", "json", **options))
