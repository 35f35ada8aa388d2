"""Policies, limits, permissions and exchange types, set by RabbitMQ's management API and felt by pika."""
import pika
import pytest

from local_cluster import NODES

ANY = pika.BasicProperties()


@pytest.fixture
def host(api, management, name):
    """A virtual host of the test's own, which guest, who makes it, may use on all nodes."""
    assert api.put(f"vhosts/{name}", {"description": "a test's"}) == 201
    for node in NODES:
        api.wait(lambda: management(node).ask("GET", f"permissions/{name}/guest")[0] == 200)
    yield name
    api.delete(f"vhosts/{name}")


@pytest.fixture
def user(api, host):
    """A user who may do everything in the virtual host."""
    assert api.put(f"users/{host}", {"password": "secret", "tags": ""}) == 201
    assert api.put(f"permissions/{host}/{host}", {"configure": ".*", "write": ".*", "read": ".*"}) == 201
    yield host
    api.delete(f"users/{host}")


def refusal(error, action):
    """The code and text that `action` is refused with."""
    with pytest.raises(error) as caught:
        action()
    return caught.value.reply_code, caught.value.reply_text


def test_a_policy_is_kept_and_shown(api, connect, host):
    policy = {"pattern": "^q", "definition": {"max-length": 5}, "priority": 3, "apply-to": "queues"}
    assert api.put(f"policies/{host}/p", policy) == 201
    assert api.put(f"policies/{host}/p", policy) == 204
    assert api.get(f"policies/{host}/p") == {**policy, "vhost": host, "name": "p"}
    assert api.get(f"policies/{host}") == [{**policy, "vhost": host, "name": "p"}]
    assert api.put(f"operator-policies/{host}/o", {"pattern": "", "definition": {"max-length": 3}}) == 201
    connect(1, virtual_host=host).channel().queue_declare("queue", durable=True)
    queue = api.get(f"queues/{host}/queue")
    assert (queue["policy"], queue["operator_policy"]) == ("p", "o")
    assert queue["effective_policy_definition"] == {"max-length": 3}
    assert [found["name"] for found in api.get(f"parameters/operator_policy/{host}")] == ["o"]
    assert api.delete(f"policies/{host}/p") == 204
    assert api.delete(f"policies/{host}/p") == 404
    assert api.get(f"queues/{host}/queue")["policy"] is None


@pytest.mark.parametrize("definition, reason", [
    ({"max-length": -1}, "-1 is not a valid maximum length"),
    ({"ha-mode": "all"}, "are not recognised policy settings"),
    ({}, "no policy provided"),
])
def test_a_bad_policy_is_refused(api, host, definition, reason):
    status, body = api.ask("PUT", f"policies/{host}/p", {"pattern": "", "definition": definition})
    assert status == 400
    assert body["error"] == "bad_request" and reason in body["reason"]


def test_an_alternate_exchange_by_policy(api, connect, host):
    channel = connect(1, virtual_host=host).channel()
    channel.queue_declare("lost", durable=True)
    channel.queue_bind("lost", "amq.fanout")
    channel.exchange_declare("orders", "direct", durable=True)
    channel.confirm_delivery()
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish("orders", "nowhere", b"1", ANY, mandatory=True)
    definition = {"alternate-exchange": "amq.fanout"}
    api.put(f"policies/{host}/ae", {"pattern": "^orders$", "apply-to": "exchanges", "definition": definition})
    assert api.get(f"exchanges/{host}/orders")["policy"] == "ae"

    def is_routed():
        try:
            channel.basic_publish("orders", "nowhere", b"2", ANY, mandatory=True)
            return True
        except pika.exceptions.UnroutableError:
            return False

    api.wait(is_routed)


def test_global_parameters(api, name):
    assert api.put(f"global-parameters/{name}", {"value": {"a": [1, "two"]}}) == 201
    assert api.get(f"global-parameters/{name}") == {"name": name, "value": {"a": [1, "two"]}}
    assert name in [parameter["name"] for parameter in api.get("global-parameters")]
    assert api.delete(f"global-parameters/{name}") == 204
    assert api.ask("GET", f"global-parameters/{name}")[0] == 404


def test_queues_are_limited(api, connect, host):
    assert api.put(f"vhost-limits/{host}/max-queues", {"value": 1}) == 204
    assert api.get(f"vhost-limits/{host}") == [{"vhost": host, "value": {"max-queues": 1}}]
    connection = connect(2, virtual_host=host)
    connection.channel().queue_declare("a", durable=True)
    channel = connection.channel()
    assert refusal(pika.exceptions.ChannelClosedByBroker, lambda: channel.queue_declare("b", durable=True)) == (
        406, f"PRECONDITION_FAILED - cannot declare queue 'b': queue limit in vhost '{host}' (1) is reached")
    assert api.delete(f"vhost-limits/{host}/max-queues") == 204
    connection.channel().queue_declare("b", durable=True)


