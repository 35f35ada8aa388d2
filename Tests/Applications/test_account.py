"""The account of `warren chaos run` agrees with each program's own count, and gives the right verdict."""
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from chaos_run import Run
from conftest import command
from single import ROOT

# The program, its habit, and the client at fault with the findings of which it must get one.
FAULTY = [
    ("celery", "defaults", "py-amqp", {"no_confirms"}),
    ("bunny", "logs_failures", "Bunny", {"not_resent"}),
    ("pika", "gets_with_auto_ack", "worker", {"automatic_acknowledgement"}),
    ("pika", "ignores_nacks", "publisher", {"not_resent"}),
    ("pika", "forgets_failed_jobs", "worker", {"stalled"}),
    ("pika", "gets_without_ack", "worker", {"never_acknowledged"}),
    ("pika", "discards", "worker", {"discarded"}),
    ("pika", "rejects_until_the_limit", "worker", {"parked"}),
    ("pika", "requeues_poison", "worker", {"endless_redelivery"}),
    ("aio_pika", "ignores_returns", "publisher", {"unroutable"}),
    ("pika", "blocks_heartbeats", "worker", {"missed_heartbeats", "never_acknowledged"}),
    ("pika", "acknowledges_twice", "worker", {"client_error"}),
    ("aio_pika", "calls_without_timeout", "caller", {"no_reply"})]
CORRECT = [
    ("pika", "gets"), ("pika", "long_job_in_thread"), ("pika", "retries_through_dead_letters"), ("celery", "safe"),
    ("aio_pika", "calls_with_timeout")]
QUICK = {"discards", "forgets_failed_jobs", "calls_with_timeout"}
FATES = """acknowledged auto_acknowledged discarded dead_lettered expired dropped deduplicated parked purged deleted
    left unknown""".split()


@pytest.fixture(autouse=True)
def support_for_programs(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "Tests/Support"), prepend=os.pathsep)


def cases(programs):
    return [pytest.param(*case, id=case[1], marks=[] if case[1] in QUICK else [pytest.mark.long]) for case in programs]


def runs_of(directory, library, habit):
    """Runs a program with three seeds, and checks each account against its own count."""
    def run_with(seed):
        run = Run(directory, f"--strict --seed {seed}", *command(f"jobs/on_{library}.py"), habit)
        count, review = json.loads(re.search(r'^{"jobs".*', run.output, re.MULTILINE)[0]), run.review
        assert review["command_exit_code"] == 0
        assert sum(review["publishes"].values()) == 2 * review["publishes"]["total"]
        for queue in review["queues"]:
            assert queue["stored"] == sum(queue[fate] or 0 for fate in FATES) and queue["unknown"] == 0
        kept = sum((queue["left"] or 0) + queue["parked"] for queue in review["queues"])
        # A job that was published twice can be discarded twice.
        resent = max(0, review["publishes"]["total"] - count["jobs"])
        assert (review["lost"] or 0) <= count["missing"] + resent
        says_why = review["lost"] is None or {"no_confirms", "no_reply"} & set(sum(run.findings.values(), []))
        assert count["missing"] <= (review["lost"] or 0) + kept or says_why or "Whether it lost" in run.output
        return run, count

    with ThreadPoolExecutor() as pool:
        return list(pool.map(run_with, [1, 2, 3]))


@pytest.mark.parametrize("library, habit, client, findings", cases(FAULTY))
def test_a_faulty_program_fails_and_only_the_client_at_fault_is_blamed(tmp_path, library, habit, client, findings):
    for run, _ in runs_of(tmp_path, library, habit):
        assert run.status == 1 and list(run.findings) == [client] and findings & set(run.findings[client])


@pytest.mark.parametrize("library, habit", cases(CORRECT))
def test_a_correct_program_passes(tmp_path, library, habit):
    for run, count in runs_of(tmp_path, library, habit):
        assert (run.status, run.findings, count["missing"]) == (0, {}, 0)
        assert sum(queue["acknowledged"] for queue in run.review["queues"]) >= count["done"]


@pytest.mark.parametrize("finding, lost, code", [
    ("reused_publishing_id", 10, """
        channel.confirm_delivery()
        for number in range(20):
            headers = {"x-publisher-name": "shop", "x-publishing-id": number % 10}
            channel.basic_publish("", "jobs", f"job {number}", pika.BasicProperties(headers=headers))"""),
    ("not_resent", 4, """
        channel.tx_select()
        for number in range(20):
            channel.basic_publish("", "jobs", f"job {number}")
            if number % 8 == 7:
                channel.tx_commit()""")], ids=["numbers", "transaction"])
def test_jobs_that_never_reach_their_queue_are_lost_without_any_fault(tmp_path, finding, lost, code):
    program = f"""if True:
        import os, pika
        channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
        channel.queue_declare("jobs", durable=True){code}
        channel.connection.close()"""
    run = Run(tmp_path, "--faults none --report review.html", "python", "-c", program)
    assert list(run.findings.values()) == [[finding]]
    assert (run.review["lost"], run.review["queues"][0]["left"]) == (lost, 20 - lost)
    page = (tmp_path / "review.html").read_text()
    assert page.index("Jobs lost") < page.index(f"HAPPENED ({finding})") < page.index("Failover time")
    assert set(re.findall(r'href="#([^"]+)"', page)) == {"queues", "client-0"} <= set(re.findall(r'id="([^"]+)"', page))
