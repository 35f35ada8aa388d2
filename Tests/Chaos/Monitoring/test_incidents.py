"""Causes incidents, and checks that the API and `warren queue why` diagnose each one correctly.

Incidents of a single queue run concurrently, because each takes seconds to appear and must be distinguished from the
others. A full disk and a lost majority affect all queues, so they run afterwards.
"""
import base64
import datetime
import json
import re
import signal
import subprocess
import threading
import time
import urllib.request
import uuid

import pytest

from local_cluster import NODES, OFFSET, ask, connect, exchange, is_healthy, run, wait_for, warren
from machine import needs_root
from single import ROOT

TIMEOUT = 90
RATE = r"[\d.,]+ messages?/s"
SINCE = r" since (\d{4}-\d\d-\d\d )?\d\d:\d\d"


def await_cause(queue, cause, sentence, node, began=None):
    """Waits until the API and the command line report this cause. With `began`, they must also report its start."""
    result = None

    def matches(answer):
        return answer["cause"] == cause and re.fullmatch(sentence, answer["sentence"]) and (
            began is None or "since" in answer)

    def api():
        nonlocal result
        result = ask(f"queues/%2F/{queue}/why", node)
        return matches(result)

    def as_json():
        nonlocal result
        result = json.loads(warren("queue", "why", queue, "--format", "json", node=node).stdout)
        return matches(result) and result

    def as_text():
        nonlocal result
        result = warren("queue", "why", queue, node=node).stdout
        return re.fullmatch(sentence + (SINCE if began else f"({SINCE})?"), result.splitlines()[0])

    deadline = time.monotonic() + TIMEOUT
    for check in (api, as_text, as_json):
        while not check():
            assert time.monotonic() < deadline, f"node {node} does not say '{cause}: {sentence}', but {result}"
            time.sleep(0.25)
    assert result["findings"][0] == {key: value for key, value in result.items() if key != "findings"}
    # The metrics history has a sample every five seconds. An incident is dated to the last sample before it.
    assert began is None or began - 15 <= result["since"] / 1000 <= time.time() + 5
    return result


