"""A worker with a prefetch count of 1 has one message at a time, whatever fails."""
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest
from channels import confirming, numbered, publish_in_transaction
from cluster_state import leader as leader_of
from local_cluster import NODES, ask, connect, ensure_up, run, wait_for, warren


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


def interrupt_worker(queue, fault):
    """Returns the jobs that a worker does if the fault hits its node, the queue's leader, and it moves to another."""
    node = leader_of(queue)
    lost_connection = connect(node)
    publish_in_transaction(lost_connection, queue, numbered(0, 400))
    lost_jobs = consume_jobs(lost_connection, queue)
    done = [job for job, _ in take(lost_jobs, 300)]
    for victim in NODES if fault == "crash" else [node]:
        run("Cluster/node", victim, "pause" if fault == "freeze" else "kill")
    if fault == "crash":
        ensure_up()
    try:
        with connect(node % len(NODES) + 1) as connection:
            jobs = consume_jobs(connection, queue)
            while done[-1] != 399:
                done.append(next(jobs)[0])
            if fault == "freeze":
                run("Cluster/node", node, "kill")
            # A last job shows that nothing else is left, once the lost connection's jobs are back.
            ensure_up()
            wait_for(lambda: ask(f"queues/%2F/{queue}").get("consumers") == 1, what="the end of the lost consumer")
            publish_in_transaction(connection, queue, [b"400"])
            done += [job for job, _ in itertools.takewhile(lambda job: job[0] != 400, jobs)]
    finally:
        run("Cluster/node", node, "resume", check=False)
    with connect(1) as connection:
        connection.channel().queue_purge(queue)
    return done


@pytest.mark.parametrize("is_single_active", [False, True], ids=["plain", "single-active"])
def test_a_lone_worker_repeats_at_most_one_job_after_each_fault(queue, is_single_active):
    name = f"{queue}-jobs"
    with connect(1) as connection:
        connection.channel().queue_declare(name, durable=True, arguments={"x-single-active-consumer": is_single_active})
    for fault in "freeze", "kill", "crash":
        done = interrupt_worker(name, fault)
        first_times = list(dict.fromkeys(done))
        late = [job for place, job in enumerate(first_times) if job < max(first_times[:place], default=0)]
        assert sorted(first_times) == list(range(400)), fault
        assert len(done) <= 401 and len(late) <= (0 if is_single_active else 1), (fault, done[295:])
    with connect(1) as connection:
        connection.channel().queue_delete(name)


def test_the_former_setting_for_delivering_ahead_is_accepted(queue):
    name = f"{queue}-old"
    warren("policy", "set", name, f"^{name}$", '{"deliver-ahead": false}')
    with connect(1) as connection:
        channel = connection.channel()
        for arguments in {"x-deliver-ahead": False}, {"x-deliver-ahead": True}, {}:
            channel.queue_declare(name, durable=True, arguments=arguments)
        assert ask(f"queues/%2F/{name}", node=1)["arguments"]["x-deliver-ahead"] is False
        channel.queue_delete(name)
    warren("policy", "delete", name)
