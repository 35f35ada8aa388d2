"""A message that is published through one node right after a declaration through another is stored if confirmed.

WARREN_NEW_QUEUES sets the number of queues (200), and WARREN_LONGEST_CUT the longest link cut in seconds (2).
"""
import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from channels import PERSISTENT
from local_cluster import NODES, connect, run
from machine import needs_root

QUEUES = int(os.environ.get("WARREN_NEW_QUEUES", "200"))
LONGEST_CUT = int(os.environ.get("WARREN_LONGEST_CUT", "2"))
CLIENTS = 4


def declare_and_publish(client):
    """Returns the queues whose message was confirmed. A node that is cut off may refuse either step."""
    confirmed, channels = [], []
    for number in range(client, QUEUES, CLIENTS):
        if not channels:
            channels = [connect(node, heartbeat=0).channel() for node in (1, 2 + client % 2)]
            channels[1].confirm_delivery()
        try:
            channels[0].queue_declare(f"new-{number}", durable=True)
            channels[1].basic_publish("", f"new-{number}", b"x", PERSISTENT)
            confirmed.append(f"new-{number}")
        except pika.exceptions.NackError:
            pass
        except (pika.exceptions.ChannelClosedByBroker, pika.exceptions.ConnectionClosedByBroker):
            close(channels)
    close(channels)
    return confirmed


def close(channels):
    while channels:
        connection = channels.pop().connection
        if connection.is_open:
            connection.close()


def cut_pairs(done):
    """Cuts the links of random node pairs, one second apart, until `done` is set. Returns the number of cuts."""
    rng, cuts = random.Random(1), 0
    while not cuts or not done.wait(1):
        node, other = rng.sample(NODES, 2)
        run("Chaos/partition", node, "--from", other, "--for", rng.randint(1, LONGEST_CUT))
        cuts += 1
    return cuts


@pytest.mark.parametrize("links", [
    pytest.param("whole", marks=pytest.mark.long), pytest.param("cut", marks=needs_root)])
def test_confirmed_messages_of_new_queues_are_stored(alone, links):
    done = threading.Event()
    with ThreadPoolExecutor(CLIENTS + 1) as pool:
        cuts = pool.submit(cut_pairs, done) if links == "cut" else None
        try:
            confirmed = [queue for part in pool.map(declare_and_publish, range(CLIENTS)) for queue in part]
        finally:
            done.set()
    run("Cluster/up")
    with connect(1) as connection:
        channel = connection.channel()
        missing = [queue for queue in confirmed if not channel.queue_declare(queue, passive=True).method.message_count]
    print(f"{len(confirmed)} of {QUEUES} confirmed, {len(missing)} not there, {cuts.result() if cuts else 0} cuts")
    assert not missing
    assert confirmed if cuts else len(confirmed) == QUEUES
