"""Extracts the programs from docs/applications.md, and runs them while their node fails."""
import contextlib
import os
import re
import signal
import subprocess
import time

import pytest
from broker import Management, path
from manual import DOCS, code_blocks, sections
from single import ROOT
from waiting import wait_for

GUIDE = sections("applications")
# More messages than the guide's publisher sends, so that it is still running when the nodes are killed.
COUNT = 10_000
FILES = {"python": "send.py", "java": "Publisher.java", "go": "send.go"}
# The commands that hit node 1, to which the programs connect first.
FAULTS = {
    "kill": "Cluster/node 1 kill",
    "stop": "Cluster/node 1 stop",
    "pause": "Chaos/pause-node 1 --for 300",
    "partition": "Chaos/partition 1 --for 300",
    "stall": "Chaos/slow-disk 1 --for 300 --stall",
}
# The longest pause that the guide allows, in seconds. The programs' own timeouts take half of it.
LONGEST_PAUSE = 10
# The Python programs must work in any thread, which rules out signals, and use nothing that pika deprecates.
IN_A_THREAD = """
import warnings
from concurrent.futures import ThreadPoolExecutor
warnings.simplefilter("error", DeprecationWarning)
ThreadPoolExecutor().submit(exec, {source!r}, {{}}).result()
"""


def source_of(section, language, cluster, queue):
    [source] = code_blocks(GUIDE[section], language)
    ports = [address.split(":")[1] for address in cluster.addresses]
    return re.sub(r"\b567([234])\b", lambda found: ports[int(found[1]) - 2], source).replace("orders", queue)


@pytest.fixture
def programs(start, cluster, name, tmp_path):
    """Starts the consumer, and a publisher of `count` messages."""
    def program(section, language, file, count):
        source = source_of(section, language, cluster, name).replace("< 1000", f"< {count}")
        (tmp_path / file).write_text(IN_A_THREAD.format(source=source) if language == "python" else source)
        return start(tmp_path / file)

    return lambda language, count: (
        program("Consume and reconnect", "python", "receive.py", count),
        program("Publish with confirms and reconnect", language, FILES[language], count))


@contextlib.contextmanager
def injected_fault(fault):
    with subprocess.Popen(FAULTS[fault].split(), cwd=ROOT, stdout=subprocess.PIPE) as script:
        try:
            # A script that holds its fault prints a line when the fault has begun.
            assert script.stdout.readline() if "--for" in FAULTS[fault] else script.wait() == 0
            yield
        finally:
            script.terminate()
            script.communicate()


@pytest.mark.parametrize("language, fault", [
    pytest.param(language, fault, marks=[] if (language, fault) == ("python", "partition") else [pytest.mark.long])
    for fault in FAULTS for language in FILES])
def test_the_programs_continue_while_their_node_has_a_fault(programs, cluster, name, language, fault):
    if fault in ("partition", "stall") and os.geteuid() != 0:
        pytest.skip("packet filter and mounts are for root only")
    if fault == "stall":
        subprocess.run([ROOT / "Chaos/slow-disk", "1", "--prepare"], check=True)
    consumer, publisher = programs(language, 1_000_000_000)
    received = {int(consumer.line())}
    with injected_fault(fault):
        # Some faults take seconds to have an effect, so the test observes the consumer for LONGEST_PAUSE.
        began = last = time.monotonic()
        while last - began < LONGEST_PAUSE:
            received.add(int(consumer.line()))
            assert time.monotonic() - last < LONGEST_PAUSE
            last = time.monotonic()
    publisher.stop()
    # A restart requeues the messages that the consumer had not acknowledged on the node.
    if fault not in ("kill", "stop"):
        cluster.kill(1)
    cluster.start(1)
    missing = set(range(max(received))) - received
    while missing:
        missing.discard(int(consumer.line()))
    consumer.stop()
    wait_for(lambda: Management(cluster.options.http).request("DELETE", path("queues", "/", name))[0] == 204)


def test_the_python_programs_use_no_private_names():
    programs = [program for file in DOCS.rglob("*.md") for program in code_blocks(file.read_text(), "python")]
    assert re.findall(r"\._\w+", "".join(programs)) == []


def test_no_page_uses_the_connection_that_pika_deprecates():
    assert [file.name for file in DOCS.rglob("*.md") if "pika.BlockingConnection" in file.read_text()] == []


def test_the_consumer_gets_a_failed_job_again_and_outlives_its_queue(start, cluster, name, tmp_path):
    source = source_of("Consume and reconnect", "python", cluster, name)
    (tmp_path / "receive.py").write_text(source.replace("print(", "assert method.redelivered; print("))
    consumer, http = start(tmp_path / "receive.py"), Management(cluster.options.http)
    for body in ("first", "second"):
        wait_for(lambda: cluster.consumers(name) == 1)
        http.request("POST", path("exchanges", "/", "amq.default", "publish"), {
            "routing_key": name, "payload": body, "payload_encoding": "string", "properties": {}})
        assert consumer.line() == body
        if body == "second":
            consumer.stop()
        assert http.request("DELETE", path("queues", "/", name))[0] == 204


@pytest.mark.long
@pytest.mark.parametrize("language", list(FILES))
def test_publisher_and_consumer_survive_a_restart_of_all_nodes(programs, cluster, name, language):
    consumer, publisher = programs(language, COUNT)
    received = {int(consumer.line())}
    publisher.process.send_signal(signal.SIGSTOP)
    cluster.restart()
    publisher.process.send_signal(signal.SIGCONT)
    while len(received) < COUNT:
        received.add(int(consumer.line()))
    assert received == set(range(COUNT))
    assert any(line.startswith("reconnecting") for line in publisher.finish())
    consumer.stop()
    wait_for(lambda: Management(cluster.options.http).request("DELETE", path("queues", "/", name))[0] == 204)
