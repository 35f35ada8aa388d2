"""The scripts of the local cluster in unusual directories, environments and accounts."""
import base64
import hmac
import json
import os
import signal
import subprocess
import time

import pytest
from local_cluster import run
from machine import mounted, needs_root
from ordinary_user import OWN_OFFSET, UID, user  # noqa: F401
from single import ROOT


# ruff: noqa: F811


@pytest.fixture
def directory(tmp_path):
    """The scripts act on a cluster in this directory."""
    folder = tmp_path / "cluster"
    folder.mkdir()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("WARREN_CLUSTER_DIR", str(folder))
        patch.setenv("WARREN_PORT_OFFSET", str(OWN_OFFSET))
        yield folder
        run("Cluster/down")


def start_single_node(*arguments, **options):
    return run("Cluster/up", "--nodes", 1, *arguments, **options)


def test_fresh_keeps_the_directory_of_an_unused_node_number(directory):
    start_single_node()
    for name in ("node-1", "node-6"):
        (directory / name).mkdir(exist_ok=True)
        (directory / name / "file").touch()
    start_single_node("--fresh")
    assert list(directory.glob("*/file")) == [directory / "node-6/file"]


@needs_root
def test_fresh_replaces_a_cluster_that_has_filled_the_disk(directory):
    with mounted(directory, "-t", "tmpfs", "-o", "size=300m", "none", umount="--lazy", check=True):
        start_single_node()
        run("Cluster/down")
        with pytest.raises(OSError, match="No space"), (directory / "node-1/log").open("ab") as log:
            log.writelines(bytes(1 << 20) for _ in range(300))
        start_single_node("--fresh")
        run("Cluster/down")


@needs_root
def test_fresh_without_an_offset_returns_to_the_default_ports(directory):
    commands = "ip link set lo up; ./up --nodes 1; unset WARREN_PORT_OFFSET; ./up --nodes 1 --fresh; ./down"
    output = subprocess.check_output(["unshare", "--net", "sh", "-c", commands], cwd=ROOT / "Cluster", text=True)
    assert "127.0.0.1:5672 " in output


def test_custom_peer_port_does_not_change_the_other_ports(directory):
    extra = directory.parent / "own.conf"
    extra.write_text(f"cluster_formation.classic_config.nodes.1 = warren-1@127.0.0.1:{25677 + OWN_OFFSET}\n")
    start_single_node("--config", extra)
    run("Cluster/status")


def test_a_private_configuration_stays_private(directory):
    start_single_node()
    (directory / "node-1/warren.conf").chmod(0o600)
    start_single_node("--config", os.devnull)
    assert (directory / "node-1/warren.conf").stat().st_mode & 0o777 == 0o600


def test_the_scripts_log_in_with_the_token_in_the_environment(directory):
    def encode(value):
        raw = value if isinstance(value, bytes) else json.dumps(value).encode()
        return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()

    secret, key, extra = os.urandom(32), directory.parent / "key", directory.parent / "own.conf"
    key.write_text(json.dumps({"kty": "oct", "k": encode(secret)}))
    extra.write_text(
        f"auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = w\nauth_oauth2.signing_keys.own = {key}\n")
    claims = {"sub": "me", "aud": "w", "exp": int(time.time()) + 600, "scope": "w.tag:administrator w.read:*/*"}
    signing_input = f"{encode({'alg': 'HS256', 'kid': 'own'})}.{encode(claims)}"
    environment = {"WARREN_TOKEN": f"{signing_input}.{encode(hmac.digest(secret, signing_input.encode(), 'sha256'))}"}
    start_single_node("--config", extra, env=environment)
    assert "no queue 'absent'" in run("Cluster/leader", "absent", env=environment, check=False).stderr


def test_fault_under_nohup_survives_sighup(directory):
    start_single_node()
    with subprocess.Popen(["nohup", ROOT / "Chaos/pause-node", "1", "--for", "1"], stdout=subprocess.PIPE) as fault:
        assert b"is paused" in fault.stdout.readline()
        fault.send_signal(signal.SIGHUP)
        assert fault.wait(20) == 0


def test_fill_disk_accepts_a_duration_of_months(directory):
    assert "there is no cluster" in run("Chaos/fill-disk", 1, "--for", 9999999, check=False).stderr


def test_heal_ends_a_partition_through_sudo(user):
    rule = f'INPUT -m comment --comment "warren +{OWN_OFFSET} {user.cluster} ring;" -j DROP'
    tools = {"sudo": 'shift; "$@"', "iptables-save": f"echo '-A {rule}'", "iptables-restore": "/bin/cat >changes"}
    for name, text in tools.items():
        user.executable.with_name(name).write_text(f"#!/bin/sh\n{text}\n")
        user.executable.with_name(name).chmod(0o755)
    assert "Ended the network partition" in user.warren("chaos", "heal")
    assert f"-D {rule}" in (user.home / "changes").read_text()


def give_to_root(*paths):
    subprocess.run(["chown", "-R", "0:0", *paths], check=True)


@needs_root
def test_sudo_fills_and_frees_a_disk_that_root_has_created(user):
    user.warren("local", "up", "--nodes", 1)
    user.sudo("chaos", "slow-disk", 1, "--prepare")
    data = user.cluster / "node-1/data"
    (data / ".ballast").touch()
    give_to_root(data)
    assert "Freed the disk space" in user.sudo("chaos", "heal")
    give_to_root(data)
    assert "its disk is full" in user.sudo("chaos", "fill-disk", 1, "--for", 0.1)


@needs_root
def test_down_keeps_the_owners_on_a_file_system_that_the_user_has_mounted(user):
    user.warren("local", "up", "--nodes", 1)
    user.warren("local", "down")
    other, data = user.home / "other", user.cluster / "node-1/data"
    other.mkdir()
    (other / "file").touch()
    with mounted(data, "--bind", other):
        user.sudo("local", "down")
        assert (other / "file").stat().st_uid == 0


@needs_root
def test_root_uses_a_directory_that_its_owner_cannot_reach(directory):
    directory.parent.chmod(0o700)
    os.chown(directory, UID, UID)
    start_single_node()
