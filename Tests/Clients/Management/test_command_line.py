"""What an operator types: `warren …` against the cluster under test."""
import fcntl
import json
import os
import pty
import re
import select
import shlex
import struct
import subprocess
import termios
import time

import pytest

from command_line import command_examples, fine, listed, refused, warren
from conftest import take
from local_cluster import NODES, http_port, wait_for
from single import BINARY, free_port


@pytest.fixture
def queue(name):
    fine("queue", "declare", name)
    yield name
    warren("queue", "delete", name)


def test_a_message_from_exchange_to_queue(connect, queue):
    exchange = queue + "-x"
    fine("exchange", "declare", exchange, "--type", "topic", "--arguments", '{"note": 1}')
    try:
        found = next(one for one in listed("exchange", "list", "--vhost", "/") if one["name"] == exchange)
        assert (found["type"], found["durable"], found["arguments"]) == ("topic", True, {"note": 1})
        assert "was not routed" in refused("exchange", "publish", exchange, "a.b", "--payload", "lost")
        fine("binding", "add", exchange, queue, "--key", "a.*")
        bindings = [one["routing_key"] for one in listed("binding", "list") if one["source"] == exchange]
        assert bindings == ["a.*"]
        fine("exchange", "publish", exchange, "a.b", "--payload", "one", "--properties", '{"message_id": "m1"}')
        fine("exchange", "publish", "", queue, typed="two\n")

        first, second = listed("queue", "peek", queue, "--count", "9")
        assert (first["payload"], first["exchange"], first["routing_key"]) == ("one", exchange, "a.b")
        assert first["properties"] == {"message_id": "m1"}
        assert (second["payload"], second["exchange"], second["message_count"]) == ("two\n", "", 0)
        table = fine("queue", "peek", queue, "--truncate", "2").splitlines()
        assert len(table) == 2 and table[0].split()[-1] == "payload" and table[1].endswith("on")

        bodies = [body for _, _, body in take(connect(2).channel(), queue, 2)]
        assert bodies == [b"one", b"two\n"]
        fine("binding", "delete", exchange, queue, "--key", "a.*")
        assert "there is no binding" in refused("binding", "delete", exchange, queue, "--key", "a.*")
    finally:
        fine("exchange", "delete", exchange)
    assert refused("exchange", "delete", exchange) == f"there is no exchange '{exchange}' in virtual host '/'"


def test_looking_does_not_count_as_a_failed_delivery(connect, name):
    fine("queue", "declare", name, "--arguments", '{"x-delivery-limit": 1}')
    try:
        fine("exchange", "publish", "", name, "--payload", "kept")
        for _ in range(4):
            assert [one["payload"] for one in listed("queue", "peek", name)] == ["kept"]
        assert [body for _, _, body in take(connect().channel(), name, 1)] == [b"kept"]
    finally:
        assert warren("queue", "delete", name)[:2] == (0, "")


def test_exchanges_are_bound_to_exchanges(name):
    for exchange in (name, name + "-2"):
        fine("exchange", "declare", exchange, "--type", "headers")
    arguments = ("--to", "exchange", "--arguments", '{"x-match": "any", "a": 1}')
    fine("binding", "add", name, name + "-2", *arguments)
    assert "there is no binding" in refused("binding", "delete", name, name + "-2", "--to", "exchange")
    assert "in use" in refused("exchange", "delete", name, "--if-unused")
    fine("binding", "delete", name, name + "-2", *arguments)
    for exchange in (name, name + "-2"):
        fine("exchange", "delete", exchange, "--if-unused")


def test_users_and_what_they_may_do(queue, name):
    user = name + "-user"
    fine("user", "add", user, "--tags", "management", typed="secret\n")
    try:
        assert refused("user", "add", user, "other") == f"user '{user}' already exists"
        login = (user, "secret")
        assert refused("queue", "peek", queue, login=login) == "Access refused."
        fine("permission", "set", user, "", "", "^nothing$")
        assert "read access to queue" in refused("queue", "peek", queue, login=login)
        assert "access to exchange 'amq.default'" in refused(
            "exchange", "publish", "", queue, "--payload", "x", login=login)
        fine("permission", "set", user, "", "", ".*")
        assert listed("queue", "peek", queue, login=login) == []
        rights = next(one for one in listed("permission", "list", "--vhost", "/") if one["user"] == user)
        assert (rights["configure"], rights["write"], rights["read"]) == ("", "", ".*")

        fine("user", "set-tags", user, "monitoring", "policymaker")
        fine("user", "change-password", user, "changed")
        assert "refuses user or password" in refused("vhost", "list", login=login)
        fine("vhost", "list", login=(user, "changed"))
        found = next(one for one in listed("user", "list") if one["name"] == user)
        assert found["tags"] == ["monitoring", "policymaker"]

        fine("permission", "set-topic", user, "amq.topic", "^a", "^b")
        topics = [one for one in listed("permission", "list-topic") if one["user"] == user]
        assert [(one["exchange"], one["write"], one["read"]) for one in topics] == [("amq.topic", "^a", "^b")]
        fine("permission", "delete-topic", user, "amq.topic")
        fine("permission", "delete", user)
        assert "there is no permission" in refused("permission", "delete", user)
    finally:
        fine("user", "delete", user)
    assert refused("user", "delete", user) == f"there is no user '{user}'"


