"""The `stomp.*` and `web_stomp.*` settings, and `warren bench --stomp`."""
import base64
import contextlib
import json
import subprocess

import pytest
from local_cluster import NODES, OFFSET, amqp_port
from single import BINARY, free_port
from stomp_wire import Stomp, WebSocketStream, local_port
from websocket import ABNF


@pytest.fixture
def start_node(node):
    """Starts a node with the user alice. Its methods `stomp` and `web_stomp` open connections."""
    with contextlib.ExitStack() as opened:
        def start(*settings):
            port, web = free_port(), free_port()
            server = node(
                f"stomp.listeners.tcp.1=127.0.0.1:{port}", "web_stomp.tcp.ip=127.0.0.1", f"web_stomp.tcp.port={web}",
                *settings)
            server.put("vhosts/shop", {})
            server.put("users/alice", {"password": "secret", "tags": ""})
            server.put("permissions/shop/alice", {"configure": ".*", "write": ".*", "read": ".*"})
            server.stomp = lambda: opened.enter_context(contextlib.closing(Stomp.open(port)))
            server.web_stomp = lambda **options: opened.enter_context(
                contextlib.closing(Stomp(WebSocketStream(f"ws://127.0.0.1:{web}/ws", **options))))
            return server

        yield start


def test_stomp_listeners_are_closed_by_default(node):
    listeners = {each["protocol"] for each in node().get("overview")[1]["listeners"]}
    assert "amqp" in listeners and not [name for name in listeners if "stomp" in name or "web" in name]


def test_an_implicit_connect_uses_the_default_login(start_node):
    server = start_node(
        "stomp.implicit_connect=true", "stomp.default_user=alice", "stomp.default_pass=secret",
        "stomp.default_vhost=shop")
    server.stomp().publish("/queue/q", b"x", user_id="alice")
    assert server.get("queues/shop/q")[0] == 200


def test_the_topic_exchange_can_be_changed(start_node):
    client = start_node("stomp.default_topic_exchange=amq.direct").stomp().login().subscribe("/topic/a")
    client.publish("/exchange/amq.direct/a", b"x")
    assert client.message()["destination"] == "/topic/a"


def test_a_nack_can_discard_by_default(start_node):
    client = start_node("stomp.default_nack_requeue=false").stomp().login()
    client.subscribe("/queue/q", ack="client", prefetch_count=1).publish("/queue/q", b"1", b"2")
    client.settle("NACK", client.message())
    assert client.message().body == b"2"


def test_the_frame_limits_can_be_lowered(start_node):
    server = start_node("stomp.max_frame_size=2000", "stomp.max_frame_size_unauthenticated=500")
    assert server.stomp().try_login(padding="x" * 1000)["message"] == "Frame too large"
    client = server.stomp().login()
    client.publish("/queue/q", b"x" * 1500)
    client.send("SEND", body=b"x" * 2001, destination="/queue/q")
    assert client.error()["message"] == "Frame too large"


def test_the_server_header_can_be_hidden(start_node):
    assert "server" not in start_node("stomp.hide_server_info=true").stomp().login().connected.headers


def test_websocket_frames_can_be_binary(start_node):
    assert start_node("web_stomp.ws_frame=binary").web_stomp().login().stream.opcodes == [ABNF.OPCODE_BINARY]


@pytest.mark.parametrize("is_on, answer", [("true", "CONNECTED"), ("false", "ERROR")])
def test_login_by_authorization_header_needs_use_http_auth(start_node, is_on, answer):
    header = "Authorization: Basic " + base64.b64encode(b"alice:secret").decode()
    client = start_node(f"web_stomp.use_http_auth={is_on}", "stomp.default_pass=wrong").web_stomp(header=[header])
    assert client.try_login(login=None, passcode=None, host="shop").command == answer


@pytest.mark.parametrize("name, answer", [("localhost", "CONNECTED"), ("rebound.example", "ERROR")])
def test_only_a_local_page_can_log_in_as_guest(start_node, name, answer):
    client = start_node().web_stomp(origin=f"http://{name}:8000", host=f"{name}:15674")
    assert client.try_login().command == answer


def bench(*options):
    command = [BINARY, "bench", "--amqp", f"amqp://127.0.0.1:{amqp_port(1)}", "--seconds", "0.5", "--warmup", "0"]
    return subprocess.run([*command, *options], capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize("load", [
    "", "--queues 4 --publishers 2 --consumers 2 --ack-every 7", "--window 0 --no-ack --rate 1000",
    "--backlog 20 --size 600000"])
def test_the_benchmark_accounts_for_every_message(tmp_path, load):
    addresses = ",".join(f"127.0.0.1:{local_port(61612, node, OFFSET)}" for node in NODES)
    done = bench("--stomp", addresses, "--json", tmp_path / "report.json", *load.split())
    assert done.returncode == 0 and "over STOMP" in " ".join(done.stdout.split()), done.stdout + done.stderr
    report = json.loads((tmp_path / "report.json").read_text())
    assert (report["ok"], report["scenario"]["protocol"]) == (True, "stomp")
    assert report["end_to_end_latency"]["count"] > 0


@pytest.mark.parametrize("options, status, complaint", [
    (["--stomp", "127.0.0.1"], 64, "--stomp"),
    (["--stomp", "127.0.0.1:1", "--compare", "amqp://127.0.0.1:1"], 64, "--compare-stomp"),
    (["--stomp", f"127.0.0.1:{amqp_port(1)}"], 69, "cannot connect with STOMP")], ids=["port", "compare", "protocol"])
def test_the_benchmark_reports_a_wrong_address(options, status, complaint):
    done = bench(*options)
    assert done.returncode == status and complaint in done.stderr, done.stderr


def test_a_text_message_may_carry_a_binary_body(start_node):
    client = start_node().web_stomp().login()
    client.subscribe("/queue/q")
    client.stream.websocket.send(b"SEND\ndestination:/queue/q\n\n\xff\xfe\0", ABNF.OPCODE_TEXT)
    assert client.message().body == b"\xff\xfe"
