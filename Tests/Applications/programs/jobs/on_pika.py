"""A publisher and a worker with the habit that the argument names."""
import functools
import itertools
import sys
import threading
import time

import pika
from tally import JOBS, URLS, finish, is_bad, runs

HABIT = sys.argv[1]
HAS_LONG_JOB = HABIT in ("blocks_heartbeats", "long_job_in_thread")
ARGUMENTS = {
    "ignores_nacks": {"x-max-length": 5, "x-overflow": "reject-publish"},
    "rejects_until_the_limit": {"x-delivery-limit": 3},
    "retries_through_dead_letters": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs.wait"}}
jobs = JOBS[:2] if HAS_LONG_JOB else JOBS
unconfirmed = list(jobs)
long_job = threading.Lock()


def with_retries(name, work):
    for url in itertools.cycle(URLS):
        node = pika.URLParameters(url + "?heartbeat=2&blocked_connection_timeout=1&stack_timeout=3")
        node.client_properties = {"connection_name": name}
        try:
            with pika.BlockingConnection(node) as connection:
                channel = connection.channel()
                channel.queue_declare("jobs", durable=True, arguments=ARGUMENTS.get(HABIT))
                channel.queue_declare("jobs.wait", durable=True, arguments={
                    "x-message-ttl": 500, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
                return work(channel)
        except pika.exceptions.AMQPError:
            time.sleep(0.1)


def publish(channel):
    channel.confirm_delivery()
    while unconfirmed:
        try:
            channel.basic_publish("", "jobs", unconfirmed[0], pika.BasicProperties(delivery_mode=2))
        except pika.exceptions.NackError:
            if HABIT != "ignores_nacks":
                raise
        unconfirmed.pop(0)
        channel.connection.sleep(0.07)


def work_long(channel, tag, job):
    with long_job:
        if job not in runs:
            time.sleep(14)
            runs[job] += 1
    if channel.connection.is_open:
        channel.connection.add_callback_threadsafe(functools.partial(channel.basic_ack, tag))


def handle(channel, method, properties, body):
    job, tag = body.decode(), method.delivery_tag
    if HABIT == "long_job_in_thread" and job == jobs[0]:
        return threading.Thread(target=work_long, args=(channel, tag, job)).start()
    if HABIT == "blocks_heartbeats" and job == jobs[1]:
        time.sleep(7)
        channel.queue_declare("jobs", passive=True)
    if HABIT == "ignores_nacks":
        channel.connection.sleep(0.2)
    if is_bad(job):
        deaths = (properties.headers or {}).get("x-death", [{"count": 0}])[0]["count"]
        match HABIT:
            case "forgets_failed_jobs":
                return None
            case "discards":
                return channel.basic_nack(tag, requeue=False)
            case "rejects_until_the_limit":
                return channel.basic_reject(tag)
            case "requeues_poison" if job == "job 5":
                channel.connection.sleep(0.05)
                return channel.basic_nack(tag)
            case "retries_through_dead_letters" if deaths < 3:
                return channel.basic_reject(tag, requeue=False)
            case "acknowledges_twice" if not method.redelivered:
                channel.basic_ack(tag)
    runs[job] += 1
    if HABIT not in ("gets_with_auto_ack", "gets_without_ack"):
        channel.basic_ack(tag)
    return None


def consume(channel):
    channel.basic_qos(prefetch_count=1 if HAS_LONG_JOB else 5)
    channel.basic_consume("jobs", handle)
    channel.start_consuming()


def poll(channel):
    while True:
        method, properties, body = channel.basic_get("jobs", auto_ack=HABIT == "gets_with_auto_ack")
        if method:
            handle(channel, method, properties, body)
        else:
            channel.connection.sleep(0.05)


threading.Thread(target=with_retries, args=("worker", poll if HABIT.startswith("gets") else consume)).start()
threading.Thread(target=with_retries, args=("publisher", publish)).start()
finish(lambda: not unconfirmed, jobs)
