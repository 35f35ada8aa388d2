"""AMQP 1.0 links stay attached when the leader of their queue is killed."""
import json
import threading

import pytest
from amqp10 import data_message, queue_address
from local_cluster import OFFSET, ask, exchange, run, wait_for
from proton.handlers import MessagingHandler
from proton.reactor import Container

# The node that the clients connect to, which is never killed.
SURVIVOR = 1


class Traffic(MessagingHandler):
    """One sender and two receivers on their own thread. `faults` collects unexpected events and credit violations."""

    BACKLOG, CREDIT = 200, 7

    def __init__(self, address):
        super().__init__(prefetch=0)
        self.address, self.faults = address, []
        self.sent, self.accepted, self.received = 0, 0, []
        self.granted, self.transfers = {}, {}
        self.is_sending = self.is_running = True
        self.thread = threading.Thread(target=Container(self).run, daemon=True)
        self.thread.start()

    def on_start(self, event):
        def connect():
            return event.container.connect(f"amqp://guest:guest@127.0.0.1:{5671 + SURVIVOR + OFFSET}", reconnect=False)

        self.sender = event.container.create_sender(connect(), self.address)
        self.receivers = [event.container.create_receiver(connect(), self.address, name=name) for name in "ab"]
        for receiver in self.receivers:
            self.granted[receiver.name] = self.transfers[receiver.name] = 0
        self.on_timer_task(event)

    def on_timer_task(self, event):
        """Credit is renewed only here, and only when it is used up, so that a transfer beyond it is noticed."""
        if not self.is_running:
            for link in self.sender, *self.receivers:
                link.connection.close()
            return
        for receiver in self.receivers:
            if self.transfers[receiver.name] == self.granted[receiver.name]:
                self.granted[receiver.name] += self.CREDIT
                receiver.flow(self.CREDIT)
        for _ in range(2 * self.CREDIT):
            if self.is_sending and self.sender.credit and self.sent - len(self.received) < self.BACKLOG:
                self.sender.send(data_message(b"%d" % self.sent))
                self.sent += 1
        event.container.schedule(0.01, self)

    def on_message(self, event):
        name = event.receiver.name
        self.received.append(int(bytes(event.message.body)))
        self.transfers[name] += 1
        if self.transfers[name] > self.granted[name]:
            self.faults.append(f"transfer {self.transfers[name]} with credit for {self.granted[name]}")

    def on_accepted(self, event):
        self.accepted += 1

    def record_fault(self, event):
        if self.is_running:
            self.faults.append(str(event))

    on_rejected = on_released = on_disconnected = record_fault
    on_link_closing = on_link_error = on_session_closing = on_session_error = record_fault
    on_connection_closing = on_connection_error = record_fault

    def await_progress(self):
        """Waits until each link has moved more messages than its credit allowed before."""
        target_count, transfers = self.accepted + 50, {
            name: count + self.CREDIT for name, count in self.granted.items()}
        wait_for(
            lambda: self.faults or self.accepted > target_count and all(self.transfers[n] > transfers[n] for n in "ab"),
            what="traffic on every link")
        assert not self.faults

    def stop(self):
        self.is_running = False
        self.thread.join(20)


@pytest.mark.parametrize("kills", [4, pytest.param(20, marks=pytest.mark.long)])
def test_links_lose_nothing_and_keep_their_credit_while_the_leader_is_killed(queue, kills):
    path = f"queues/%2F/{queue}"
    names = sorted(node["name"] for node in ask("nodes", SURVIVOR))

    def try_to_make_leader(node):
        if ask(path, SURVIVOR).get("leader") == names[node - 1]:
            return True
        exchange(SURVIVOR, f"queues/quorum/%2F/{queue}/transfer", json.dumps({"node": names[node - 1]}).encode())
        return False

    traffic = Traffic(queue_address(queue))
    try:
        wait_for(lambda: traffic.received or traffic.faults, what="the first message")
        for kill in range(kills):
            victim = 2 + kill % 2
            wait_for(lambda victim=victim: try_to_make_leader(victim), what=f"the leadership of node {victim}")
            traffic.await_progress()
            run("Cluster/node", victim, "kill")
            traffic.await_progress()
            run("Cluster/node", victim, "start")
        traffic.is_sending = False
        wait_for(
            lambda: traffic.faults or traffic.accepted == traffic.sent <= len(traffic.received), what="every message")
        wait_for(lambda: traffic.faults or ask(path, SURVIVOR).get("messages") == 0, what="an empty queue")
        assert not traffic.faults
        assert sorted(traffic.received) == list(range(traffic.sent))
    finally:
        traffic.stop()