def test_virtual_hosts_policies_and_limits(name):
    fine("vhost", "add", name, "--description", "a test's")
    try:
        assert next(one for one in listed("vhost", "list") if one["name"] == name)["description"] == "a test's"
        definition = '{"max-length": 3}'
        fine("policy", "set", "short", "^q", definition, "--vhost", name, "--apply-to", "queues", "--priority", "2")
        policy, = listed("policy", "list", "--vhost", name)
        assert (policy["definition"], policy["apply-to"], policy["priority"]) == ({"max-length": 3}, "queues", 2)
        fine("policy", "set", "hard", "^q", definition, "--vhost", name, "--operator")
        assert [one["name"] for one in listed("policy", "list", "--vhost", name, "--operator")] == ["hard"]
        fine("policy", "delete", "short", "--vhost", name)
        assert "there is no policy 'short'" in refused("policy", "delete", "short", "--vhost", name)

        fine("limit", "set", "vhost", name, "max-queues", "7")
        assert {"vhost": name, "value": {"max-queues": 7}} in listed("limit", "list", "vhost")
        fine("limit", "delete", "vhost", name, "max-queues")
        assert name not in fine("limit", "list", "vhost")
    finally:
        fine("vhost", "delete", name)
    assert refused("vhost", "delete", name) == f"there is no virtual host '{name}'"


def test_clients_are_listed_and_closed(connect, queue):
    connection = connect(2, client_properties={"connection_name": queue})
    connection.channel().basic_consume(queue, lambda *_: None)
    found, = (one for one in listed("connection", "list", node=2) if one.get("user_provided_name") == queue)
    assert any(one["connection_details"]["name"] == found["name"] for one in listed("connection", "channels", node=2))
    assert any(one["queue"]["name"] == queue for one in listed("connection", "consumers", node=2))
    fine("connection", "close", found["name"], node=2)
    assert "there is no connection" in refused("connection", "close", "nobody", node=2)


def test_the_quorum_is_told_without_a_login(queue):
    """A script that stops nodes may know an old password."""
    code, output, complaint = warren("check", "quorum", login=("guest", "wrong"))
    assert (code, output, complaint) in [
        (0, "ok\n", ""), (1, "", "warren: queues would lose their quorum\n")]


@pytest.mark.parametrize("check", ["alive", "ready", "alarms", "ports", "config"])
def test_every_node_is_well(check):
    for node in NODES:
        assert fine("check", check, node=node) == "ok\n"


def test_exit_codes(queue):
    usage = subprocess.run([BINARY, "queue", "show"], capture_output=True, check=False)
    assert usage.returncode == 64
    assert subprocess.run(
        [BINARY, "policy", "set", "a", "b", "no json"], capture_output=True, check=False).returncode == 64
    gone = subprocess.run(
        [BINARY, "queue", "list", "--node", f"127.0.0.1:{free_port()}"], capture_output=True, check=False)
    assert gone.returncode == 69 and b"no node answers" in gone.stderr
    assert "there is no queue 'no such'" in refused("queue", "peek", "no such")
    assert "inequivalent arg" in refused("queue", "declare", queue, "--arguments", '{"x-max-length": 1}')


def test_top_prints_one_screen_without_a_terminal(connect, queue):
    channel = connect().channel()
    screen = subprocess.Popen(
        [BINARY, "top", "--interval", "2", "--node", f"http://127.0.0.1:{http_port(1)}"], stdout=subprocess.PIPE,
        text=True)
    # Some of them between its two looks.
    while screen.poll() is None:
        channel.basic_publish("", queue, b"x")
        time.sleep(0.01)
    lines = screen.stdout.read().splitlines()
    assert screen.returncode == 0 and "\x1b" not in "".join(lines)
    assert sum(line.startswith("up ") for line in lines) == len(NODES)
    ready, _, coming, going, _, _ = next(line for line in lines if line.endswith(" " + queue)).split()
    assert int(ready) > 0 and 0 < int(coming) < 1_000 and int(going) == 0


class Screen:
    """A command with a terminal of its own."""

    def __init__(self, *command):
        self.leader, follower = pty.openpty()
        self.before = termios.tcgetattr(follower)
        fcntl.ioctl(follower, termios.TIOCSWINSZ, struct.pack("HHHH", 12, 70, 0, 0))
        self.follower = follower
        self.process = subprocess.Popen(command, stdin=follower, stdout=follower, stderr=follower)
        self.text = ""

    def read_until(self, pattern):
        """What is drawn from now on, up to the pattern."""
        deadline = time.monotonic() + 15
        self.text = ""
        while not re.search(pattern, self.text):
            assert time.monotonic() < deadline, self.text
            if select.select([self.leader], [], [], 0.1)[0]:
                self.text += os.read(self.leader, 65_536).decode(errors="replace")
        return self.text

    def type(self, keys):
        os.write(self.leader, keys)

    def settings(self):
        return termios.tcgetattr(self.follower)

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.leader)
        os.close(self.follower)


