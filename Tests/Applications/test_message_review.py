"""`warren chaos run` accounts for the messages of programs on real client libraries, and passes the correct ones."""
import os
import re
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
from chaos_run import Run
from conftest import command
from manual import code_blocks
from single import ROOT

LONG = pytest.mark.long
LIBRARIES = {
    "aio-pika": "on_aio_pika.py", "kombu": "on_kombu.py", "Bunny": "on_bunny.rb", "php-amqplib": "on_amqplib.php",
    "the Java client": "OnJava.java", "amqp091-go": "on_amqp091.go"}


@pytest.fixture(autouse=True)
def support_for_programs(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "Tests/Support"), prepend=os.pathsep)


def for_each_library(default):
    """Parametrizes a test over all libraries. All but `default` are marked as long."""
    return pytest.mark.parametrize("library", [
        name if name == default else pytest.param(name, marks=LONG) for name in LIBRARIES])


def run_shop(directory, options, library, publisher, consumer="acknowledges"):
    """Returns the run, and the number of orders that the library sent but the consumer never received."""
    program = command(f"shop/{LIBRARIES[library]}")
    run = Run(directory, f"--strict {options}", *command("shop/check.py"), publisher, consumer, *program)
    missing, count = map(int, re.search(r"(\d+) of (\d+) orders never arrived", run.output).groups())
    never_sent = 0 if publisher == "resends" else max(0, count - run.review["queues"][0]["published"])
    return run, missing - never_sent


def all_findings(run, kind):
    return [finding for client in run.clients.values() for finding in client["findings"] if finding["kind"] == kind]


@for_each_library("amqp091-go")
def test_a_correct_program_passes(tmp_path, library):
    # A robust connection of aio-pika has one address.
    ignore_option = "--ignore single_address" if library == "aio-pika" else ""
    with ThreadPoolExecutor() as pool:
        runs = list(
            pool.map(lambda seed: run_shop(tmp_path, f"--seed {seed} {ignore_option}", library, "resends"), [1, 2]))
    for run, missing in runs:
        assert (run.status, run.findings, missing) == (0, {}, 0)
        [queue] = run.review["queues"]
        assert queue["left"] == 0 and queue["published"] >= queue["stored"] > 50 and queue["acknowledged"] > 50


@for_each_library("aio-pika")
@pytest.mark.parametrize("publisher", ["logs_failures", pytest.param("ignores_confirms", marks=LONG)])
def test_each_message_that_was_not_resent_is_counted(tmp_path, library, publisher):
    run, missing = run_shop(tmp_path, "--faults lose-acks,lose-confirms --calm 1 --seed 1", library, publisher)
    found = all_findings(run, "not_resent")
    # The last fault may occur as the publisher exits. The review then cannot tell whether it would have resent.
    unresolved_match = re.search(
        r"Whether it lost (\d+) [^:]*: they had not been sent again", " ".join(run.output.split()))
    lost_count = sum(finding["messages"] for finding in found)
    assert 0 < lost_count <= missing <= lost_count + int(
        unresolved_match[1] if unresolved_match else 0) and run.status == 1
    assert run.review["queues"][0]["stored"] < run.review["queues"][0]["published"]
    assert found[0]["call"].startswith(f"In {library}, ")


@for_each_library("Bunny")
def test_a_consumer_that_never_acknowledges_is_reported(tmp_path, library):
    run, missing = run_shop(tmp_path, "--faults reset --calm 5 --seed 1", library, "resends", "never_acknowledges")
    [finding] = all_findings(run, "never_acknowledged")
    assert finding["messages"] == run.review["queues"][0]["left"] > missing > 0 and run.status == 1


@pytest.mark.parametrize("worker, result", [
    ("correct", r"^0 never charged, 0 charged twice"), ("acknowledges_first", r"^[1-9] never charged, 0 charged twice"),
    pytest.param("not_idempotent", r"^0 never charged, [1-9] charged twice", marks=LONG)])
def test_worker_crashes_make_the_test_of_a_buggy_worker_fail(tmp_path, worker, result):
    program = command("charges.py")
    # `timeout` takes the worker out of its shell's process group.
    script = f"timeout 200 {shlex.join(map(str, program))} {worker}; true"
    options = ["--strict", "--faults", "none", "--worker", script]
    run = Run(tmp_path, options, *program, "test")
    assert re.search(result, run.output, re.MULTILINE)
    assert (run.status, run.findings) == (0 if worker == "correct" else 1, {})


def test_auto_delete_work_queue_that_loses_nothing_gets_no_finding(tmp_path):
    program = """if True:
        import os, pika
        channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
        channel.queue_declare("jobs", auto_delete=True)
        channel.confirm_delivery()
        channel.basic_publish("", "jobs", b"job")
        channel.basic_ack(next(channel.consume("jobs"))[0].delivery_tag)
        channel.connection.close()"""
    run = Run(tmp_path, "--faults none", "python", "-c", program)
    [queue] = run.review["queues"]
    assert run.findings == {}
    assert (queue["name"], queue["stored"], queue["acknowledged"]) == ("(temporary queues)", 1, 1)


@LONG
@pytest.mark.parametrize("seed", [1, 2])
def test_celery_with_the_settings_of_the_manual_passes(tmp_path, seed):
    guide = (ROOT / "docs/work-queues.md").read_text().split("### With Celery")[1]
    source = code_blocks(guide, "python")[0].split("if __name__")[0]
    (tmp_path / "shop.py").write_text(
        "import os\n" + source.replace('"amqp://127.0.0.1:5672"', 'os.environ["AMQP_URLS"].split(",")'))
    publisher = "import shop, time\nfor step in range(250):\n  shop.work.delay('ada', step)\n  time.sleep(0.1)"
    script = f"python -m celery --app shop worker --concurrency 2 & python -c {shlex.quote(publisher)}; kill $!; wait"
    run = Run(tmp_path, f"--strict --seed {seed}", "sh", "-c", script)
    assert (run.status, run.findings) == (0, {})
