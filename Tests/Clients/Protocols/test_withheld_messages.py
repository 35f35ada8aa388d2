"""Messages whose converted headers are too large for a consumer of AMQP 0-9-1."""
import pathlib
import time

from amqp10 import data_message

pytest_plugins = ["amqp10"]


def processor_ticks(server):
    fields = pathlib.Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
    return int(fields[11]) + int(fields[12])


def test_a_withheld_message_is_converted_only_once(node, proton_connect):
    server = node()
    channel, client = server.connect().channel(), proton_connect(port=server.amqp)
    channel.queue_declare("q", durable=True)
    annotations = {f"x-{number}": number for number in range(20_000)}
    client.publish("/queues/q", *(data_message(b"%d" % number, annotations) for number in range(4)), b"small")
    start = processor_ticks(server)
    assert next(channel.consume("q", auto_ack=True, inactivity_timeout=30))[2] == b"small"
    ticks_after_conversion = processor_ticks(server)
    # The messages are requeued and assigned again after one second, and after three.
    time.sleep(4)
    assert processor_ticks(server) - ticks_after_conversion < ticks_after_conversion - start
    channel.cancel()
    assert [len(each.annotations) > 20_000 for each in client.take("/queues/q", 4)] == [True] * 4
