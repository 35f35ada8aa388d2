"""Queues that are declared without a type. RabbitMQ creates classic queues, and applications expect that behaviour."""
import pytest
from broker import Consumer, differs, get, outcome, path, refused, take, wait_for, x
from raw import Client

NOT_QUORUM = pytest.mark.parametrize(
    "options", [{"durable": True}, {"durable": True, "auto_delete": True}, {"durable": True, "kind": "classic"}],
    ids=["untyped", "auto-delete", "classic"])


@pytest.fixture
def declare(broker, fresh):
    def declare_queue(durable=True, auto_delete=False, kind=None, **arguments):
        name = fresh("queue")
        arguments = x(**arguments, **({"queue_type": kind} if kind else {}))
        broker.stage.queue_declare(name, durable=durable, auto_delete=auto_delete, arguments=arguments)
        return name

    return declare_queue


@pytest.fixture
def policy(http, fresh):
    created_paths = []

    def set_policy(queue, definition, scope="queues", priority=0):
        created_paths.append(path("policies", "/", fresh("queue")))
        http.put(created_paths[-1],
                 {"pattern": f"^{queue}$", "definition": definition, "apply-to": scope, "priority": priority})
        return created_paths[-1]

    yield set_policy
    for address in created_paths:
        http.request("DELETE", address)


@NOT_QUORUM
def test_get_works_with_a_single_active_consumer(channel, http, declare, publish, options):
    name = declare(single_active_consumer=True, **options)
    publish(name, b"m")
    body = {"count": 1, "ackmode": "reject_requeue_true", "encoding": "auto"}
    assert len(http.do("POST", path("queues", "/", name, "get"), body)) == 1
    assert get(channel, name).body == b"m"


@differs("an exclusive consumer is accepted with x-single-active-consumer", rabbitmq=403, warren="ok")
@pytest.mark.parametrize("auto_delete", [False, True])
def test_exclusive_consumer_is_accepted_with_single_active_consumer(channel, declare, auto_delete, expected):
    name = declare(auto_delete=auto_delete, single_active_consumer=True)
    assert outcome(channel.basic_consume, name, lambda *_: None, exclusive=True) == expected


@NOT_QUORUM
def test_delete_if_empty_ignores_unacknowledged_messages(channel, broker, declare, publish, options):
    name = declare(**options)
    publish(name, b"1", b"2")
    get(channel, name)
    with refused(406, "not empty"):
        broker.stage.queue_delete(name, if_empty=True)
    get(channel, name)
    channel.queue_delete(name, if_empty=True)
    assert not broker.has(name)


@differs("a message can be delayed by a header", rabbitmq="ok", warren=406)
def test_delete_if_empty_counts_delayed_messages(channel, declare, publish, expected):
    name = declare()
    publish(name, b"m", headers={"x-delay": 600_000})
    channel.basic_get(name)
    assert outcome(channel.queue_delete, name, if_empty=True) == expected


@pytest.mark.parametrize("scope, more", [("queues", {"queue-mode": "lazy"}), ("all", {"queue-mode": "lazy"}),
                                         ("classic_queues", {})])
def test_a_policy_for_classic_queues_applies(channel, declare, publish, policy, scope, more):
    name, failed_queue = declare(), declare()
    policy(name, {"dead-letter-exchange": "", "dead-letter-routing-key": failed_queue, **more}, scope)
    publish(name, b"m")
    channel.basic_reject(get(channel, name).tag, requeue=False)
    assert get(channel, failed_queue).body == b"m"


@pytest.mark.parametrize("scope, more, priority", [
    ("classic_queues", {}, 1), ("classic_queues", {}, -1), ("queues", {"queue-mode": "lazy"}, 1)])
def test_classic_queue_policy_wins_over_a_quorum_queue_policy(broker, declare, publish, policy, scope, more, priority):
    name = declare()
    policy(name, {"max-length": 1, **more}, scope, priority=priority)
    policy(name, {"max-length": 2}, "quorum_queues")
    publish(name, b"1", b"2", b"3")
    wait_for(lambda: broker.count(name) == 1)


@differs("policies for quorum queues apply to a queue without a type", rabbitmq=3, warren=2)
def test_quorum_queue_policy_applies_if_no_other_policy_matches(broker, declare, publish, policy, expected):
    name = declare()
    policy(name, {"max-length": 2}, "quorum_queues")
    publish(name, b"1", b"2", b"3")
    wait_for(lambda: broker.count(name) == expected)


@differs("a queue without a type can be redeclared as a quorum queue", rabbitmq=406, warren="ok")
def test_redeclaration_as_a_quorum_queue_switches_to_the_quorum_policy(
        channel, broker, declare, publish, policy, expected):
    name = declare()
    policy(name, {"max-length": 1}, "classic_queues", priority=1)
    policy(name, {"max-length": 2}, "quorum_queues")
    assert outcome(channel.queue_declare, name, durable=True, arguments=x(queue_type="quorum")) == expected
    publish(name, b"1", b"2", b"3")
    wait_for(lambda: broker.count(name) == (2 if expected == "ok" else 1))


@pytest.mark.parametrize("give_back", ["basic_nack", "basic_reject"])
def test_a_requeued_message_is_never_delayed_or_removed(channel, declare, publish, give_back):
    name = declare()
    publish(name, b"1", b"2")
    channel.basic_qos(prefetch_count=1)
    consumer = Consumer(channel, name)
    for count in range(1, 31):
        message = consumer.wait(count)[-1]
        assert message.body == b"1"
        getattr(channel, give_back)(message.tag, requeue=True)


