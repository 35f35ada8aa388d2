"""News of the cluster, for whoever binds a queue to `amq.rabbitmq.event`: built in here, a plugin of RabbitMQ."""
import pytest

from broker import path, wait_for


@pytest.fixture
def news(broker, http, channel, name):
    """Waits for as many events as are expected that have `name` in their headers; no others may come between them."""
    if http.request("GET", path("exchanges", "/", "amq.rabbitmq.event"))[0] == 404:
        assert not broker.is_warren, "Warren has no exchange amq.rabbitmq.event"
        pytest.skip("rabbitmq_event_exchange is not enabled")
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, "amq.rabbitmq.event", "#")
    seen = []

    def told(*expected):
        def look():
            # To the end: the other cases make news, too, and faster than one message a look.
            while len(seen) < len(expected):
                method, properties, body = channel.basic_get(queue, auto_ack=True)
                if method is None:
                    return False
                if name in repr(properties.headers):
                    assert properties.headers["timestamp_in_ms"] > 0 and body == b""
                    seen.append((method.routing_key, properties.headers))
            return True

        wait_for(look, connection=channel.connection, what=str(expected))
        assert [key for key, _ in seen] == [key for key, _ in expected]
        for (_, headers), (_, wanted) in zip(seen, expected):
            assert {key: headers.get(key) for key in wanted} == wanted
        seen.clear()

    return told


def test_users_and_what_they_may_do(http, name, news):
    user = path("users", name)
    http.put(user, {"password": "a", "tags": "monitoring"})
    news(("user.created", {"name": name}), ("user.tags.set", {"name": name, "tags": ["monitoring"]}))
    http.put(user, {"password": "b", "tags": "management,policymaker"})
    news(("user.password.changed", {"name": name}), ("user.tags.set", {"tags": ["management", "policymaker"]}))
    patterns = {"write": "^a", "read": ".*"}
    http.put(path("permissions", "/", name), {"configure": "", **patterns})
    http.put(path("topic-permissions", "/", name), {"exchange": "amq.topic", **patterns})
    news(("permission.created", {"user": name, "vhost": "/", "configure": "", **patterns}),
         ("topic.permission.created", {"user": name, "vhost": "/", "exchange": "amq.topic", **patterns}))
    http.do("DELETE", path("topic-permissions", "/", name))
    http.do("DELETE", path("permissions", "/", name))
    news(("topic.permission.deleted", {"user": name, "vhost": "/"}),
         ("permission.deleted", {"user": name, "vhost": "/"}))
    http.put(path("user-limits", name, "max-connections"), {"value": 3})
    http.do("DELETE", path("user-limits", name, "max-connections"))
    news(("user.limits.set", {"username": name, "name": "limits", "max-connections": 3}),
         ("user.limits.cleared", {"username": name, "name": "limits"}))
    http.do("DELETE", user)
    news(("user.deleted", {"name": name}))


def test_policies(http, name, news):
    policy = {"pattern": f"^{name}$", "definition": {"max-length": 3}, "priority": 2, "apply-to": "queues"}
    http.put(path("policies", "/", name), policy)
    news(("policy.set", {"name": name, "vhost": "/", **policy}))
    http.do("DELETE", path("policies", "/", name))
    news(("policy.cleared", {"name": name, "vhost": "/"}))


def test_queues_exchanges_and_bindings(channel, name, news):
    everything = {"vhost": "/", "durable": True, "auto_delete": False}
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    channel.exchange_declare(name, "topic", durable=True)
    news(("queue.created", {**everything, "name": name, "type": "rabbit_quorum_queue", "exclusive": False,
                            "arguments": ['{<<"x-queue-type">>,longstr,<<"quorum">>}']}),
         ("exchange.created", {**everything, "name": name, "type": "topic", "internal": False, "arguments": [],
                               "user_who_performed_action": "guest"}))
    channel.queue_bind(name, name, "key", {"a": 1})
    channel.queue_unbind(name, name, "key", {"a": 1})
    binding = {"vhost": "/", "source_kind": "exchange", "source_name": name, "destination_kind": "queue",
               "destination_name": name, "routing_key": "key", "arguments": ['{<<"a">>,signedint,1}']}
    news(("binding.created", binding), ("binding.deleted", binding))
    channel.queue_delete(name)
    news(("queue.deleted", {"name": name, "vhost": "/"}))


def test_connections_channels_and_consumers(connect, queue, name, news):
    there = queue()
    connection = connect(client_properties={"connection_name": name})
    channel = connection.channel()
    channel.basic_consume(there, lambda *_: None, consumer_tag=name)
    channel.basic_cancel(name)
    consumer = {"consumer_tag": name, "queue": there, "ack_required": True, "exclusive": False}
    connection.close()
    news(("connection.created", {"vhost": "/", "user": "guest", "protocol": "{0,9,1}"}),
         ("consumer.created", consumer), ("consumer.deleted", {"consumer_tag": name}),
         ("connection.closed", {}))
