"""`warren chaos run`: a user's own command against a temporary cluster with faults."""
import os
import re
import signal
import subprocess
import sys

import pytest
from local_cluster import wait_for
from manual_site import blocks, sections
from ordinary_user import user  # noqa: F401
from single import BINARY


# ruff: noqa: F811


def test_the_command_gets_the_addresses_and_decides_the_exit_status(user):
    script = 'warren queue declare q && echo "$AMQP_URLS $MQTT_ADDRESSES"; exit 7'
    output = user.warren("chaos", "run", "--faults", "none", "--", "/bin/sh", "-c", script, status=7)
    assert re.search(r"(amqp://guest:guest@127\.0\.0\.1:\d+/,?){3} (127\.0\.0\.1:\d+,?){3}\n", output)
    assert user.processes() == {} and list(user.home.iterdir()) == []


def test_a_command_that_does_not_exist_is_named(user):
    assert "no-such-program" in user.warren("chaos", "run", "--", "no-such-program", status=127)
    assert user.processes() == {} and list(user.home.iterdir()) == []


def test_two_runs_with_one_seed_have_their_own_ports_and_the_same_faults(user):
    arguments = ["chaos", "run", "--seed", 5, "--calm", 0, "--faults", "kill,cut-node", "--", "/bin/sleep", 200]
    with user.start(*arguments) as first, user.start(*arguments) as second:
        try:
            lines = [[process.stdout.readline() for _ in range(3)] for process in (first, second)]
        finally:
            first.terminate()
            second.terminate()
        assert [first.wait(60), second.wait(60)] == [128 + signal.SIGTERM] * 2
    assert lines[0][0] != lines[1][0] and lines[0][1:] == lines[1][1:]
    assert user.processes() == {} and list(user.home.iterdir()) == []


def test_nothing_stays_after_a_run_that_was_killed(user):
    with user.start("chaos", "run", "--faults", "cut-node", "--calm", 0, "--", "/bin/sleep", 5) as process:
        assert "nodes are ready" in process.stdout.readline()
        process.stdout.readline()
        process.kill()
    wait_for(lambda: user.processes() == {} and list(user.home.iterdir()) == [])


@pytest.mark.parametrize("arguments", [[], ["--faults", "flood", "--", "true"], ["--faults", "ring", "--", "true"]])
def test_wrong_arguments_start_nothing(user, arguments):
    user.warren("chaos", "run", *arguments, status=64)
    assert list(user.home.iterdir()) == []


def test_the_example_of_the_manual(tmp_path):
    text = sections("failure-testing")["Test your own application"]
    (tmp_path / "test_orders.py").write_text(blocks(text, "python")[0])
    (tmp_path / "warren").symlink_to(BINARY)
    path = f"{tmp_path}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    done = subprocess.run(["bash", "-c", blocks(text, "sh")[0]], cwd=tmp_path, env=os.environ | {"PATH": path},
                          capture_output=True, text=True, timeout=200, check=False)
    assert done.returncode == 0 and "1 passed" in done.stdout, done.stdout + done.stderr
    assert re.search(r"exited with 0 after [1-9]\d* fault", done.stderr)
