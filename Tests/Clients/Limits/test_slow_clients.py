"""Messages for a consumer that does not read its socket stay in the queue."""
import pytest
from channels import PERSISTENT, confirming, message_count, wait_for

MESSAGES = 64
BODY = bytes(1 << 20)


@pytest.mark.parametrize("auto_ack", [False, True])
def test_messages_for_a_consumer_that_does_not_read_stay_in_the_queue(connect, name, auto_ack):
    channel = confirming(connect(1))
    channel.queue_declare(name, durable=True)
    got = []
    slow = connect(2).channel()
    slow.basic_consume(name, lambda *delivery: got.append(delivery[3][:2]), auto_ack=auto_ack)
    for number in range(MESSAGES):
        channel.basic_publish("", name, b"%02d" % number + BODY, PERSISTENT)
    # The consumer's node and the socket buffers hold some of the messages.
    wait_for(lambda: message_count(channel, name) >= MESSAGES // 3, what="what was not read")
    wait_for(lambda: slow.connection.process_data_events(0.05) or len(got) == MESSAGES, what="all messages")
    assert got == [b"%02d" % number for number in range(MESSAGES)]
    channel.queue_delete(name)