@pytest.mark.parametrize("end", [b"q", b"\x03", "signal"])
def test_top_is_live_and_gives_the_terminal_back(queue, end):
    screen = Screen(BINARY, "top", "--interval", "0.2", "--node", f"http://127.0.0.1:{http_port(1)}")
    try:
        screen.read_until(r"sort \(by rate\)")
        assert screen.settings() != screen.before
        screen.type(b"s")
        frames = screen.read_until(r"sort \(by ready\)").split("\x1b[1;1H")
        frame = next(one for one in frames if "sort (by ready)" in one)
        lines = [re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", line) for line in re.split(r"\x1b\[\d+;1H", frame)]
        assert 9 <= len(lines) <= 12 and all(len(line) <= 70 for line in lines)
        if end == "signal":
            screen.process.terminate()
        else:
            screen.type(end)
        screen.read_until(r"\x1b\[\?1049l")
        assert screen.process.wait(10) == 0
        assert screen.settings() == screen.before
    finally:
        screen.close()


def test_top_and_status_have_pages(name):
    fine("vhost", "add", name)
    try:
        for number in range(7):
            fine("queue", "declare", f"zzz-{number}", "--vhost", name)
        whole = listed("status")
        names = [(one["vhost"], one["name"]) for one in whole["queues"]]
        assert len(names) == whole["queue_count"] and "page" not in whole
        second = listed("status", "--page", "2", "--page-size", "3")
        assert [(one["vhost"], one["name"]) for one in second["queues"]] == names[3:6]
        assert second["healthy"] and second["verdict"] == whole["verdict"]
        last = fine("status", "--page", "1000000", "--page-size", "3")
        assert re.search(r"^page (\d+) of \1, of \d+ queues", last, re.MULTILINE)
        wait_for(lambda: "last 10 min" in fine("status", "--page", "1000000", "--page-size", "3"), 60)
        printed = fine("top", "--interval", "0.1", "--page", "2", "--page-size", "3").splitlines()
        assert printed[-4].split()[:2] == ["ready", "unacked"]
        assert warren("status", "--page", "0")[0] == warren("top", "--page-size", "501")[0] == 64
        screen = Screen(BINARY, "top", "--interval", "3600", "--node", f"http://127.0.0.1:{http_port(1)}")
        try:
            screen.read_until(r"page 1 of \d+")
            screen.type(b"sss\x1b[C")
            screen.read_until(r"\(by name\)   n p page 2 of")
            # The page comes at once, not after the interval.
            screen.type(b"G")
            screen.read_until(re.escape(max(queue for _, queue in names)[:5]))
        finally:
            screen.close()
    finally:
        fine("vhost", "delete", name)


# MARK: Help


def commands():
    """The options of each command, by the words that call it."""
    dump = json.loads(subprocess.run([BINARY, "--experimental-dump-help"], capture_output=True, check=True).stdout)
    found = {}

    def visit(command, words):
        subcommands = [one for one in command.get("subcommands", []) if one["commandName"] != "help"]
        # The local cluster starts some hidden commands for its own use.
        if words in (("local",), ("chaos",)):
            subcommands = [one for one in subcommands if one["shouldDisplay"]]
        for one in subcommands:
            visit(one, (*words, one["commandName"]))
        if not subcommands:
            found[words] = {
                "--" + name["name"] for argument in command.get("arguments", [])
                for name in argument.get("names", []) if name["kind"] == "long"}

    visit(dump["command"], ())
    return found


def test_every_command_has_an_example():
    known, shown = commands(), set()
    for example in command_examples():
        words = shlex.split(example.partition(" -- ")[0])
        if words[0].startswith("--"):
            continue
        command = tuple(words[:2]) if tuple(words[:2]) in known else tuple(words[:1])
        assert command in known, example
        shown.add(command)
        assert {word for word in words if word.startswith("--")} <= known[command], example
    assert shown == set(known)


@pytest.mark.parametrize("typed, offered", [("warren exch", ["exchange"]), ("warren queue pe", ["peek"])])
def test_bash_completes_commands(typed, offered):
    script = subprocess.run(
        [BINARY, "--generate-completion-script", "bash"], capture_output=True, text=True, check=True).stdout
    words = typed.split()
    script += f"""
COMP_LINE={shlex.quote(typed)} COMP_POINT={len(typed)} COMP_WORDS=({typed}) COMP_CWORD={len(words) - 1}
_warren warren {words[-1]} {words[-2]}
printf '%s\\n' "${{COMPREPLY[@]}}"
"""
    done = subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True)
    assert [line.strip() for line in done.stdout.splitlines()] == offered


@pytest.mark.parametrize("shell", ["zsh", "fish"])
def test_other_shells_have_completions_too(shell):
    script = subprocess.run(
        [BINARY, "--generate-completion-script", shell], capture_output=True, text=True, check=True).stdout
    assert "exchange" in script and "peek" in script
