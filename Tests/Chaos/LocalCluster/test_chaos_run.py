"""`warren chaos run`: a user's own command against a temporary cluster with faults."""
import contextlib
import pathlib
import re
import shlex
import signal

import pytest
from chaos_run import Run
from local_cluster import wait_for
from ordinary_user import user  # noqa: F401


# ruff: noqa: F811


def test_the_command_gets_the_addresses_and_decides_the_exit_status(user):
    script = 'warren queue declare q && echo "$AMQP_URLS $MQTT_ADDRESSES"; exit 7'
    output = user.warren("chaos", "run", "--faults", "none", "--", "/bin/sh", "-c", script, status=7)
    assert re.search(r"(amqp://guest:guest@127\.0\.0\.1:\d+/,?){3} (127\.0\.0\.1:\d+,?){3}\n", output)
    [logs] = user.home.iterdir()
    assert user.processes() == {} and f"logs are in {logs}" in output
    assert {file.name for file in logs.iterdir()} == {"clients.jsonl", "warren-1.log", "warren-2.log", "warren-3.log"}
    assert f"to repeat this run: warren chaos run --faults none -- /bin/sh -c {shlex.quote(script)}" in output


def test_the_commands_background_processes_end_with_it(user):
    script = "/bin/sleep 600 >/dev/null 2>&1 & echo worker $!"
    pid = re.search(r"worker (\d+)", user.warren("chaos", "run", "--faults", "none", "--", "/bin/sh", "-c", script))[1]
    with contextlib.suppress(FileNotFoundError):
        # A process that has ended has no command line, even if nobody has collected it yet.
        assert pathlib.Path(f"/proc/{pid}/cmdline").read_text() == ""


def test_missing_command_is_reported_with_status_127(user):
    assert "no-such-program" in user.warren("chaos", "run", "--", "no-such-program", status=127)
    assert user.processes() == {} and list(user.home.iterdir()) == []


def test_two_runs_with_one_seed_have_their_own_ports_and_the_same_faults(user):
    arguments = ["chaos", "run", "--seed", 5, "--calm", 0, "--faults", "kill,cut-node", "--", "/bin/sleep", 200]
    with user.start(*arguments) as first, user.start(*arguments) as second:
        try:
            lines = [[process.stdout.readline() for _ in range(3)] for process in (first, second)]
        finally:
            first.terminate()
            second.terminate()
        assert [first.wait(60), second.wait(60)] == [128 + signal.SIGTERM] * 2
    assert lines[0][0] != lines[1][0]
    faults = [[line.split(", at ")[0] for line in each[1:]] for each in lines]
    assert faults[0] == faults[1]
    assert user.processes() == {} and list(user.home.iterdir()) == []


def test_killed_run_leaves_no_processes_or_files(user):
    with user.start("chaos", "run", "--faults", "cut-node", "--calm", 0, "--", "/bin/sleep", 5) as process:
        assert "nodes are ready" in process.stdout.readline()
        process.stdout.readline()
        process.kill()
    wait_for(lambda: user.processes() == {} and list(user.home.iterdir()) == [])


@pytest.mark.parametrize("arguments", [[], ["--faults", "flood", "--", "true"], ["--faults", "ring", "--", "true"]])
def test_wrong_arguments_start_nothing(user, arguments):
    user.warren("chaos", "run", *arguments, status=64)
    assert list(user.home.iterdir()) == []


def test_a_strict_run_fails_if_a_node_crashes_or_no_fault_hits(tmp_path):
    run = Run(tmp_path, "--strict", "sh", "-c", 'kill -9 "$(warren local node 2 pid)" && warren chaos kill-node 3')
    assert (run.status, run.review["command_exit_code"], run.review["crashed_nodes"]) == (1, 0, [2])
    assert "0 faults hit a client" in run.output and "no client connected" in run.output