def test_connections_are_limited_in_the_whole_cluster(api, connect, host, user):
    api.put(f"vhost-limits/{host}/max-connections", {"value": 2})
    first = connect(1, virtual_host=host)
    connect(2, virtual_host=host)

    def refused(node, **options):
        try:
            connect(node, virtual_host=host, **options).close()
            return None
        except pika.exceptions.AMQPConnectionError as error:
            closed = error if isinstance(error, pika.exceptions.ConnectionClosedByBroker) else error.__cause__
            return closed.reply_code, closed.reply_text

    for node in NODES:
        assert api.wait(lambda: refused(node)) == (
            530, f"NOT_ALLOWED - access to vhost '{host}' refused for user 'guest': connection limit (2) is reached")
    first.close()
    api.wait(lambda: refused(3) is None)
    api.delete(f"vhost-limits/{host}/max-connections")
    api.put(f"user-limits/{user}/max-connections", {"value": 0})
    assert api.get(f"user-limits/{user}") == [{"user": user, "value": {"max-connections": 0}}]
    credentials = pika.PlainCredentials(user, "secret")
    assert api.wait(lambda: refused(1, credentials=credentials)) == (
        530, f"NOT_ALLOWED - connection refused for user '{user}': user connection limit (0) is reached")


def test_channels_of_a_user_are_limited(api, connect, host, user):
    api.put(f"user-limits/{user}/max-channels", {"value": 2})
    connection = connect(1, virtual_host=host, credentials=pika.PlainCredentials(user, "secret"))
    connection.channel().close()
    connection.channel()
    connection.channel()
    assert refusal(pika.exceptions.ConnectionClosedByBroker, connection.channel) == (
        530, f"NOT_ALLOWED - number of channels opened for user '{user}' has reached the maximum allowed user limit "
        "of 2")


def test_topic_permissions(api, connect, host, user):
    rights = {"exchange": "amq.topic", "write": "^{username}\\.", "read": "^news\\."}
    assert api.put(f"topic-permissions/{host}/{user}", rights) == 201
    assert api.get(f"topic-permissions/{host}/{user}") == [{**rights, "user": user, "vhost": host}]
    connection = connect(1, virtual_host=host, credentials=pika.PlainCredentials(user, "secret"))
    channel = connection.channel()
    channel.queue_declare("q", durable=True)
    channel.queue_bind("q", "amq.topic", "news.#")
    assert refusal(pika.exceptions.ChannelClosedByBroker, lambda: channel.queue_bind("q", "amq.topic", "#")) == (
        403, f"ACCESS_REFUSED - read access to topic '#' in exchange 'amq.topic' in vhost '{host}' refused for user "
        f"'{user}'")
    channel = connection.channel()
    channel.confirm_delivery()
    channel.basic_publish("amq.topic", f"{user}.a", b"")
    assert refusal(
        pika.exceptions.ChannelClosedByBroker, lambda: channel.basic_publish("amq.topic", "other", b"")) == (
        403, f"ACCESS_REFUSED - write access to topic 'other' in exchange 'amq.topic' in vhost '{host}' refused for "
        f"user '{user}'")
    assert api.delete(f"topic-permissions/{host}/{user}") == 204


def test_the_default_queue_type_of_a_virtual_host(api, connect, host):
    assert api.put(f"vhosts/{host}", {"default_queue_type": "classic"}) == 204
    assert api.get(f"vhosts/{host}")["default_queue_type"] == "classic"
    connect(1, virtual_host=host).channel().queue_declare("q", durable=True)
    assert api.get(f"queues/{host}/q")["arguments"] == {"x-queue-type": "classic"}
    assert api.ask("PUT", f"vhosts/{host}", {"default_queue_type": "stone"})[0] == 400


def test_a_consistent_hash_spreads_by_weight(connect, host):
    channel = connect(1, virtual_host=host).channel()
    channel.exchange_declare("hash", "x-consistent-hash", durable=True, arguments={"hash-header": "customer"})
    for queue, weight in (("a", "1"), ("b", "3")):
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "hash", weight)
    channel.confirm_delivery()
    for customer in range(200):
        channel.basic_publish("hash", "", b"", pika.BasicProperties(headers={"customer": str(customer % 100)}))
    counts = {queue: channel.queue_declare(queue, passive=True).method.message_count for queue in "ab"}
    assert sum(counts.values()) == 200
    assert 20 <= counts["a"] <= 80 and counts["a"] % 2 == 0
    assert refusal(pika.exceptions.ChannelClosedByBroker, lambda: channel.queue_bind("a", "hash", "x")) == (
        406, 'PRECONDITION_FAILED - The binding key must be an integer: <<"x">>')


def test_a_random_exchange_reaches_one_queue(connect, host):
    channel = connect(2, virtual_host=host).channel()
    channel.exchange_declare("any", "x-random", durable=True)
    for queue in "abc":
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "any")
    channel.confirm_delivery()
    for _ in range(60):
        channel.basic_publish("any", "key", b"")
    counts = [channel.queue_declare(queue, passive=True).method.message_count for queue in "abc"]
    assert sum(counts) == 60 and min(counts) > 0


