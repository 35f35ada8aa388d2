"""Small operations on pika connections and channels, for any broker."""
import pika

from waiting import waiter

PERSISTENT = pika.BasicProperties(delivery_mode=2)
wait_for = waiter(10, pause=0.02)


def confirming(connection):
    channel = connection.channel()
    channel.confirm_delivery()
    return channel


def count(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


def bodies(channel, queue):
    """All messages of a queue, which is empty afterwards."""
    found = []
    while True:
        method, _, body = channel.basic_get(queue, auto_ack=True)
        if method is None:
            return found
        found.append(body)