def test_faults_injected_by_the_command_are_counted_and_client_names_are_escaped(tmp_path):
    program = """if True:
        import contextlib, os, subprocess, pika
        for number, fault in enumerate(["kill-node 1", "reset", "heal"]):
            node = pika.URLParameters(os.environ["AMQP_URLS"].split(",")[number])
            node.client_properties = {"connection_name": f"<b>\\x1b[2J#4f2a:{number}"}
            connection = pika.BlockingConnection(node)
            connection.channel().queue_declare("q", durable=True)
            subprocess.run(["warren", "chaos", *fault.split()], check=True)
            # A connection that opens before the previous one is lost belongs to another client.
            with contextlib.suppress(pika.exceptions.AMQPConnectionError):
                while fault != "heal":
                    connection.process_data_events(None)
        connection.close()"""
    run = Run(tmp_path, "--faults none --min-faults 3 --report review.html", "python", "-c", program)
    assert (run.status, run.review["faults_that_hit"], run.findings) == (1, 2, {})
    [client] = run.clients.values()
    assert [recovery["reconnected_ms"] > 0 for recovery in client["recoveries"]] == [True, True]
    assert run.review["faults"][0]["broker_ms"] > 0
    page = (tmp_path / "review.html").read_text()
    assert "&lt;b&gt;" in page and "<b>" not in page and "\x1b" not in run.output


@pytest.mark.long
def test_stomp_client_gets_reconnection_and_heartbeat_findings(tmp_path):
    program = """if True:
        import os, signal, socket
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        client = socket.create_connection(tuple(os.environ["STOMP_ADDRESSES"].split(",")[2].split(":")))
        client.sendall(b"CONNECT\\nlogin:guest\\npasscode:guest\\n\\n\\0")
        signal.pause()"""
    run = Run(tmp_path, "--faults kill --timeout 20", "sh", "-c", 'python -c "$0"; true', program)
    assert run.status == 124 and list(run.findings.values()) == [["no_reconnection", "no_heartbeat"]]
    assert run.review["faults"][0]["text"].startswith("kill node 3") and "--aim" in run.review["repeat"]


@pytest.mark.long
def test_no_reconnection_is_reported_only_for_clients_that_were_using_their_connection(tmp_path):
    program = """if True:
        import os, subprocess, threading, pika
        def connect(name, node, heartbeat=60):
            address = pika.URLParameters(os.environ["AMQP_URLS"].split(",")[node - 1])
            address.client_properties, address.heartbeat = {"connection_name": name}, heartbeat
            return pika.BlockingConnection(address).channel()
        for channel in connect("stopped", 3), connect("silenced", 1, heartbeat=2):
            channel.basic_qos(prefetch_count=1)
            channel.basic_consume(channel.queue_declare("q", durable=True).method.queue, print)
            threading.Thread(target=channel.start_consuming).start()
        idle = connect("idle", 3)
        for _ in range(4):
            connect("fixture", 3).connection.close()
        for words in "local node 3 stop", "chaos silence 1 --for 8", "local node 3 start":
            subprocess.run(["warren", *words.split()], check=True)
        connect("fixture", 3).connection.close()
        os.system("sleep 1000 &")
        threading.Event().wait()"""
    run = Run(tmp_path, "--faults none --timeout 30", "python", "-c", program)
    assert run.findings == {"stopped": ["no_reconnection"], "silenced": ["no_reconnection"]}


@pytest.mark.long
def test_disabled_listener_is_not_relayed_and_a_killed_relay_fails_a_strict_run(tmp_path):
    (tmp_path / "extra.conf").write_text("mqtt.listeners.tcp = none\n")
    script = """! : 2>/dev/null >/dev/tcp/127.0.0.1/${MQTT_ADDRESSES##*:} &&
        read -r pid _ <"$WARREN_CLUSTER_DIR/client-relay/relay.pid" && kill -9 "$pid" """
    run = Run(tmp_path, "--faults none --strict --min-faults 0 --config extra.conf", "bash", "-c", script)
    assert (run.status, run.review["command_exit_code"]) == (1, 0) and "the client relay has failed" in run.output