def test_a_local_random_exchange_keeps_messages_on_their_node(connect, host):
    """Of the exclusive queues of three clients each gets what comes in where it is."""
    channels = {node: connect(node, virtual_host=host).channel() for node in (1, 2, 3)}
    channels[1].exchange_declare("near", "x-local-random", durable=True)
    queues = {node: channel.queue_declare("", exclusive=True).method.queue for node, channel in channels.items()}
    for node, channel in channels.items():
        channel.queue_bind(queues[node], "near", "")
        channel.confirm_delivery()
    for node, channel in channels.items():
        for _ in range(5 * node):
            channel.basic_publish("near", "key", b"", mandatory=True)
    counts = [channels[node].queue_declare(queues[node], passive=True).method.message_count for node in (1, 2, 3)]
    assert counts == [5, 10, 15]
    assert refusal(pika.exceptions.ChannelClosedByBroker, lambda: channels[1].queue_bind(queues[1], "near", "x")) == (
        406, "PRECONDITION_FAILED - Non empty binding 'x' key not permitted")


def test_a_recent_history_comes_with_the_binding(connect, host, api):
    channel = connect(1, virtual_host=host).channel()
    assert refusal(pika.exceptions.ChannelClosedByBroker, lambda: channel.exchange_declare(
        "chat", "x-recent-history", arguments={"x-recent-history-length": 0})) == (
        406, "PRECONDITION_FAILED - Invalid argument 0, 'x-recent-history-length' must be a positive integer")
    channel = connect(2, virtual_host=host).channel()
    channel.exchange_declare("chat", "x-recent-history", durable=True, arguments={"x-recent-history-length": 3})
    channel.confirm_delivery()
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish("chat", "room", b"0", mandatory=True)
    for number in range(1, 6):
        channel.basic_publish("chat", "room", b"%d" % number, pika.BasicProperties(message_id=str(number)))
    channel.basic_publish("chat", "room", b"x", pika.BasicProperties(headers={"x-recent-history-no-store": True}))

    def heard(queue):
        return [message[2] for message in iter(lambda: channel.basic_get(queue, auto_ack=True), (None, None, None))]

    for queue in "ab":
        channel.queue_declare(queue, durable=True)
    for _ in range(2):
        channel.queue_bind("a", "chat")
    method, properties, body = channel.basic_get("a", auto_ack=True)
    assert (method.exchange, method.routing_key, properties.message_id, body) == ("chat", "room", "3", b"3")
    channel.basic_publish("chat", "room", b"6")
    assert heard("a") == [b"4", b"5", b"6"]
    channel.exchange_declare("rooms", "direct", durable=True)
    channel.queue_bind("b", "rooms", "room")
    channel.exchange_bind("rooms", "chat")
    assert heard("b") == [b"4", b"5", b"6"]
    channel.exchange_delete("chat")
    assert {queue["name"] for queue in api.get(f"queues/{host}")} == {"a", "b"}


def test_a_recent_history_has_a_dead_letter_once(connect, host, api):
    """However often it is published until its queue has room."""
    channel = connect(1, virtual_host=host).channel()
    channel.exchange_declare("dead", "x-recent-history", durable=True)
    channel.queue_declare("full", durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.queue_bind("full", "dead")
    channel.confirm_delivery()
    channel.basic_publish("", "full", b"first")
    channel.queue_declare("work", durable=True, arguments={"x-dead-letter-exchange": "dead", "x-message-ttl": 0})
    channel.basic_publish("", "work", b"letter")
    channel.connection.sleep(2.5)
    assert channel.basic_get("full", auto_ack=True)[2] == b"first"
    api.wait(lambda: channel.basic_get("full", auto_ack=True)[2] == b"letter")
    channel.queue_declare("late", durable=True)
    channel.queue_bind("late", "dead")
    assert channel.basic_get("late", auto_ack=True)[2] == b"letter"
    assert channel.basic_get("late", auto_ack=True)[2] is None


def test_nobody_sees_the_blind_copies(connect, host):
    channel = connect(3, virtual_host=host).channel()
    for queue in "abc":
        channel.queue_declare(queue, durable=True)
    channel.confirm_delivery()
    headers = {"CC": ["b"], "BCC": ["c"], "other": 1}
    channel.basic_publish("", "a", b"x", pika.BasicProperties(headers=headers, message_id="m"))
    for queue in "abc":
        _, properties, body = next(iter(channel.consume(queue, inactivity_timeout=10)))
        channel.cancel()
        assert (body, properties.headers, properties.message_id) == (b"x", {"CC": ["b"], "other": 1}, "m")


def test_an_unknown_exchange_type_is_refused(connect, host):
    channel = connect(1, virtual_host=host).channel()
    assert refusal(pika.exceptions.ChannelClosedByBroker, lambda: channel.exchange_declare("x", "x-delayed")) == (
        406, "PRECONDITION_FAILED - unknown exchange type 'x-delayed'")
