"""Real STOMP clients while a node is killed: stomp.py, and the manual's chat page in Chromium."""
import functools
import http.server
import json
import ssl
import subprocess
import sys
import threading

import manual
import pytest
import stomp
from cluster_state import leader
from local_cluster import CLUSTER, NODES, OFFSET, ask, exchange, run, wait_for
from single import ROOT
from stomp_wire import local_port

pytest_plugins = ["browsing"]


class Recorder(stomp.ConnectionListener):
    """Acknowledges every message, and records what the server sends."""

    def __init__(self, connection):
        self.connection, self.receipts, self.bodies, self.errors = connection, set(), [], []
        connection.set_listener("recorder", self)

    def on_receipt(self, frame):
        self.receipts.add(frame.headers["receipt-id"])

    def on_message(self, frame):
        self.bodies.append(frame.body)
        self.connection.ack(frame.headers["ack"])

    def on_error(self, frame):
        self.errors.append(frame)


def stomp_py(transport, nodes):
    """Returns a connection of stomp.py that tries the nodes in this order."""
    addresses = [("127.0.0.1", local_port({"tcp": 61612, "tls": 61600, "ws": 15710}[transport], node, OFFSET))
                 for node in nodes]
    if transport == "ws":
        return stomp.WSStompConnection(addresses, vhost="/", ws_path="/ws", prefer_localhost=False)
    connection = stomp.Connection12(addresses, vhost="/", prefer_localhost=False, try_loopback_connect=False)
    if transport == "tls":
        connection.set_ssl(addresses, ca_certs=str(CLUSTER / "tls/cluster.pem"), ssl_version=ssl.PROTOCOL_TLS_CLIENT)
    return connection


@pytest.mark.parametrize("transport", ["tcp", pytest.param("tls", marks=pytest.mark.long), "ws"])
def test_stomp_py_loses_nothing_when_its_node_is_killed(queue, transport):
    """The publisher is connected to the leader. It reconnects, and resends the messages that have no receipt."""
    victim, destination = leader(queue), f"/amq/queue/{queue}"
    others = [node for node in NODES if node != victim]
    # Over TLS, stomp.py 9.0 does not notice that its server has died.
    publisher = Recorder(stomp_py("tcp" if transport == "tls" else transport, [victim, *others]))
    consumer = Recorder(stomp_py(transport, others[::-1]))
    bodies = [str(number) for number in range(300)]

    def send(batch):
        for body in batch:
            publisher.connection.send(destination, body, persistent="true", receipt=body)

    for client in (publisher, consumer):
        client.connection.connect("guest", "guest", wait=True)
    consumer.connection.subscribe(destination, "1", ack="client-individual")
    send(bodies[:100])
    wait_for(lambda: len(publisher.receipts) == 100, what="the first receipts")
    send(bodies[100:200])
    run("Cluster/node", victim, "kill")
    wait_for(lambda: not publisher.connection.transport.io_thread.is_alive(), what="the end of the connection")
    publisher.connection.connect("guest", "guest", wait=True)
    send([body for body in bodies if body not in publisher.receipts])
    wait_for(lambda: publisher.receipts == set(bodies) == set(consumer.bodies), what="all receipts and messages")
    assert consumer.connection.is_connected() and publisher.errors == consumer.errors == []
    assert [consumer.bodies.count(body) for body in bodies[:100]] == [1] * 100
    for client in (publisher, consumer):
        client.connection.disconnect()


def test_the_example_of_the_manual_runs(cluster):
    [program] = manual.code_blocks(manual.page("stomp"), "python")
    for node in NODES:
        program = program.replace(str(61612 + node), str(local_port(61612, node, OFFSET)))
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert exchange(1, "queues/%2F/greetings", method="DELETE")[0] == 204
    assert (done.returncode, done.stdout) == (0, "received: hello\n"), done.stderr


@pytest.fixture
def chat_page():
    """Serves docs/examples, and returns the address of the chat page."""
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=ROOT / "docs/examples")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/chat.html"
        server.shutdown()


def chat_queues():
    return [each["name"] for each in ask("queues") if each["name"].startswith("chat.")]


def test_the_chat_continues_when_the_leader_of_its_queues_is_killed(cluster, chat_page, browser, page):
    """Alice is connected to the node that is killed, and Bob to another one."""
    tabs, sent = {}, []
    for name, nodes in (("alice", (1, 3)), ("bob", (2, 3))):
        browser.switch_to.new_window("tab")
        servers = ",".join(f"ws://127.0.0.1:{15710 + node + OFFSET}/ws" for node in nodes)
        browser.get(f"{chat_page}?name={name}&servers={servers}")
        page.until(lambda: page.text("#status").startswith("Connected"))
        tabs[name] = browser.current_window_handle

    def say(name, text):
        browser.switch_to.window(tabs[name])
        page.find("#text").send_keys(text + "\n")
        sent.append(f"{name}: {text}")

    def await_messages_in_all_tabs():
        for tab in tabs.values():
            browser.switch_to.window(tab)
            page.until(lambda: sorted(page.text("#messages").splitlines()) == sorted(sent))

    queues = wait_for(lambda: len(found := chat_queues()) == 2 and found, what="a queue for each tab")
    try:
        for queue in queues:
            exchange(1, f"queues/quorum/%2F/{queue}/transfer", json.dumps({"node": "1"}).encode())
            wait_for(lambda queue=queue: leader(queue) == 1, what="node 1 as the leader")
        say("alice", "grüß dich: <b>Bob</b>")
        await_messages_in_all_tabs()
        # The node is paused first, so that both messages are in flight when it is killed.
        run("Cluster/node", 1, "pause")
        say("alice", "are you there?")
        say("bob", "still here")
        run("Cluster/node", 1, "kill")
        say("alice", "good")
        say("bob", "nothing was lost")
        await_messages_in_all_tabs()
        browser.switch_to.window(tabs["alice"])
        assert str(15713 + OFFSET) in page.text("#status") and page.errors() == []
    finally:
        for tab in tabs.values():
            browser.switch_to.window(tab)
            browser.get("about:blank")
        for queue in queues:
            exchange(2, f"queues/%2F/{queue}", method="DELETE")
