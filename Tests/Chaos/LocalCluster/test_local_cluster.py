"""`warren demo`, `warren local` and `warren chaos` for a user who has only the executable."""
import json
import os
import re
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from builds import names_the_build
from local_cluster import wait_for
from machine import mounted, needs_root
from ordinary_user import OWN_OFFSET, UID, await_command, user  # noqa: F401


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


def test_demo_leaves_a_load_running_and_its_suggested_commands_work(user):
    output = user.warren("demo")
    assert "no confirmed message was lost in 4 trials" in " ".join(output.split()) and names_the_build(output)
    assert "<svg" in (user.cluster / "failover-report.html").read_text()
    assert "relay" not in output and has_relay(user)
    assert len(output.splitlines()) <= 24 and "was killed" in output and "was paused" in output
    address = f"http://127.0.0.1:{15670 + OWN_OFFSET}/"
    assert address in output and address in user.warren("local", "ui", "status")
    hints = re.findall(r"^   warren (.*?)   ", output, re.MULTILINE)
    assert hints == ["chaos kill-leader warren.load", "chaos heal", "local status", "local load", "local down"]
    effect = user.warren(*hints[0].split())
    assert re.search(r"The load waited at most .* for a confirm.* 0 lost", effect) and names_the_build(effect)
    assert "Restarted node" in user.warren(*hints[1].split())
    wait_for(lambda: is_healthy(user))
    assert names_the_build(user.warren("local", "load", "off"))
    totals = user.load()
    assert not totals["running"] and totals["delivered"] >= totals["confirmed"] > 0 == totals["lost"]
    assert "The load is on" in user.warren("local", "load", "on")
    user.warren(*hints[4].split(), "--delete")
    assert user.processes() == {} and not user.cluster.exists()


def test_a_demo_needs_three_nodes_and_commands_find_the_cluster_without_its_offset(user):
    user.warren("local", "up", "--nodes", 1)
    assert "needs three nodes" in user.warren("demo", status=1)
    del user.environment["WARREN_PORT_OFFSET"]
    user.warren("queue", "declare", "found")
    assert "found" in user.warren("local", "status")


def test_partition_ends_when_all_processes_are_killed(user):
    user.warren("local", "up", "--relay")
    user.warren("chaos", "partition", 1)
    for process in user.processes():
        os.kill(process, 9)
    wait_for(lambda: not user.processes())
    assert "The cluster is ready" in user.warren("local", "up", env={"WARREN_START_TIMEOUT": "20"})


def test_the_load_notices_a_missing_message(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "load", "on")
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", 5672 + OWN_OFFSET)) as connection:
        next(connection.channel().consume("warren.load", auto_ack=True))
    assert re.search(r" [1-9]\d* (lost|not delivered)", user.warren("local", "load", "off", status=1))


@pytest.mark.long
def test_failover_measures_four_faults_and_keeps_the_relay_that_the_partition_needs(user):
    user.warren("local", "up")
    faults = "kill,partition,pause,stop"
    output = user.warren("failover", "--fault", faults, "--json", "all.json", "--report", "all.html")
    assert "Warren's relay, which also cut the network" in " ".join(output.split())
    assert "relay" in (user.home / "all.html").read_text()
    methods = re.findall(r'"method": ?"([a-z-]+)"', (user.home / "all.json").read_text())
    assert methods == ["relay"] * 4 and output.count("restarting the nodes") == 1 and has_relay(user)


@pytest.mark.long
def test_a_storm_leaves_out_only_the_faults_that_need_root(user):
    user.warren("local", "up")
    output = user.warren("storm", "--for", 8, "--rate", 200, "--seed", 1, "--json", "storm.json")
    assert "Leaving out the faults fill-disk, slow-disk, stall-disk, power and power-all" in output
    assert json.loads((user.home / "storm.json").read_text())["network"]["method"] == "relay"
    assert "only by root" in user.warren("storm", "--faults", "fill-disk", status=1)
    assert "only by root" in user.warren("chaos", "slow-disk", 1, "--for", 1, status=1)
    assert "only by root" in user.warren("chaos", "cut-power", 1, status=1)


