"""Runs each recipe of the work queue guide with each of its programs."""
import re
import subprocess
import time

import pytest
from broker import Broker, bodies, get, path
from manual import code_blocks, sections
from single import BINARY
from waiting import waiter

RECIPES = sections("work-queues")["Recipes"]
POLICIES = dict(zip(["order", "fairness", "rate"], code_blocks(RECIPES, "sh"), strict=True))
PROGRAMS = dict(zip(["aio-pika", "celery"], code_blocks(RECIPES, "python"), strict=True))
# Celery with typical settings: the worker itself waits for a countdown, and prefetches several tasks.
PLAIN_CELERY = PROGRAMS["celery"].replace("(base=DelayedTask)", "").replace("multiplier=1", "multiplier=8")
JOBS = [f"{customer} {step}" for customer in ("ada", "bob") for step in range(3)]
TIMEOUT = 90
wait_for = waiter(TIMEOUT, costly_pause=0.5)
# A prelude that replaces the programs' job handler. For a job in FAULTS, the first attempt evaluates its expression.
WORK = """
import sys
FAULTS = {faults}
def print(job, **_):
    eval(FAULTS.pop(job, "None"))
    report(job)
def report(line):
    sys.__stdout__.write(line + "\\n")
    sys.__stdout__.flush()
def fail():
    raise OSError
def stall(job):
    report(job)
    sys.stdin.read()
def retry_in_full_group(customer):
    from kombu.exceptions import OperationalError
    try:
        for step in range(3, 100):
            work.apply_async([customer, step], headers={{"customer": customer}}, retry=False)
    except OperationalError:
        report(str(step))
        work.retry()
"""
# The commands and the program of each recipe against duplicates.
DUPLICATES = sections("work-queues")["Recipes against duplicates"]
PIPELINE, RECURRING, OUTBOX = zip(code_blocks(DUPLICATES, "sh"), code_blocks(DUPLICATES, "python"), strict=True)
# Reports each confirmed publish, and kills the program right after the one with the body CRASH.
PUBLISHES = """
import os, signal
from aio_pika import Exchange
CRASH = {crash!r}
async def publish(exchange, message, *arguments, publish=Exchange.publish, **options):
    await publish(exchange, message, *arguments, **options)
    text = message.body.decode()
    print(text, flush=True)
    if text == CRASH:
        os.kill(os.getpid(), signal.SIGKILL)
Exchange.publish = publish
"""


class Guide:
    """Runs the guide's commands and programs against the test's cluster, with queue names that are unique to the test.
    """

    def __init__(self, cluster, name, folder, start):
        self.cluster, self.name, self.folder, self.start_program = cluster, name, folder, start
        self.broker = Broker(cluster.options.amqp, cluster.options.http)
        self.names, self.programs = set(), []
        self.worker_started = None

    def adapt(self, text):
        def rename(found):
            self.names.add(f"{self.name}-{found[0]}")
            return f"{self.name}-{found[0]}"

        text = text.replace("5672", self.cluster.addresses[0].split(":")[1])
        return re.sub(r"\b(jobs\.failed|jobs|orders|invoices|reports|shipments)\b", rename, text)

    def run(self, commands):
        function = f'warren() {{ "{BINARY}" "$@" --node http://{self.cluster.options.http}; }}\n'
        subprocess.run(["bash", "-ec", function + self.adapt(commands)], check=True)

    def save(self, source, prelude=""):
        (self.folder / "shop.py").write_text(prelude + self.adapt(source))
        return self.folder / "shop.py"

    def start(self, *arguments):
        self.programs.append(self.start_program(*arguments))
        return self.programs[-1]

    def work(self, source, faults):
        """Publishes JOBS with this program, and returns its worker."""
        self.worker_started = time.monotonic()
        program = self.start(self.save(source, WORK.format(faults=faults)))
        if source == PROGRAMS["aio-pika"]:
            return program
        program.finish(TIMEOUT)
        self.worker_started = time.monotonic()
        return self.start("-m", "celery", "--quiet", "--workdir", self.folder, "--app", "shop", "worker",
                          "--concurrency", 1, "--without-mingle")

    def take(self, queue, count):
        channel = self.broker.stage
        return [get(channel, self.adapt(queue), TIMEOUT, auto_ack=True) for _ in range(count)]

    def wait_until(self, queue, **counts):
        """Waits until the API shows these fields of the queue."""
        def current_fields():
            fields = self.broker.http.get(path("queues", "/", self.adapt(queue)))
            return {field: fields.get(field) for field in counts}

        wait_for(lambda: current_fields() == counts, what=f"{counts} in {queue}", describe=current_fields)

    def close(self):
        # A running Celery worker would declare its deleted queue again.
        for program in self.programs:
            program.stop()
        self.broker.connection.close()
        for name in self.names:
            for kind in ("queues", "exchanges", "policies"):
                self.broker.http.request("DELETE", path(kind, "/", name))


