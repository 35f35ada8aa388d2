"""Runs `warren` commands against the local cluster and checks their exit status."""
import json
import pathlib
import re
import subprocess

from local_cluster import http_port
from single import BINARY


def command_examples():
    """The arguments of an example of every command, as they would be typed."""
    return re.findall(r"(?m)^warren (.*)", pathlib.Path(__file__).with_name("command-examples.txt").read_text())


def warren(*arguments, node=1, typed="", login=("guest", "guest")):
    """Runs a command against a node, and returns its exit code, standard output and standard error."""
    address = ["--node", f"http://127.0.0.1:{http_port(node)}", "--user", login[0], "--password", login[1]]
    done = subprocess.run(
        [BINARY, *arguments, *address], input=typed, capture_output=True, text=True, timeout=30, check=False)
    return done.returncode, done.stdout, done.stderr


def fine(*arguments, **options):
    """Runs a command that must succeed, and returns its output."""
    code, output, errors = warren(*arguments, **options)
    assert (code, errors) == (0, "")
    return output


def refused(*arguments, **options):
    """Runs a command that must fail, and returns its one-line error message."""
    code, output, errors = warren(*arguments, **options)
    assert (code, output) == (1, "")
    assert errors.startswith("warren: ") and errors.count("\n") == 1
    return errors.removeprefix("warren: ").rstrip()


def listed(*arguments, **options):
    return json.loads(fine(*arguments, "--format", "json", **options))
