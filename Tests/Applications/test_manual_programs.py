"""Runs the programs of the application guide, taken from its page, while their node is killed."""
import re
import signal
import sys

import pytest
from conftest import ROOT, wait_for

sys.path.append(str(ROOT / "Tests/Clients"))
from broker import Management, path  # noqa: E402
from manual import blocks, sections  # noqa: E402

GUIDE = sections("applications")
# More than the guide sends, so that the publisher is still at work when the nodes are killed.
COUNT = 10_000


@pytest.mark.parametrize("language, file", [
    ("python", "send.py"),
    pytest.param("java", "Publisher.java", marks=pytest.mark.long),
    pytest.param("go", "send.go", marks=pytest.mark.long),
])
def test_a_publisher_and_the_consumer_survive_their_nodes(start, cluster, name, tmp_path, language, file):
    def program(section, language, file):
        [source] = blocks(GUIDE[section], language)
        ports = [address.split(":")[1] for address in cluster.addresses]
        source = re.sub(r"\b567([234])\b", lambda found: ports[int(found[1]) - 2], source).replace("orders", name)
        (tmp_path / file).write_text(source.replace("< 1000", f"< {COUNT}"))
        return start(tmp_path / file)

    consumer = program("Consume and reconnect", "python", "receive.py")
    publisher = program("Publish with confirms and reconnect", language, file)
    received = {int(consumer.line())}
    publisher.process.send_signal(signal.SIGSTOP)
    # All nodes are killed, because some clients choose theirs at random.
    cluster.restart()
    publisher.process.send_signal(signal.SIGCONT)
    while len(received) < COUNT:
        received.add(int(consumer.line()))
    assert received == set(range(COUNT))
    assert any(line.startswith("reconnecting") for line in publisher.finish())
    consumer.stop()
    wait_for(lambda: Management(cluster.options.http).request("DELETE", path("queues", "/", name))[0] == 204)
