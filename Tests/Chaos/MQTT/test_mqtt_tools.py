"""MQTT in the manual, in the console and in `Chaos/failover`."""
import subprocess
import sys

import manual
import pytest
from browsing import AUDIT_SCRIPT
from fault_scripts import measure
from local_cluster import OFFSET, ask, exchange, wait_for
from mqtt_wire import MQTT

pytest_plugins = ["browsing"]


@pytest.fixture(autouse=True)
def without_store(cluster):
    """Deletes the MQTT store afterwards, because other tests count the cluster's Raft groups."""
    yield
    exchange(1, "warren/mqtt/%2F", method="DELETE")


def test_the_example_of_the_manual_runs():
    [program] = manual.code_blocks(manual.page("mqtt"), "python")
    for port in (1883, 1884, 1885):
        program = program.replace(f"port={port}", f"port=({port + OFFSET})")
    for _ in range(2):
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True)
        assert done.stdout == "sensors/kitchen b'21.5'\n"
        wait_for(lambda: ask("warren/mqtt/%2F")["queued_messages"] == 0, what="the acknowledgement")


def test_the_probe_gets_each_message_once_through_a_killed_leader(tmp_path):
    [trial] = measure(tmp_path, "Chaos/failover", "--target", "mqtt", "--clients", "leader")["trials"]
    assert trial["publisher_reconnects"] >= 1 and trial["consumer_reconnects"] >= 1
    assert trial["integrity"]["deliveries"] == trial["integrity"]["confirmed"] > 0


def test_the_console_shows_and_deletes_sessions_and_retained_messages(page):
    client = MQTT.open(1883 + OFFSET).connect("<i>a/b", clean=False, session_expiry=60).subscribe("$share/g/<u>")
    assert client.publish("<b>/x", b"<script>", retain=True) < 0x80
    page.log_in(2, "mqtt")
    page.until(lambda: page.column("Clients", "Client") == ["<i>a/b"])
    assert page.column("Stores", "Sessions") == ["1"] and page.script(AUDIT_SCRIPT) == []

    page.go("mqtt/%2F")
    page.until(lambda: page.column("Retained messages", "Payload") == ["<script>"])
    assert page.column("Shared subscriptions", "Filter") == ["$share/g/<u>"] and page.script(AUDIT_SCRIPT) == []
    page.press("Delete retained message <b>/x", confirms=True)
    wait_for(lambda: ask("warren/mqtt/%2F")["retained_messages"] == 0, what="no retained message")

    page.click_link("<i>a/b")
    page.until(lambda: page.column("Subscriptions", "Filter") == ["$share/g/<u>"])
    assert page.script(AUDIT_SCRIPT) == [] and page.errors() == []
    page.press("Delete session <i>a/b", confirms=True)
    assert client.ending() == 0x98
    page.until(lambda: "This session has ended." in page.text())
