"""A declaration that changes nothing writes nothing to disk, but still sees every completed deletion."""
import uuid

import pytest
from local_cluster import NODES, connect, http_port
from scraping import scrape_port, total


@pytest.fixture
def name(cluster):
    name = uuid.uuid4().hex
    yield name
    with connect(1) as connection:
        connection.channel().queue_delete(name)
        connection.channel().exchange_delete(name)


def declare(channel, name):
    channel.exchange_declare(name, "direct", durable=True)
    channel.queue_declare(name, durable=True)
    channel.queue_bind(name, name, "key")
    channel.exchange_bind(name, "amq.topic", name)


def bytes_written():
    return sum(total(scrape_port(http_port(node), "metrics")[0], "warren_log_written_bytes_total") for node in NODES)


@pytest.mark.parametrize("node", NODES)
def test_repeated_declarations_write_nothing(name, node):
    with connect(node) as connection:
        channel = connection.channel()
        declare(channel, name)
        before = bytes_written()
        for _ in range(500):
            declare(channel, name)
        # The nodes write a little by themselves. One entry for each round would take over 100 KB.
        assert bytes_written() - before < 20_000


def test_declaration_sees_a_deletion_through_another_node(name):
    with connect(1) as first, connect(2) as second, connect(3) as third:
        channels = [connection.channel() for connection in (first, second, third)]
        for channel in channels:
            channel.confirm_delivery()
        declare(channels[0], name)
        for turn in range(60):
            deleting, declaring = channels[turn % 3], channels[(turn + 1) % 3]
            if turn % 2:
                deleting.exchange_delete(name)
            else:
                deleting.queue_unbind(name, name, "key")
            declare(declaring, name)
            deleting.basic_publish(name, "key", b"", mandatory=True)
