"""Small operations on pika connections and channels, for any broker."""
import pika

from waiting import waiter

PERSISTENT = pika.BasicProperties(delivery_mode=2)
wait_for = waiter(10, pause=0.02)


def confirming(connection):
    channel = connection.channel()
    channel.confirm_delivery()
    return channel


def message_count(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


def drain_bodies(channel, queue):
    """Removes all messages from a queue, and returns their bodies."""
    found = []
    while True:
        method, _, body = channel.basic_get(queue, auto_ack=True)
        if method is None:
            return found
        found.append(body)


def publish_and_close(connection, key, bodies, properties=PERSISTENT, exchange=""):
    """Publishes the bodies, each with a confirm, and closes the connection."""
    channel = confirming(connection)
    for body in bodies:
        channel.basic_publish(exchange, key, body, properties)
    connection.close()


def publish_in_transaction(connection, queue, bodies):
    """Publishes without properties on a new channel, and waits for the disk only once."""
    channel = connection.channel()
    channel.tx_select()
    for body in bodies:
        channel.basic_publish("", queue, body)
    channel.tx_commit()


def publish_operation(key, **properties):
    """Returns an operation that publishes an empty message to `amq.topic` on a channel."""
    return lambda channel: channel.basic_publish("amq.topic", key, b"", pika.BasicProperties(**properties))


def declare(channel, arguments, queue="q"):
    channel.queue_declare(queue, durable=True, arguments=arguments)


def declare_operation(name):
    """Returns an operation that declares this queue on a channel."""
    return lambda channel: channel.queue_declare(name, durable=True)


def numbered(start, end):
    return [b"%d" % number for number in range(start, end)]
