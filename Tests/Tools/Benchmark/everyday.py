"""The loads of ordinary applications. Those that `warren bench` lacks use one synchronous client."""
import contextlib
import multiprocessing
import os
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

import amqp

from . import loads
from .clusters import BrokerUnderTest
from .impairments import slow_syncs
from .plan import Case
from .results import Metrics, RunFailed

Step = Callable[[], object]
SMALL_BODY_SIZE = 200


@dataclass
class Application:
    ports: list[int]
    arguments: dict[str, str]
    stack: contextlib.ExitStack
    queues: list[str] = field(default_factory=list)

    def connection(self, node: int = 0, confirms: bool = False) -> amqp.Connection:
        return amqp.Connection(f"127.0.0.1:{self.ports[node]}", confirm_publish=confirms, read_timeout=60)

    def channel(self, node: int = 0, confirms: bool = False) -> amqp.Channel:
        return self.stack.enter_context(self.connection(node, confirms)).channel()

    def declare(self, channel: amqp.Channel, queue: str) -> int:
        return channel.queue_declare(queue, durable=True, auto_delete=False, arguments=self.arguments).message_count

    def new_queue(self, channel: amqp.Channel) -> str:
        self.queues.append(queue := uuid.uuid4().hex)
        self.declare(channel, queue)
        self.stack.callback(channel.queue_delete, queue)
        return queue


def message(size: int = SMALL_BODY_SIZE, **properties: str) -> amqp.Message:
    return amqp.Message(os.urandom(size), delivery_mode=2, **properties)


def serve(application: Application, queue: str) -> None:
    channel = application.channel(node=1)

    def reply(request: amqp.Message) -> None:
        channel.basic_publish(message(), routing_key=request.reply_to)
        channel.basic_ack(request.delivery_tag)

    channel.basic_qos(0, 1, False)
    channel.basic_consume(queue, callback=reply)
    while True:
        channel.connection.drain_events()


def rpc(application: Application) -> Step:
    channel = application.channel()
    queue = application.new_queue(channel)
    server = multiprocessing.get_context("fork").Process(target=serve, args=(application, queue), daemon=True)
    server.start()
    application.stack.callback(server.kill)
    replies = channel.queue_declare("", exclusive=True).queue
    channel.basic_consume(replies, callback=lambda _: None, no_ack=True)

    def call() -> None:
        channel.basic_publish(message(reply_to=replies), routing_key=queue)
        channel.connection.drain_events(60)

    return call


def transactions(application: Application) -> Step:
    channel = application.channel()
    queue = application.new_queue(channel)
    channel.tx_select()
    return lambda: (channel.basic_publish(message(), routing_key=queue), channel.tx_commit())


def connections(application: Application) -> Step:
    queue = application.new_queue(application.channel())

    def send() -> None:
        with application.connection() as connection, connection.channel() as channel:
            channel.exchange_declare("everyday", "direct", durable=True, auto_delete=False)
            application.declare(channel, queue)
            channel.queue_bind(queue, "everyday", queue)
            channel.basic_publish(message(), "everyday", queue)

    return send


def subscribers(application: Application) -> Step:
    channel = application.channel()

    def subscribe_and_cancel() -> None:
        queue = channel.queue_declare("", exclusive=True).queue
        channel.queue_bind(queue, "amq.topic", queue)
        channel.basic_cancel(channel.basic_consume(queue, callback=lambda _: None))

    return subscribe_and_cancel


def fan_out(application: Application) -> Step:
    channel, key = application.channel(confirms=True), uuid.uuid4().hex
    for _ in range(20):
        channel.queue_bind(application.new_queue(channel), "amq.direct", key)
    return lambda: channel.basic_publish(message(64 << 10), "amq.direct", key)


PROGRAMS = {"rpc": rpc, "transactions": transactions, "connections": connections, "subscribers": subscribers,
            "fan-out": fan_out}


def repeat(step: Step, seconds: float) -> tuple[int, float]:
    """Returns the number of steps, and their rate."""
    began, count = time.monotonic(), 0
    while (elapsed := time.monotonic() - began) < seconds:
        step()
        count += 1
    return count, count / elapsed


@contextlib.contextmanager
def slow_disks(driver: loads.RunSettings, case: Case) -> Iterator[None]:
    with slow_syncs(driver.directory, case.sync_ms) if case.sync_ms else contextlib.nullcontext():
        yield


def measure(driver: loads.RunSettings, subject: BrokerUnderTest, case: Case, is_quorum: bool) -> Metrics:
    """Without `is_quorum`, the queues are declared without a type, as most programs do."""
    if case.options not in PROGRAMS:
        # Quorum queues would take ten times as long as the others to drain the same backlog.
        load = replace(case, sync_ms=0, backlog=case.backlog // (8 if is_quorum else 1))
        with slow_disks(driver, case):
            return loads.measure(driver, subject, load, "--queue-type", "quorum" if is_quorum else "")
    with contextlib.ExitStack() as stack:
        ports = [node.amqp for node in subject.cluster.nodes]
        application = Application(ports, {"x-queue-type": "quorum"} if is_quorum else {}, stack)
        step = PROGRAMS[case.options](application)
        with slow_disks(driver, case):
            warmup_count, _ = repeat(step, driver.warmup)
            count, rate = repeat(step, driver.seconds)
        channel = application.channel()
        # The other programs get no confirms.
        for queue in application.queues if case.options in ("transactions", "fan-out") else []:
            if (stored_count := application.declare(channel, queue)) != warmup_count + count:
                raise RunFailed(f"a queue has {stored_count} of {warmup_count + count} confirmed messages")
        return {"done_per_s": rate}
