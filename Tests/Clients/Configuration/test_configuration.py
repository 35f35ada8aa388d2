"""Configuration files as the executable reads them."""
import json
import os
import re
import socket
import subprocess
import urllib.request

import pika
import pytest
from single import BINARY, free_port


def check(file, *options, **variables):
    """`warren config check`: exit code, lines of standard output, lines of standard error."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")}
    done = subprocess.run(
        [BINARY, "config", "check", "--config", file, *options], check=False, capture_output=True, text=True,
        env=clean | variables)
    return done.returncode, done.stdout.splitlines(), done.stderr.splitlines()


def test_later_sources_win(tmp_path):
    main, parts = tmp_path / "warren.conf", tmp_path / "conf.d"
    parts.mkdir()
    main.write_text("heartbeat = 10\ncluster_name = east\nchannel_max = 100\nnet_ticktime = 60\n")
    (parts / "20-b.conf").write_text("heartbeat = 30\n")
    (parts / "10-a.conf").write_text("heartbeat = 20\ndefault_pass = geheim\n")
    (parts / ".30-c.conf").write_text("no setting")
    (parts / "notes.txt").write_text("no setting")
    status, output, complaints = check(main, "--set", "frame_max=8192", WARREN_CHANNEL_MAX="200")
    assert output == [
        f"cluster_name = east  # {main}:2", f"default_pass = ********  # {parts}/10-a.conf:2",
        f"heartbeat = 30  # {parts}/20-b.conf:1", "channel_max = 200  # WARREN_CHANNEL_MAX",
        "frame_max = 8192  # --set"]
    assert len(complaints) == 1
    assert complaints[0].startswith(f"warning: {main}:4: net_ticktime has no effect: ")
    assert status == 0


def test_every_error_is_told(tmp_path):
    file = tmp_path / "warren.conf"
    file.write_text("heartbeat = many\nhartbeat = 10\nnonsense\n")
    status, output, complaints = check(file)
    assert (status, output) == (1, [])
    assert sorted(complaints) == [
        f"error: {file}:1: heartbeat = many: expected a number from 0 to 65535",
        f"error: {file}:2: unknown key 'hartbeat'; did you mean 'heartbeat'?",
        f"error: {file}:3: expected 'key = value', found 'nonsense'"]


def test_files_that_settings_name_are_read(tmp_path):
    file = tmp_path / "warren.conf"
    file.write_text(f"cluster.secret_file = {tmp_path}/secret\n")
    assert check(file) == (1, [], [f"error: cluster.secret_file = {tmp_path}/secret: cannot be read"])
    (tmp_path / "secret").write_text("a secret of enough letters for everybody\n")
    assert check(file)[0] == 0


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_files_are_read_as_editors_save_them(tmp_path, encoding, end):
    file = tmp_path / "warren.conf"
    text = "# caf\u00e9\n\nheartbeat = 30 \t\ncluster_name = 'caf\u00e9'  # 'x'"
    file.write_bytes(text.replace("\n", end).encode(encoding))
    assert check(file) == (
        0, [f"heartbeat = 30  # {file}:3", f"cluster_name = caf\u00e9  # {file}:4"], [])


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("name, text", [
    ("warren.conf", "# caf\u00e9\n"), ("advanced.config", "% caf\u00e9\n[]."), ("enabled_plugins", "% caf\u00e9\n[]."),
    ("password", "caf\u00e9"), ("definitions.json", '{"name": "caf\u00e9"}')])
def test_a_file_in_another_encoding_is_refused(tmp_path, encoding, name, text):
    file = tmp_path / "warren.conf"
    file.write_text(f"default_pass = $(<password)\nload_definitions = {tmp_path}/definitions.json")
    (tmp_path / "password").write_text("secret", "utf-16")
    (tmp_path / "definitions.json").write_text("{}", "utf-16")
    assert check(file)[0] == 0
    (tmp_path / name).write_text(text, encoding)
    status, _, errors = check(file)
    assert status == 1 and re.search(f"{name}:? is neither UTF-8 nor UTF-16 with a byte order mark", errors[0])


def test_a_path_is_resolved_as_the_kernel_resolves_it(tmp_path):
    (tmp_path / "real/inner").mkdir(parents=True)
    (tmp_path / "link").symlink_to("real/inner")
    (tmp_path / "real/warren.conf").write_text("heartbeat = 30\n")
    (tmp_path / "warren.conf").write_text("heartbeat = 10\n")
    assert check(tmp_path / "link/../warren.conf")[1][0].startswith("heartbeat = 30 ")


def test_a_value_may_stand_elsewhere(tmp_path):
    (tmp_path / "more").mkdir()
    (tmp_path / "more" / "a.conf").write_text("default_user = $(SHOP_USER)\ndefault_pass = x\n")
    (tmp_path / "name").write_text("east\n")
    file = tmp_path / "warren.conf"
    file.write_text("cluster_name = $(<name)\ninclude more/*.conf\n")
    assert check(file, SHOP_USER="ann") == (
        0, [f"cluster_name = east  # {file}:1", f"default_user = ann  # {tmp_path}/more/a.conf:1",
            f"default_pass = ********  # {tmp_path}/more/a.conf:2"], [])


def test_nodes_of_one_name_are_told_apart(tmp_path):
    file = tmp_path / "warren.conf"
    nodes = [f"cluster_formation.classic_config.nodes.{n} = rabbit@{host}" for n, host in enumerate(
        [socket.gethostname(), "elsewhere.example"], 1)]
    common = ["cluster.secret = sesame", "cluster.allow_unencrypted = true"]
    file.write_text("\n".join(nodes + common))
    assert check(file)[0] == 0
    file.write_text("\n".join(["node.name = rabbit", nodes[0].replace("@", "@not-"), nodes[1], *common]))
    status, _, complaints = check(file)
    assert status == 1 and len(complaints) == 1
    assert complaints[0].startswith(f"error: {file}:1: node.name = rabbit: this machine, ")


def has_ipv6():
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
            return True
    except OSError:
        return False


def test_a_port_alone_is_served_for_every_address(node):
    port, local = free_port(), free_port()
    one = node(f"listeners.tcp.all={port}", f"listeners.tcp.local=127.0.0.1:{local}", "management.tcp.ip=::")
    places = [("127.0.0.1", port), ("127.0.0.1", local)] + ([("::1", port)] if has_ipv6() else [])
    for host, number in places:
        pika.BlockingConnection(pika.ConnectionParameters(host, number)).close()
    if has_ipv6():
        urllib.request.urlopen(f"http://[::1]:{one.http}/metrics").close()
    _, overview = one.get("overview")
    assert {port, local} <= {listener["port"] for listener in overview["listeners"]}


def test_the_first_user_has_what_it_was_given(node):
    one = node("default_user_tags.monitoring=true", "default_permissions.configure=^shop")
    assert one.get("whoami")[1]["tags"] == ["monitoring"]
    channel = one.connect().channel()
    channel.queue_declare("shop.orders")
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
        channel.queue_declare("orders")


def test_the_log_is_json_where_it_is_told_to(node, tmp_path):
    file = tmp_path / "node.log"
    one = node("log.console.formatter=json", f"log.file={file}", "net_ticktime=60")
    lines = [json.loads(line) for line in one.text().splitlines()]
    assert all({"time", "level", "msg", "node", "module"} <= line.keys() for line in lines)
    warnings = [line["msg"] for line in lines if line["level"] == "warning"]
    assert any(text.startswith("--set: net_ticktime has no effect") for text in warnings)
    assert "--set: net_ticktime has no effect" in file.read_text()