def test_lost_connections_do_not_use_up_a_delivery_limit(broker, declare, publish):
    name = declare()
    publish(name, b"m")
    for _ in range(23):
        client = Client(broker).open().open_channel()
        client.consume(name)
        client.expect(60, 60)
        client.socket.close()
    wait_for(lambda: broker.count(name) == 1)


def test_priorities_do_not_change_the_order(channel, declare, publish):
    name = declare()
    for priority in (1, 9, None, 3):
        publish(name, b"m", priority=priority)
    assert [message.properties.priority for message in take(channel, name, 4)] == [1, 9, None, 3]


def test_single_active_consumer_does_not_yield_to_a_higher_priority(connect, declare, publish):
    name = declare(single_active_consumer=True)
    first = Consumer(connect().channel(), name)
    publish(name, b"1")
    first.ack(first.wait(1)[0])
    Consumer(connect().channel(), name, arguments=x(priority=5))
    publish(name, b"2")
    assert first.wait(2)[1].body == b"2"


@differs("a queue without a type counts redeliveries", rabbitmq={}, warren=x(acquired_count=1, delivery_count=1))
def test_redelivery_has_delivery_count_headers(channel, declare, publish, expected):
    name = declare()
    publish(name, b"m")
    channel.basic_reject(get(channel, name).tag)
    assert get(channel, name).headers == expected


@pytest.mark.parametrize("end", ["cancel", "channel", "connection", "get"])
def test_clean_closes_do_not_use_up_a_delivery_limit(connect, declare, publish, end):
    name = declare()
    publish(name, b"m")
    for _ in range(23):
        channel = connect().channel()
        if end == "get":
            get(channel, name)
        else:
            consumer = Consumer(channel, name)
            consumer.wait(1)
        if end == "cancel":
            channel.basic_cancel(consumer.tag)
        # pika's own close would cancel the consumers and close the channels first.
        channel.connection._impl._channels.clear() if end == "connection" else channel.close()
        channel.connection.close()


@differs("classic queues accept quorum queue arguments", rabbitmq=0, warren=1)
def test_clean_closes_count_towards_an_explicit_delivery_limit(broker, connect, declare, publish, policy, expected):
    name, failed_queue = declare(), declare()
    policy(name, {"delivery-limit": 1, "dead-letter-exchange": "", "dead-letter-routing-key": failed_queue})
    publish(name, b"m")
    for _ in range(2):
        with connect().channel() as channel:
            Consumer(channel, name).wait(1)
    wait_for(lambda: broker.count(failed_queue) == expected)


@NOT_QUORUM
def test_without_a_prefetch_count_there_is_no_limit(channel, declare, options):
    name = declare(**options)
    consumer = Consumer(channel, name)
    for _ in range(5_500):
        channel.basic_publish("", name, b"")
    consumer.wait(5_500)


@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
def test_byte_limit_counts_the_existing_backlog(channel, broker, declare, publish, policy, overflow):
    name = declare()
    publish(name, *(bytes([number]) * (500 + 1_000 * (number % 2)) for number in range(30)))
    policy(name, {"max-length-bytes": 10_000, "overflow": overflow})
    if overflow == "drop-head":
        wait_for(lambda: broker.count(name) == 10)
        assert take(channel, name, 1)[0].body[0] == 20
    else:
        broker.routes(name)
        with pytest.raises(Exception, match="NACKed"):
            publish(name, b"more", b"more")


def test_byte_limit_does_not_count_a_large_message_that_was_consumed(channel, broker, declare, publish, policy):
    name = declare()
    channel.tx_select()
    for body in [bytes(100_000)] + [bytes(10)] * 100:
        channel.basic_publish("", name, body)
    channel.tx_commit()
    take(channel, name, 1)
    policy(name, {"max-length-bytes": 10_000})
    publish(name, b"last")
    assert broker.count(name) == 101


def test_a_prefetch_count_can_be_lifted(channel, broker, declare):
    if not broker.is_warren:
        pytest.skip("in RabbitMQ a new prefetch count applies to later consumers only")
    name = declare()
    channel.basic_qos(prefetch_count=3_000)
    consumer = Consumer(channel, name)
    for _ in range(3_100):
        channel.basic_publish("", name, b"")
    consumer.wait(3_000)
    channel.basic_qos(prefetch_count=0, global_qos=True)
    consumer.wait(3_100)


def test_changes_to_unrelated_policies_do_not_delay_queue_expiry(http, declare, policy):
    name = declare(expires=1_500)

    def is_gone():
        http.do("DELETE", policy("other", {"max-length": 1}))
        return http.request("GET", path("queues", "/", name))[0] == 404

    wait_for(is_gone, 10)


@differs("a policy reports which of its keys have no effect", rabbitmq=False, warren=True)
@pytest.mark.parametrize("scope, definition", [
    ("queues", {"queue-mode": "lazy"}), ("queues", {"max-age": "1h"}), ("queues", {"alternate-exchange": "other"}),
    ("exchanges", {"max-length": 1}), ("classic_queues", {"delivery-limit": 1})])
def test_policy_warns_about_keys_without_effect(http, name, policy, scope, definition, expected):
    warnings = http.get(policy(name, definition, scope)).get("warnings", [])
    assert any(next(iter(definition)) in warning for warning in warnings) == expected
    assert "warnings" not in http.get(policy(name, {"max-length": 1, "delivery-limit": 1}))