@pytest.mark.parametrize("scope", [
    [], ["--one-way"], *(pytest.param(each, marks=pytest.mark.long) for each in (["--one-way", "in"], ["--from", 2]))
], ids=str)
def test_a_partition_in_the_relay_lasts_until_it_is_healed(user, scope):
    user.warren("local", "up", "--relay")
    nodes = {pid for pid, line in user.processes().items() if line.startswith("server")}
    assert "in the relay" in user.warren("chaos", "partition", 3, *scope)
    wait_for(lambda: not is_healthy(user))
    assert "a network fault has been injected" in user.warren("local", "status", status=None)
    confirm_seconds(1)
    user.warren("chaos", "heal")
    wait_for(lambda: is_healthy(user))
    assert "network fault" not in user.warren("local", "status", status=None)
    confirm_seconds(3)
    assert len(nodes) == 3 and nodes < set(user.processes())


def test_latency_and_delays_add_up_and_the_latency_survives_a_restart(user):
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
        offset = re.search(r"export WARREN_PORT_OFFSET=(\d+)", output)[1]
        assert "The cluster is ready" in user.warren("local", "up", env={"WARREN_PORT_OFFSET": offset})
        # The cluster remembers its ports.
        wait_for(lambda: is_healthy(user))


@needs_root
def test_user_still_owns_nodes_and_files_after_faults_under_sudo(user):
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


def run_concurrently(function, commands):
    with ThreadPoolExecutor(len(commands)) as pool:
        list(pool.map(lambda words: function(*words), commands))


def test_nodes_that_start_at_once_share_one_relay(user):
    user.warren("local", "up", "--relay")
    for _ in range(3):
        user.warren("local", "down")
        run_concurrently(user.warren, [("local", "node", node, "start", "--no-wait") for node in (1, 2, 3, 1)])
        recorded_pid = int((user.cluster / "relay/relay.pid").read_text().split()[0])
        assert user.processes()[recorded_pid].startswith("local relay") and len(user.processes()) == 4


def test_files_that_do_not_belong_to_the_cluster_are_kept(user):
    user.warren("local", "up", "--nodes", 1, "--relay")
    (user.cluster / "relay/main.go").touch()
    user.warren("local", "up", "--nodes", 1, "--fresh")
    user.warren("local", "down")
    assert "not temporary" in user.warren("local", "reap", status=1)
    assert (user.cluster / "relay/main.go").exists()


@needs_root
def test_down_recovers_the_data_from_a_disk_image_after_interrupted_commands(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("queue", "declare", "kept")
    node = user.cluster / "node-1"
    user.sudo("chaos", "slow-disk", 1, "--prepare")
    run_concurrently(user.sudo, [("local", "down")] * 4)
    user.sudo("chaos", "slow-disk", 1, "--prepare")
    # Simulate a reboot, and an interrupted move of the data.
    subprocess.run(["umount", node / "data"], check=True)
    (node / "disk.mount").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "none", node / "disk.mount"], check=True)
    user.sudo("local", "down")
    assert not list(node.glob("disk.*"))
    user.warren("local", "up")
    assert "kept" in user.warren("local", "status")


@needs_root
def test_a_disk_that_was_left_frozen_is_reported_to_a_user_who_cannot_thaw_it(user):
    user.warren("local", "up", "--nodes", 1)
    with user.start_sudo("chaos", "slow-disk", 1, "--stall", "--for", 100) as fault:
        next(line for line in fault.stdout if "stalls" in line)
        fault.kill()
    for command in (("chaos", "heal"), ("local", "down")):
        assert "stays frozen until root runs warren chaos heal" in user.warren(*command, status=1)
    assert "thawed" in user.sudo("chaos", "heal")


