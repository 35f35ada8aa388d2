"""`warren bench --get`."""
import json
import subprocess

import pytest
from local_cluster import amqp_port
from single import BINARY


def bench(*options):
    command = [BINARY, "bench", "--get", "--amqp", f"amqp://127.0.0.1:{amqp_port(1)}", *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def test_a_backlog_is_drained_from_every_queue(tmp_path):
    done = bench("--backlog", "20", "--queues", "2", "--json", tmp_path / "report.json")
    assert done.returncode == 0, done.stdout + done.stderr
    report = json.loads((tmp_path / "report.json").read_text())
    assert report["ok"] and report["scenario"]["get"] and report["integrity"]["deliveries"] >= 20


@pytest.mark.parametrize("options", ["", "--backlog 1 --amqp10", "--backlog 1 --queue-type stream"])
def test_get_with_incompatible_options_is_refused(options):
    done = bench(*options.split())
    assert done.returncode == 64 and "--get requires" in done.stderr, done.stderr
