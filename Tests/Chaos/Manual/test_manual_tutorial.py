"""Runs the manual's commands for the local cluster, taken from their pages."""
import os
import re

import pytest
from manual import code_blocks, sections
from manual_shell import run

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a network namespace for the default ports needs root")


def test_tutorial_commands_succeed(tmp_path):
    steps = sections("tutorial")
    done = run([block for text in steps.values() for block in code_blocks(text, "sh")], tmp_path)
    assert "exit code 1" in done.stdout
    assert code_blocks(steps["4. Consume with an AMQP client"], "text")[0] in done.stdout
    assert "<svg" in (tmp_path / "failover.html").read_text()


def test_lost_disk_rehearsal_restores_all_replicas(tmp_path):
    done = run(code_blocks(sections("recovery")["Replace a lost disk"], "bash"), tmp_path)
    assert re.search(r"(?s)\b2/3\b.*\b3/3\b.*\bbefore\b.*\bduring\b", done.stdout)