@pytest.fixture
def guide(cluster, name, tmp_path, start, monkeypatch):
    monkeypatch.chdir(tmp_path)
    guide = Guide(cluster, name, tmp_path, start)
    yield guide
    guide.close()


def with_value(policy, key, value):
    """Lowers a limit that a test could not reach. A policy without the key stays without it."""
    return re.sub(rf'"{key}": \d+', f'"{key}": {value}', policy)


def read_lines(program, count):
    return [program.line() for _ in range(count)]


def jobs_of(customer, jobs):
    return [job for job in jobs if job.startswith(customer)]


@pytest.mark.parametrize("client, recipe", [
    pytest.param(client, recipe, marks=[pytest.mark.long] if client == "celery" and recipe != "order" else [])
    for client in PROGRAMS for recipe in POLICIES])
def test_recipe_enforces_order_fairness_or_rate(guide, client, recipe):
    guide.run(POLICIES[recipe])
    worker = guide.work(PROGRAMS[client], {"ada 0": "fail()"} if recipe == "order" else {})
    done = read_lines(worker, 6)
    for customer in ("ada", "bob"):
        assert jobs_of(customer, done) == jobs_of(customer, JOBS)
    if recipe == "rate":
        # Five spacings of 200 ms, of which a late delivery may shorten one.
        assert time.monotonic() - guide.worker_started >= 0.8
    else:
        assert done.index("bob 0") < done.index("ada 1")


@pytest.mark.parametrize("recipe", POLICIES)
def test_job_of_a_stalled_worker_is_redelivered(guide, recipe):
    guide.run(with_value(POLICIES[recipe], "consumer-timeout", 500))
    worker = guide.work(PROGRAMS["aio-pika"], {"ada 0": "stall(job)"})
    assert worker.line() == "ada 0"
    assert sorted(body.decode() for body in bodies(guide.take("jobs", 6))) == JOBS
    assert worker.process.poll() is None


def test_a_celery_retry_goes_to_the_end_of_its_ordered_group(guide):
    guide.run(POLICIES["order"])
    done = read_lines(guide.work(PROGRAMS["celery"], {"ada 0": "work.retry(countdown=0.1)"}), 6)
    assert jobs_of("ada", done) == ["ada 1", "ada 2", "ada 0"]
    assert jobs_of("bob", done) == jobs_of("bob", JOBS)


def test_a_celery_retry_that_a_full_group_refuses_can_be_redriven(guide):
    guide.run(with_value(POLICIES["fairness"], "group-max-length", 5))
    worker = guide.work(PLAIN_CELERY, {"ada 0": "retry_in_full_group('ada')"})
    refused_step = int(worker.line())
    others = [f"ada {step}" for step in range(1, refused_step)] + jobs_of("bob", JOBS)
    assert sorted(read_lines(worker, len(others))) == sorted(others)
    guide.wait_until("jobs", messages=0)
    guide.wait_until("jobs.failed", messages=1)
    [redrive] = re.findall(r"`(warren queue redrive .*?)`", RECIPES)
    guide.run(redrive)
    assert worker.line() == "ada 0"


