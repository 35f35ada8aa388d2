"""What a release stored opens whole: one of everything that a user can store, as that release showed it."""
import difflib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time

import pytest

from cluster_state import log_of
from data_directories import directory
from local_cluster import CLUSTER, NODES, OFFSET, ask, exchange, run, wait_for
from machine import FAKETIME, wrong_clock

STORED = pathlib.Path(__file__).with_name("stored")
# The releases, and when their data were written, in seconds since 1970.
RELEASES = {"04d94fc": 1_797_954_910}
DAY = 86_400

pytestmark = pytest.mark.skipif(not os.path.exists(FAKETIME), reason="libfaketime is not installed")


def start(shift):
    """Starts the nodes with clocks that are so many seconds ahead."""
    for node in NODES:
        run("Cluster/node", node, "start", "--no-wait", env=wrong_clock(f"{shift:+}"))
    for node in NODES:
        run("Cluster/node", node, "wait")
    for node in NODES:
        # The others would make good what one cannot read.
        store = ask(f"nodes/{ask('overview', node)['node']}/recovery", node)["store"]
        assert store["records"] > 0 and store["damaged_records"] == store["lost_frames"] == 0, (node, store)
    wait_for(
        lambda: all(flag["state"] == "enabled" for node in NODES for flag in ask("feature-flags", node)),
        what="this release's features")


def lines(document):
    return json.dumps(document, indent=1, sort_keys=True).splitlines()


@pytest.mark.parametrize("then", [
    pytest.param("nothing", marks=pytest.mark.long), "kill", pytest.param("stop", marks=pytest.mark.long)])
@pytest.mark.parametrize("release", RELEASES)
def test_stored_data_open_whole(alone, release, then):
    """Also what this release has made of them, once it has begun with its own formats."""
    for node in NODES:
        run("Cluster/node", node, "kill")
        shutil.rmtree(directory(node))
    subprocess.run(["tar", "-C", CLUSTER, "--no-same-owner", "-xJf", STORED / release / "data.tar.xz"], check=True)
    # A day later the short delays are over, and the messages with the longest expiration, 49 days, are still there.
    shift = RELEASES[release] + DAY - int(time.time())
    start(shift)
    if then != "nothing":
        for node in NODES:
            run("Cluster/node", node, then)
        start(shift)

    look = subprocess.run(
        [sys.executable, "-B", STORED / "look.py", str(5672 + OFFSET), str(15672 + OFFSET)], capture_output=True)
    assert look.returncode == 0, look.stderr.decode()
    found = json.loads(look.stdout)
    expected = json.loads((STORED / release / "expected.json").read_bytes())
    assert expected.pop("features").items() <= found.pop("features").items()
    published = json.loads((STORED / release / "ledger.json").read_bytes())
    if release == "04d94fc":
        # It put a message whose delay was over before all that was published earlier.
        expected["messages"]["/ all"].sort(key=lambda message: published["/ all"].index(message["body"]))
    difference = "\n".join(difflib.unified_diff(lines(expected), lines(found), "expected", "found", lineterm=""))
    assert not difference, difference
    there = found["messages"] | {"/ keeps-its-dead": found["dead letters sent back"]}
    for queue, bodies in published.items():
        assert sorted(message["body"] for message in there[queue]) == sorted(bodies), queue
    for node in ask("nodes"):
        assert not node.get("set_aside") and "rejoins" not in log_of(node["id"])
    # A declaration still means what it did in that release.
    assert exchange(1, "queues/%2F/twin", b'{"durable": true}', "PUT")[0] == 201
    wait_for(lambda: ask("queues/%2F/twin").get("delivery_limit") == 20, what="the defaults of a quorum queue")
