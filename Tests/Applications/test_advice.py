"""With each library, a program that departs from the advice gets its finding, and one that follows it passes."""
import re
import textwrap

import pytest
from chaos_run import Run
from conftest import command
from manual import code_blocks, sections

PROGRAMS = {
    "pika": "on_pika.py", "aio-pika": "on_aio_pika.py", "kombu": "on_kombu.py", "Bunny": "on_bunny.rb",
    "php-amqplib": "on_amqplib.php", "the Java client": "OnJava.java", "amqp091-go": "advice.go"}
# The options of each run, and its variants. programs/advice/check.py describes them.
RUNS = {
    "correct": ("--strict --seed 1", "jobs long_job calls"),
    "faults": ("--faults down,lose-acks --aim --calm 4 --seed 1",
               "jobs no_reconnection single_address no_resubscription not_resent deleted trusts_recovery"),
    "calm": ("--faults none",
             "long_job missed_heartbeats no_heartbeat no_confirms unroutable ignores_returns automatic_acknowledgement "
             "no_prefetch never_acknowledged stalled endless_redelivery repeated discarded dropped parked client_error "
             "no_reply")}
# The mistakes that only some libraries allow. Go and Java send heartbeats from a thread that no job can hold up.
ONLY_WITH = {
    "missed_heartbeats": ["pika", "aio-pika", "kombu", "Bunny", "php-amqplib"],
    "trusts_recovery": ["Bunny", "the Java client"], "ignores_returns": ["php-amqplib"]}
# The variants that are not named after their findings.
FINDINGS = {
    "jobs": [], "long_job": [], "calls": [], "trusts_recovery": ["not_resent"], "ignores_returns": ["unroutable"]}


@pytest.mark.parametrize("kind", RUNS)
@pytest.mark.parametrize("library", [
    name if name == "pika" else pytest.param(name, marks=pytest.mark.long) for name in PROGRAMS])
def test_only_a_departure_from_the_advice_gets_a_finding(tmp_path, library, kind):
    options, variants = RUNS[kind]
    variants = [variant for variant in variants.split() if library in ONLY_WITH.get(variant, PROGRAMS)]
    # Go and Java take the node's heartbeat if they ask for none.
    (tmp_path / "node.conf").write_text("heartbeat = 0\n")
    run = Run(tmp_path, f"{options} --config node.conf --timeout 150", *command("advice/check.py"), ",".join(variants),
              *command(f"advice/{PROGRAMS[library]}"))
    found = {variant: set() for variant in variants}
    for name, kinds in run.findings.items():
        found.setdefault(name and name.split()[0], set()).update(kinds)
    # A publisher that gives up cannot resend its last message either.
    found.get("no_reconnection", set()).discard("not_resent")
    assert found == {variant: set(FINDINGS.get(variant, [variant])) for variant in variants}
    assert run.status == 0 and "0 jobs are missing" in run.output.splitlines()
    calls = [finding["call"] for client in run.clients.values() for finding in client["findings"]]
    assert all(call and call.startswith(f"In {library}, ") for call in calls)
    if kind == "calm":
        assert run.clients["long_job worker"]["connections"] == 1


def save_programs(directory, publisher, consumer):
    for name, source in [("send.py", publisher), ("receive.py", consumer)]:
        source = re.sub(r"\b567[234]\b", r"\g<0> + int(os.environ['WARREN_PORT_OFFSET'])", source)
        (directory / name).write_text("import os\n" + re.sub(r"\b1000\b", "1_000_000", source))


def run_manual(directory, options, publisher, consumer, meanwhile="true"):
    """Runs two programs of docs/applications.md until --timeout, and a command once the consumer has printed a line."""
    save_programs(directory, publisher, consumer)
    script = f"python send.py >/dev/null & python receive.py | (read first; {meanwhile} & cat >/dev/null)"
    run = Run(directory, options, "sh", "-c", script)
    assert (run.status, run.findings) == (124, {})
    return run


def example(section):
    return code_blocks(sections("applications")[section], "python")[0]


@pytest.mark.long
@pytest.mark.parametrize("fault", ["pause", "default"])
@pytest.mark.parametrize("program", ["publisher", "caller"])
def test_the_aio_pika_programs_of_the_manual_move_on_within_ten_seconds(tmp_path, program, fault):
    publisher, consumer = example("With aio-pika"), example("Consume and reconnect")
    if program == "caller":
        publisher = publisher.split("async def publish")[0] + example("Call and wait for a reply")
        consumer = consumer.replace("orders", "prices").replace(
            "print(", "channel.basic_publish('', properties.reply_to, body); print(")
    if fault == "pause":
        pause = "warren chaos pause-node 1 --for 60"
        run = run_manual(tmp_path, "--faults none --timeout 30", publisher, consumer, pause)
        [recovery] = run.clients["aiormq"]["recoveries"]
        assert run.clients["aiormq"]["nodes"] == [1, 2] and recovery["next_message_ms"] < 10_000
    else:
        run = run_manual(tmp_path, "--seed 1 --timeout 60", publisher, consumer)
        assert len(run.clients["aiormq"]["recoveries"]) >= 3


def test_the_queues_of_the_manual_keep_failed_jobs(tmp_path):
    declaration = textwrap.indent(example("Keep failed jobs"), " " * 8)
    publisher, consumer = (
        re.sub(r'.*queue_declare\("orders", durable.*\n', declaration, example(section))
        for section in ["Publish with confirms and reconnect", "Consume and reconnect"])
    consumer = consumer.replace("print(", "assert body != b'0'; print(")
    save_programs(tmp_path, publisher, consumer)
    script = """mkfifo out; python send.py & send=$!; python receive.py >out & receive=$!
        { head -n 500 >/dev/null; kill $send $receive; } <out"""
    run = Run(tmp_path, "--faults none", "sh", "-c", script)
    assert (run.status, run.findings) == (0, {})
    assert {queue["name"]: queue["left"] for queue in run.review["queues"]}["orders.failed"] == 1