class Scenario:
    """One queue for each incident, with ten messages a second, and the faulty consumers."""

    QUEUES = {
        "deaf": {}, "slow": {}, "abandoned": {}, "single": {}, "stale": {"x-message-ttl": 500}, "capped": {},
        "poisoned": {"x-delivery-limit": 2}, "misrouted": {}, "healthy": {}}

    def __init__(self):
        self.tag, self.began, self.stopped = uuid.uuid4().hex[:8], time.time(), threading.Event()
        self.threads = []

    def name(self, what):
        return f"{what}-{self.tag}"

    def open(self):
        policy = {"pattern": f"^{self.name('capped')}$", "definition": {"max-length": 10}, "apply-to": "queues"}
        assert exchange(1, f"policies/%2F/{self.name('cap')}", json.dumps(policy).encode(), "PUT")[0] == 201
        with connect(1) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for queue, arguments in self.QUEUES.items():
                channel.queue_declare(self.name(queue), durable=True, arguments=arguments)
            channel.exchange_declare(self.name("orders"), "direct")
            channel.queue_bind(self.name("misrouted"), self.name("orders"), "order.paid")
            channel.basic_publish("", self.name("poisoned"), b"poison")
        self.start(self.publish)
        self.start(self.consume, "deaf", 2, 50, None)
        self.start(self.consume, "slow", 3, 10, 0.5)
        self.start(self.consume, "single", 1, 1, 0.25)
        self.start(self.consume, "poisoned", 2, 100, 0)
        self.start(self.consume, "healthy", 3, 100, 0)

    def start(self, work, *arguments):
        self.threads.append(threading.Thread(target=work, args=arguments, daemon=True))
        self.threads[-1].start()

    def publish(self):
        with connect(1) as connection:
            channel = connection.channel()
            while not self.stopped.is_set():
                for queue in self.QUEUES.keys() - {"misrouted"}:
                    channel.basic_publish("", self.name(queue), b"order")
                channel.basic_publish(self.name("orders"), "order.payed", b"order")
                connection.sleep(0.1)

    def consume(self, queue, node, prefetch, seconds):
        """Takes `seconds` to process each message. If `seconds` is None, it never acknowledges."""
        with connect(node) as connection:
            channel = connection.channel()
            channel.basic_qos(prefetch_count=prefetch)
            for method, _, body in channel.consume(self.name(queue), inactivity_timeout=0.2):
                if self.stopped.is_set():
                    return
                if body == b"poison":
                    channel.basic_reject(method.delivery_tag, requeue=True)
                elif method and seconds is not None:
                    time.sleep(seconds)
                    channel.basic_ack(method.delivery_tag)

    def close(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join(30)
        for path in [f"queues/%2F/{self.name(queue)}" for queue in self.QUEUES] + [
                f"exchanges/%2F/{self.name('orders')}", f"policies/%2F/{self.name('cap')}"]:
            exchange(1, path, method="DELETE")


@pytest.fixture(scope="class")
def scenario():
    run("Cluster/up")
    wait_for(is_healthy, TIMEOUT, "a healthy cluster")
    scenario = Scenario()
    try:
        scenario.open()
        yield scenario
    finally:
        scenario.close()


BACKLOG = rf"processes {RATE} while publishers send {RATE}\. The queue has had a backlog \(now [\d,]+ messages\)"
INCIDENTS = [
    ("deaf", "not_acknowledging", r"1 consumer is at its prefetch limit \(50\) and has not acknowledged"),
    ("slow", "slow_consumer", f"1 consumer {BACKLOG}"),
    ("abandoned", "no_consumer", r"[\d,]+ messages are ready, but the queue has had no consumers"),
    ("single", "prefetch_one", f"1 consumer with a prefetch of 1 {BACKLOG}"),
    ("stale", "expired",
     rf"The queue has been dropping {RATE} that expired \(message-ttl 500 ms, or a per-message TTL\)"),
    ("capped", "length_limit", f"Policy 'cap-MARK' has been dropping {RATE} at max-length 10"),
    ("poisoned", "poison_message", r"1 message that exceeded the delivery limit \(2\) has been parked"),
    ("misrouted", "unroutable",
     rf"This queue is bound with 'order\.paid', but exchange 'orders-MARK' has been unable to route {RATE} "
     r"with routing keys such as 'order\.payed'"),
]


class TestSideBySide:
    @pytest.mark.parametrize("queue, cause, sentence", INCIDENTS, ids=[cause for _, cause, _ in INCIDENTS])
    def test_every_node_names_the_incident(self, scenario, queue, cause, sentence):
        for node in NODES:
            await_cause(scenario.name(queue), cause, sentence.replace("MARK", scenario.tag), node, scenario.began)

    def test_healthy_queue_has_no_incident(self, scenario):
        for node in NODES:
            sentence = f"The queue is keeping up: it receives {RATE} and delivers {RATE}"
            result = await_cause(scenario.name("healthy"), "none", sentence, node)
            assert len(result["findings"]) == 1 and "since" not in result

    def test_routing_key_is_hidden_from_users_who_cannot_read_the_exchange(self, scenario):
        queue, cause, sentence = INCIDENTS[-1]
        await_cause(scenario.name(queue), cause, sentence.replace("MARK", scenario.tag), 1)
        user = scenario.name("watcher")
        account = json.dumps({"password": "secret", "tags": "monitoring"}).encode()
        assert exchange(1, f"users/{user}", account, "PUT")[0] == 201
        request = urllib.request.Request(f"http://127.0.0.1:{15672 + OFFSET}/api/queues/%2F/{scenario.name(queue)}/why")
        request.add_header("Authorization", "Basic " + base64.b64encode(f"{user}:secret".encode()).decode())
        with urllib.request.urlopen(request, timeout=20) as answer:
            result = answer.read().decode()
        assert exchange(1, f"users/{user}", method="DELETE")[0] == 204
        assert "unable to route" in result and "payed" not in result

    def test_start_time_is_printed_in_the_local_time_zone(self, scenario, monkeypatch):
        queue, cause, sentence = INCIDENTS[0]
        since = await_cause(scenario.name(queue), cause, sentence, 1, scenario.began)["since"]
        monkeypatch.setenv("TZ", "Asia/Kolkata")
        local = datetime.datetime.fromtimestamp(since / 1000, datetime.timezone(datetime.timedelta(hours=5.5)))
        assert warren("queue", "why", scenario.name(queue), node=1).stdout.splitlines()[0].endswith(f" {local:%H:%M}")


def test_diagnosis_of_a_missing_queue_fails(cluster):
    done = warren("queue", "why", "no such", check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == "warren: there is no queue 'no such' in virtual host '/'\n"


@needs_root
def test_disk_alarm_is_diagnosed(queue):
    began = time.time()
    filling = subprocess.Popen([ROOT / "Chaos/fill-disk", "3", "--for", "600"], stdout=subprocess.PIPE, text=True)
    try:
        # The script may first restart the node on a separate file system.
        assert "its disk is full" in next((line for line in filling.stdout if "full" in line), "")
        for node in NODES:
            await_cause(queue, "disk_alarm", r"A disk alarm on warren-3\S* has been blocking publishers", node, began)
    finally:
        filling.send_signal(signal.SIGINT)
        filling.communicate(timeout=60)
    for node in NODES:
        await_cause(queue, "none", "The queue is empty and idle", node)


def test_lost_majority_is_diagnosed(queue):
    began = time.time()
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    sentence = (
        r"warren-1\S* cannot reach warren-2\S* or warren-3\S*; they may still be serving\. "
        r"The queue has been unavailable through warren-1\S*")
    await_cause(queue, "minority", sentence, 1, began)
    run("Cluster/node", 2, "start")
    await_cause(queue, "none", "The queue is empty and idle", 1)


def test_a_node_without_a_majority_can_be_diagnosed(cluster):
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    wait_for(lambda: not ask("warren/health", 1)["in_majority"], what="the loss of the majority")
    done = warren("diagnose", "-", node=1)
    parts = {name.split("@")[0]: set(node) for name, node in json.loads(done.stdout)["nodes"].items()}
    assert parts == {"warren-1": {"status", "events", "configuration"}, "warren-2": set(), "warren-3": set()}
    assert "missing for warren-2" in done.stderr


def test_second_outage_has_its_own_start_time(alone, queue):
    """A node that resumes without a restart adds no mark to the metrics history, so its last mark is the old outage."""
    def marked_as_lost():
        marks = ask("warren/marks?age=60", 1)
        # A node that has no majority when it reports a loss names itself as the observer.
        unreachable_pattern = re.compile(r"became unreachable( from warren-1@\S+)?$")
        return {mark["node"].split("@")[0] for mark in marks if unreachable_pattern.search(mark["text"])}

    first = time.time()
    for node in (2, 3):
        run("Cluster/node", node, "pause")
    try:
        wait_for(lambda: marked_as_lost() == {"warren-2", "warren-3"}, what="the marks of the first outage")
        # Marks have a resolution of one second.
        wait_for(lambda: time.time() > first + 4)
    finally:
        for node in (2, 3):
            run("Cluster/node", node, "resume")
    wait_for(is_healthy, what="a healthy cluster")
    second = time.time()
    for node in (2, 3):
        run("Cluster/node", node, "kill")
    result = wait_for(lambda: (why := ask(f"queues/%2F/{queue}/why", 1))["cause"] == "minority" and why)
    assert result["since"] / 1000 >= int(second) - 1
