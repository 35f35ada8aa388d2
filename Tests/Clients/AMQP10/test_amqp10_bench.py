"""`warren bench --amqp10`."""
import json
import subprocess

import pytest
from local_cluster import NODES, amqp_port
from single import BINARY


def bench(*options):
    addresses = ",".join(f"amqp://127.0.0.1:{amqp_port(node)}" for node in NODES)
    command = [BINARY, "bench", "--amqp10", "--amqp", addresses, "--seconds", "0.5", "--warmup", "0"]
    return subprocess.run([*command, *options], capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize("load", [
    "--window 5000", "--queues 4 --publishers 2 --consumers 2 --ack-every 7 --prefetch 10",
    "--window 0 --no-ack --prefetch 0 --rate 1000", "--backlog 20 --size 600000 --prefetch 1"])
def test_benchmark_accounts_for_every_message(tmp_path, load):
    done = bench("--json", tmp_path / "report.json", *load.split())
    assert done.returncode == 0 and "over AMQP 1.0" in " ".join(done.stdout.split()), done.stdout + done.stderr
    report = json.loads((tmp_path / "report.json").read_text())
    assert (report["ok"], report["scenario"]["protocol"]) == (True, "amqp10")
    assert report["end_to_end_latency"]["count"] > 0


def test_the_benchmark_refuses_streams():
    done = bench("--queue-type", "stream")
    assert done.returncode == 64 and "--amqp10 cannot be combined" in done.stderr, done.stderr