@pytest.mark.parametrize("recipe, source, waiting", [
    *(pytest.param(recipe, PROGRAMS["celery"], "messages_delayed", id=recipe) for recipe in POLICIES),
    pytest.param("rate", PLAIN_CELERY, "messages_unacknowledged", id="rate-plain")])
def test_other_jobs_run_while_celery_retries_wait(guide, recipe, source, waiting):
    guide.run(POLICIES[recipe])
    # These four wait for Celery's default countdown of three minutes.
    worker = guide.work(source, dict.fromkeys(JOBS[:4], "work.retry()"))
    assert read_lines(worker, 2) == JOBS[4:]
    guide.wait_until("jobs", messages_ready=0, **{waiting: 4})
    guide.start(guide.folder / "shop.py").finish(TIMEOUT)
    guide.wait_until("jobs", messages_ready=0, **{waiting: 4})
    assert sorted(read_lines(worker, 6)) == JOBS


def test_a_pipeline_stores_one_result_of_a_job_that_ran_twice(guide):
    commands, source = PIPELINE
    guide.run(commands)
    guide.broker.publish(guide.adapt("orders"), b"tea", message_id="1")
    crashing = guide.start(guide.save(source, PUBLISHES.format(crash="invoice for tea")))
    assert read_lines(crashing, 2) == ["invoice for tea", ""]
    # The message has left the queue, so only cache-ttl still keeps its deduplication key.
    assert bodies(guide.take("invoices", 1)) == [b"invoice for tea"]

    worker = guide.start(guide.save(source, PUBLISHES.format(crash=None)))
    assert worker.line() == "invoice for tea"
    guide.broker.publish(guide.adapt("orders"), b"jam", message_id="2")
    assert bodies(guide.take("invoices", 1)) == [b"invoice for jam"]
    guide.wait_until("orders", messages=0)


def test_several_schedulers_create_one_job_for_each_period(guide):
    commands, source = RECURRING
    guide.run(commands)

    def schedule(hour, minute, schedulers):
        clock = f"import time\ntime.time = lambda: {hour * 3600 + minute * 60}\n"
        program = guide.save(source, PUBLISHES.format(crash=None) + clock)
        for scheduler in [guide.start(program) for _ in range(schedulers)]:
            assert scheduler.finish(TIMEOUT) == [f"report {hour}"]

    schedule(500_000, 0, schedulers=3)
    # The message has left the queue, so only cache-ttl still keeps its deduplication key.
    assert bodies(guide.take("reports", 1)) == [b"report 500000"]
    schedule(500_000, 59, schedulers=1)
    schedule(500_001, 0, schedulers=2)
    assert bodies(guide.take("reports", 1)) == [b"report 500001"]
    assert guide.broker.count(guide.adapt("reports")) == 0


def test_an_outbox_row_that_was_sent_twice_is_stored_once(guide):
    commands, source = OUTBOX
    guide.run(commands)
    crashing = guide.start(guide.save(source, PUBLISHES.format(crash="ship jam")), "tea", "jam", "oil")
    assert read_lines(crashing, 3) == ["ship tea", "ship jam", ""]
    assert bodies(guide.take("shipments", 2)) == [b"ship tea", b"ship jam"]

    program = guide.save(source, PUBLISHES.format(crash=None))
    assert guide.start(program).finish(TIMEOUT) == ["ship jam", "ship oil"]
    # The table is empty now, and its next row must still get a new number.
    assert guide.start(program, "rye").finish(TIMEOUT) == ["ship rye"]
    assert bodies(guide.take("shipments", 2)) == [b"ship oil", b"ship rye"]
