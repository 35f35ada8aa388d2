"""The class `tx`: publishes and acknowledgements that count together."""
import pytest

from broker import bodies, closing, get, is_empty, refused, take, wait_for

pytestmark = pytest.mark.delivery


def test_publishes_arrive_with_the_commit(channel, queue, connect):
    name, other = queue(), connect().channel()
    channel.tx_select()
    for body in (b"1", b"2"):
        channel.basic_publish("", name, body)
    assert is_empty(other, name)
    channel.tx_commit()
    assert bodies(take(other, name, 2)) == [b"1", b"2"]


def test_rollback_drops_publishes(channel, queue, connect):
    name = queue()
    channel.tx_select()
    channel.basic_publish("", name, b"dropped")
    channel.tx_rollback()
    channel.basic_publish("", name, b"kept")
    channel.tx_commit()
    assert bodies(take(connect().channel(), name, 1)) == [b"kept"]


def test_acks_count_with_the_commit(channel, queue, publish, connect):
    name = queue()
    publish(name, b"1", b"2")
    channel.tx_select()
    channel.basic_ack(get(channel, name).tag)
    channel.tx_commit()
    channel.basic_ack(get(channel, name).tag)
    channel.close()
    other = connect().channel()
    assert bodies(take(other, name, 1)) == [b"2"] and is_empty(other, name)


def test_after_a_rollback_a_message_can_be_acknowledged_again(channel, queue, publish, connect):
    name = queue()
    publish(name, b"x")
    channel.tx_select()
    message = get(channel, name)
    channel.basic_ack(message.tag)
    channel.tx_rollback()
    channel.basic_ack(message.tag)
    channel.tx_commit()
    channel.close()
    assert is_empty(connect().channel(), name)


def test_nacks_count_with_the_commit(channel, queue, publish, connect):
    name, other = queue(), connect().channel()
    publish(name, b"x")
    channel.tx_select()
    channel.basic_nack(get(channel, name).tag)
    assert is_empty(other, name)
    channel.tx_commit()
    assert get(other, name).redelivered


@pytest.mark.parametrize("method", ["tx_commit", "tx_rollback"])
def test_without_select_it_is_406_to(channel, method):
    with refused(406, "PRECONDITION_FAILED - channel is not transactional"):
        getattr(channel, method)()


def test_select_twice_is_fine(channel):
    channel.tx_select()
    channel.tx_select()
    channel.tx_commit()


def test_select_after_confirm_is_406(channel):
    channel.confirm_delivery()
    with refused(406, "PRECONDITION_FAILED - cannot switch from confirm to tx mode"):
        channel.tx_select()


def test_a_closed_channel_rolls_back(channel, queue, connect):
    name = queue()
    channel.tx_select()
    channel.basic_publish("", name, b"x")
    channel.close()
    assert is_empty(connect().channel(), name)


def test_mandatory_messages_come_back_with_the_commit(channel, name):
    returned = []
    channel.add_on_return_callback(lambda *arguments: returned.append(arguments[-1]))
    channel.tx_select()
    channel.basic_publish("", name, b"x", mandatory=True)
    channel.connection.sleep(0.2)
    assert returned == []
    channel.tx_commit()
    wait_for(lambda: returned == [b"x"], connection=channel.connection)


def test_publish_to_a_missing_exchange_closes_a_transactional_channel(channel, name):
    channel.tx_select()
    with refused(404):
        channel.basic_publish(name, "", b"x")
        closing(channel)
