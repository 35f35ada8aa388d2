"""The retry pattern: what fails waits in a queue with a time to live, and comes back when that is over."""
import pika
import pytest

from waiting import wait_for

QUORUM = {"x-queue-type": "quorum"}
JOBS = 10_000


@pytest.mark.parametrize("fault", ["no", "a killed node"])
def test_every_failed_job_comes_back(cluster, name, fault):
    connection = pika.BlockingConnection(pika.URLParameters(cluster.urls[0]))
    channel = connection.channel()
    later = f"{name}.later"
    channel.queue_declare(name, durable=True, arguments={
        **QUORUM, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": later})
    channel.queue_declare(later, durable=True, arguments={
        **QUORUM, "x-message-ttl": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": name})
    for job in range(JOBS):
        channel.basic_publish("", name, b"%d" % job, pika.BasicProperties(delivery_mode=2))
    wait_for(lambda: channel.queue_declare(name, passive=True).method.message_count == JOBS, what="the backlog")

    done, failed = {}, 0
    channel.basic_qos(prefetch_count=500)
    for method, properties, body in channel.consume(name, inactivity_timeout=60):
        assert method is not None, f"{JOBS - len(done)} jobs did not come back"
        deaths = {(death["queue"], death["reason"]): death["count"]
                  for death in (properties.headers or {}).get("x-death", [])}
        if not deaths:
            channel.basic_reject(method.delivery_tag, requeue=False)
            failed += 1
            if failed == JOBS // 2 and fault != "no":
                cluster.kill(3)
            continue
        assert deaths == {(name, "rejected"): 1, (later, "expired"): 1}, deaths
        channel.basic_ack(method.delivery_tag)
        done[int(body)] = done.get(int(body), 0) + 1
        if len(done) == JOBS:
            break
    connection.close()
    assert set(done) == set(range(JOBS))
    if fault == "no":
        assert failed == JOBS and set(done.values()) == {1}
