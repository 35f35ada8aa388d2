"""A fast worker is sent its next message before its acknowledgement is synced, and nothing else changes."""
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest
from channels import confirming, numbered, publish_in_transaction
from cluster_state import leader as leader_of
from local_cluster import NODES, connect, ensure_up, run, warren


def consume_jobs(connection, queue):
    """Yields each job's number and redelivered flag, and acknowledges the job when the next one is asked for."""
    channel = connection.channel()
    channel.basic_qos(prefetch_count=1)
    for method, _, body in channel.consume(queue, inactivity_timeout=30):
        assert method, "no job came"
        assert channel.get_waiting_message_count() == 0
        yield int(body), method.redelivered
        channel.basic_ack(method.delivery_tag)


def take(jobs, count):
    return list(itertools.islice(jobs, count))


def first_deliveries(*bounds):
    return [(number, False) for number in range(*bounds)]


def test_next_messages_of_a_fast_worker_stay_available_to_other_clients(queue):
    with connect(1) as connection:
        publish_in_transaction(connection, queue, numbered(0, 400))
        jobs, channel = consume_jobs(connection, queue), confirming(connection)
        assert take(jobs, 300) == first_deliveries(300)
        assert channel.queue_declare(queue, passive=True).method.message_count == 100
        method, _, body = channel.basic_get(queue, auto_ack=True)
        assert (body, method.redelivered) == (b"300", False)
        assert channel.queue_purge(queue).method.message_count == 99
        channel.basic_publish("", queue, b"1000")
        assert next(jobs) == (1000, False)


def test_a_worker_that_turns_slow_holds_one_job_while_another_does_the_rest(queue):
    with connect(1) as first, connect(2) as second:
        publish_in_transaction(first, queue, numbered(0, 400))
        slow = consume_jobs(first, queue)
        assert take(slow, 300) == first_deliveries(300)
        assert take(consume_jobs(second, queue), 100) == first_deliveries(300, 400)


@pytest.mark.parametrize("fault", ["kill", pytest.param("stop", marks=pytest.mark.long)])
def test_a_change_of_leader_repeats_nothing_for_a_connected_worker(queue, fault):
    leader = leader_of(queue)
    with connect(next(node for node in NODES if node != leader)) as connection, ThreadPoolExecutor() as pool:
        publish_in_transaction(connection, queue, numbered(0, 3_000))
        jobs = consume_jobs(connection, queue)
        done = take(jobs, 300)
        failure = pool.submit(run, "Cluster/node", leader, fault)
        assert done + take(jobs, 2_700) == first_deliveries(3_000)
        failure.result()
    ensure_up()


@pytest.mark.parametrize("by", ["argument", "policy"])
def test_without_delivering_ahead_the_loss_of_a_worker_leaves_one_job_in_doubt(queue, by):
    name = f"{queue}-strict"
    if by == "policy":
        warren("policy", "set", name, f"^{name}$", '{"deliver-ahead": false}')
    arguments = {"x-queue-leader-locator": "client-local"} | ({"x-deliver-ahead": False} if by == "argument" else {})
    lost_connection = connect(1)
    lost_connection.channel().queue_declare(name, durable=True, arguments=arguments)
    publish_in_transaction(lost_connection, name, numbered(0, 400))
    assert take(consume_jobs(lost_connection, name), 300) == first_deliveries(300)
    run("Cluster/node", 1, "kill")
    with connect(2) as connection:
        assert sorted(take(consume_jobs(connection, name), 101)) == [(299, True), *first_deliveries(300, 400)]
        connection.channel().queue_delete(name)
    if by == "policy":
        warren("policy", "delete", name)
