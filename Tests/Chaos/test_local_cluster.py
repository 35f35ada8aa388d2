"""`warren demo`, `warren local` and `warren chaos` for a user who has only the executable."""
import json
import os
import re
import socket
import time

import pika
import pytest
from conftest import wait_for
from ordinary_user import OWN_OFFSET, UID, user  # noqa: F401

# ruff: noqa: F811


def confirm_seconds(node):
    """The shortest of five round trips of a persistent message."""
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", 5671 + node + OWN_OFFSET)) as connection:
        channel = connection.channel()
        channel.queue_declare("timed", durable=True)
        channel.confirm_delivery()
        times = []
        for _ in range(5):
            began = time.monotonic()
            channel.basic_publish("", "timed", b"", pika.BasicProperties(delivery_mode=2))
            times.append(time.monotonic() - began)
    return min(times)


def is_healthy(user):
    return "\nHealthy" in user.warren("local", "status", status=None)


def has_relay(user):
    return any(line.startswith("local relay") for line in user.processes().values())


def test_the_demo_leaves_a_load_on_which_its_hints_have_an_effect(user):
    output = user.warren("demo")
    assert "no confirmed message was lost in 3 trials" in " ".join(output.split())
    assert "<svg" in (user.cluster / "failover-report.html").read_text()
    hints = re.findall(r"^   warren (.*?)   ", output, re.MULTILINE)
    assert hints == ["chaos kill-leader demo", "chaos heal", "local status", "local load", "local down"]
    assert re.search(r"The load waited at most .* for a confirm.* 0 lost", user.warren(*hints[0].split()))
    assert "Restarted node" in user.warren(*hints[1].split())
    wait_for(lambda: is_healthy(user))
    user.warren("local", "load", "off")
    totals = user.load()
    assert not totals["running"] and totals["delivered"] >= totals["confirmed"] > 0 == totals["lost"]
    assert "The load is on" in user.warren("local", "load", "on")
    user.warren(*hints[4].split())
    assert user.processes() == {}


def test_the_load_notices_a_missing_message(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "load", "on")
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", 5672 + OWN_OFFSET)) as connection:
        next(connection.channel().consume("demo", auto_ack=True))
    assert re.search(r" [1-9]\d* (lost|not delivered)", user.warren("local", "load", "off", status=1))


def test_failover_measures_four_faults_and_uses_the_relay_only_for_the_partition(user):
    user.warren("local", "up")
    output = user.warren("failover", "--fault", "kill,partition,pause,stop", "--json", "all.json", "--report", "all.html")
    assert "cut in Warren's relay" in " ".join(output.split())
    assert "relay" in (user.home / "all.html").read_text()
    methods = re.findall(r'"method": ?"([a-z-]+)"', (user.home / "all.json").read_text())
    assert methods == ["direct", "relay", "direct", "direct"]
    assert not has_relay(user)


def test_a_storm_leaves_out_only_the_faults_that_need_root(user):
    user.warren("local", "up")
    output = user.warren("storm", "--for", 8, "--rate", 200, "--seed", 1, "--json", "storm.json")
    assert "Leaving out the faults fill-disk, slow-disk and stall-disk" in output
    assert json.loads((user.home / "storm.json").read_text())["network"]["method"] == "relay"
    assert "only by root" in user.warren("storm", "--faults", "fill-disk", status=1)
    assert "only by root" in user.warren("chaos", "slow-disk", 1, "--for", 1, status=1)


@pytest.mark.parametrize("scope", [[], ["--one-way"], ["--one-way", "in"], ["--from", 2]], ids=str)
def test_a_partition_in_the_relay_lasts_until_it_is_healed(user, scope):
    user.warren("local", "up", "--relay")
    nodes = {pid for pid, line in user.processes().items() if line.startswith("server")}
    assert "in the relay" in user.warren("chaos", "partition", 3, *scope)
    wait_for(lambda: not is_healthy(user))
    confirm_seconds(1)
    user.warren("chaos", "heal")
    wait_for(lambda: is_healthy(user))
    confirm_seconds(3)
    assert len(nodes) == 3 and nodes < set(user.processes())


def test_latency_and_delays_add_up_and_the_latency_outlasts_a_restart(user):
    assert "delays each message by 20 ms" in user.warren("local", "up", "--latency", 20)
    assert confirm_seconds(1) >= 0.04
    assert "delayed by 15 ms ± 5 ms" in user.warren("chaos", "delay", "all", "--by", 15, "--jitter", 5)
    assert confirm_seconds(1) >= 0.06
    user.warren("local", "down")
    assert "delays each message by 20 ms" in user.warren("local", "up")
    user.warren("local", "up", "--no-relay")
    assert not has_relay(user)
    confirm_seconds(1)


def test_packet_loss_and_a_killed_relay_lose_no_message(user):
    user.warren("local", "up")
    user.warren("local", "load", "on")
    assert "The delay was healed" in user.warren("chaos", "delay", "all", "--loss", 1, "--for", 2)
    os.kill(next(pid for pid, line in user.processes().items() if line.startswith("local relay")), 9)
    wait_for(lambda: not is_healthy(user))
    assert "Restarted the relay" in user.warren("chaos", "heal")
    confirmed = user.load()["confirmed"]
    wait_for(lambda: user.load()["confirmed"] > confirmed + 100)
    assert " 0 lost" in user.warren("local", "load", "off")


def test_a_taken_port_is_reported_with_an_offset_that_works(user):
    with socket.create_server(("127.0.0.1", 5673 + OWN_OFFSET)):
        output = user.warren("demo", status=1)
        assert f"port {5673 + OWN_OFFSET} of node 2 is taken" in output and user.processes() == {}
        offset = re.search(r"set WARREN_PORT_OFFSET=(\d+)", output)[1]
        assert "The cluster is ready" in user.warren("local", "up", env={"WARREN_PORT_OFFSET": offset})
        # The cluster remembers its ports.
        wait_for(lambda: is_healthy(user))


@pytest.mark.skipif(os.geteuid() != 0, reason="sudo is root")
def test_nodes_and_files_stay_the_users_after_faults_under_sudo(user):
    user.warren("local", "up")
    output = user.sudo("failover", "--fault", "kill,partition,stall", "--report", "report.html")
    assert "kernel's packet filter" in " ".join(output.split())
    user.sudo("chaos", "kill-node", 2)
    user.sudo("chaos", "heal")
    assert [path for path in user.home.rglob("*") if path.lstat().st_uid != UID] == []
    assert len(user.processes()) == 3
    for pid in user.processes():
        with open(f"/proc/{pid}/status") as status:
            assert re.search(r"^Uid:(.*)", status.read(), re.MULTILINE)[1].split() == [str(UID)] * 4
    user.warren("local", "down")
    assert user.processes() == {}
    user.warren("local", "up", "--fresh")