@needs_root
def test_healing_ends_a_power_cut_whose_command_was_killed(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("queue", "declare", "kept")
    with user.start_sudo("chaos", "cut-power", 1, "--for", "2m") as fault:
        next(line for line in fault.stdout if "Cut the power" in line)
        fault.kill()
    assert "has power again" in user.sudo("chaos", "heal")
    assert "kept" in user.warren("local", "status")


@needs_root
def test_a_partition_is_healed_under_another_name_of_the_directory(user):
    user.warren("local", "up")
    (user.home / "link").symlink_to(user.cluster)
    user.sudo("chaos", "partition", 1, env={"WARREN_CLUSTER_DIR": f"{user.home}/link/"})
    assert "Ended the network partition" in user.sudo("chaos", "heal")


@needs_root
def test_sudo_runs_the_command_of_chaos_run_as_the_user(user):
    shared_directory = user.home.parent / "tmp"
    (shared_directory / "warren-XXXXXX").mkdir(parents=True)
    shared_directory.chmod(0o1777)
    os.chown(shared_directory / "warren-XXXXXX", UID + 1, UID + 1)
    assert user.sudo(
        "chaos", "run", "--faults", "none", "--", "id", "-ru", env={"TMPDIR": shared_directory}) == f"{UID}\n"


def test_invalid_configuration_is_reported_and_changes_nothing(user):
    environment = {"WARREN_CLUSTER_DIR": str(user.home / "c #2")}
    (user.home / "own.conf").write_text("heartbeat = 5\nnosuch.key = 1\n")
    try:
        user.warren("local", "up", "--nodes", 1, env=environment)
        output = user.warren("local", "up", "--config", "own.conf", status=1, env=environment)
        assert output == "warren: own.conf:2: unknown key 'nosuch.key'\n"
        user.warren("chaos", "kill-node", "warren-1", env=environment)
        assert "it is ready" in user.warren("chaos", "heal", env=environment)
    finally:
        user.warren("local", "down", env=environment)


@needs_root
def test_user_mounted_data_directory_can_be_filled_but_not_frozen_or_powered_off(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "down")
    with mounted(user.cluster / "node-1/data", "-t", "tmpfs", "-o", "size=1m", "none") as data:
        assert "its disk is full" in await_command(user.start_sudo("chaos", "fill-disk", 1, "--for", 1), 0)
        assert "cannot freeze" in await_command(user.start_sudo("chaos", "slow-disk", 1, "--for", 1), 1)
        assert "not Warren's own image" in await_command(user.start_sudo("chaos", "cut-power", 1), 1)
        assert "not on the image" in await_command(user.start_sudo("local", "shut-down-disk", data), 1)
        assert not list(user.cluster.glob("node-1/disk.*"))
        user.sudo("local", "down")
        assert not data.is_mount()


@needs_root
def test_a_file_system_that_others_use_is_neither_filled_nor_emptied(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "down")
    with (
        mounted(user.cluster.parent / "other disk", "-t", "tmpfs", "-o", "size=1m", "none") as other,
        mounted(user.cluster / "node-1/data", "--bind", other),
    ):
        (other / "kept").touch()
        assert "mounted elsewhere too" in await_command(user.start_sudo("chaos", "fill-disk", 1, "--for", 1), 1)
        user.sudo("local", "up", "--fresh", "--nodes", 1)
        assert [file.name for file in other.iterdir()] == ["kept"]


@needs_root
def test_bind_mount_from_a_hidden_file_system_is_not_filled(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "down")
    with mounted(user.cluster.parent / "host", "-t", "tmpfs", "-o", "size=1m", "none") as host:
        (host / "volume").mkdir()
        with mounted(user.cluster / "node-1/data", "--bind", host / "volume"):
            subprocess.run(["umount", host], check=True)
            assert "mounted elsewhere too" in await_command(user.start_sudo("chaos", "fill-disk", 1, "--for", 1), 1)


@needs_root
def test_a_mount_that_hides_an_image_does_not_replace_its_data(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "down")
    user.sudo("chaos", "slow-disk", 1, "--prepare")
    with mounted(user.cluster / "node-1/data", "-t", "tmpfs", "-o", "size=1m", "none") as data:
        user.sudo("local", "down")
        assert (data / "store").exists() and not data.is_mount()


@needs_root
def test_disk_fault_ends_when_another_command_removes_the_disk_image(user):
    """The cluster directory is a tmpfs, so that a failing test cannot freeze the machine's disk."""
    user.cluster.mkdir(parents=True)
    with mounted(user.cluster, "-t", "tmpfs", "-o", f"size=600m,uid={UID}", "none", umount="--recursive", check=True):
        user.warren("local", "up", "--nodes", 1)
        user.warren("local", "down")
        with user.start_sudo("chaos", "slow-disk", 1, "--for", 20) as fault:
            wait_for(lambda: list(user.cluster.glob("node-1/disk.img*")))
            user.sudo("local", "down")
            assert "cannot freeze" not in fault.stdout.read()
        assert not list(user.cluster.glob("node-1/disk.*"))


@needs_root
def test_a_killed_run_under_sudo_leaves_no_mount(user):
    with user.start_sudo("chaos", "run", "--faults", "fill-disk", "--calm", 60, "--", "sleep", 5) as process:
        output = ""
        while "nodes are ready" not in output:
            assert (line := process.stdout.readline()), output
            output += line
        process.kill()
    wait_for(lambda: user.processes() == {} and list(user.home.iterdir()) == [])
