"""`warren queue browse` and the commands that change single messages."""
import contextlib
import http.server
import json
import signal
import subprocess
import threading

import pika
import pytest

from channels import confirming
from command_line import fine, listed, refused, warren
from conftest import take
from local_cluster import wait_for
from single import BINARY


@pytest.fixture
def channel(connect):
    return confirming(connect())


@pytest.fixture
def declare(channel, name):
    """Declares a queue with these bodies, which are numbered in the header `n`."""
    queues = []

    def declare_queue(*contents, arguments=None, headers=None):
        queue = f"{name}-{len(queues)}"
        channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum", **(arguments or {})})
        queues.append(queue)
        for number, body in enumerate(contents):
            channel.basic_publish("", queue, body, pika.BasicProperties(headers={"n": number, **(headers or {})}))
        return queue

    yield declare_queue
    for queue in queues:
        channel.queue_delete(queue)


def command_output(*arguments, **options):
    """Returns the standard output. Standard error is ignored, because a slow command reports its progress there."""
    code, text, stderr = warren("queue", *arguments, **options)
    assert code == 0, stderr
    return text


def command_json(*arguments, **options):
    return json.loads(command_output(*arguments, "--json", **options))


def bodies(queue, *selection):
    return [message["payload"] for message in command_json("browse", queue, *selection)]


def test_browse_and_peek_do_not_mark_messages_redelivered(channel, declare):
    queue = declare("one", "two\x1b[2J\x9b\n", "three")
    assert bodies(queue, "--where", "n > 0", "--text", "e") == ["three"]
    assert bodies(queue, "--text", "a&b =+%") == []
    table = command_output("browse", queue, "--count", "2")
    assert bodies(queue, *table.split()[-2:]) == ["three"]
    all_output = table + command_output("browse", queue, "--details") + command_output("browse", queue, "--json")
    assert all_output.replace("\n", "").isprintable()
    assert [one["message_count"] for one in listed("queue", "peek", queue, "--count", "5000")] == [2, 1, 0]
    assert [method.redelivered for method, _, _ in take(channel, queue, 3)] == [False] * 3
    assert "there is no queue 'no such'" in refused("queue", "browse", "no such")


def test_a_change_affects_only_its_selection(declare):
    queue, other = declare(*"abcd", headers={"x-delay": 600_000}), declare()
    assert command_json("requeue", queue, "--state", "delayed", "--count", "3")["messages"] == 3
    assert command_output("remove", queue, "--all", "--dry-run") == f"Would remove 3 ready messages from '{queue}'.\n"
    assert command_output("move", queue, "--to", other, "--count", "1") == f"Moved 1 ready message to '{other}'.\n"
    assert command_json("remove", queue, "--id", command_json("browse", queue)[1]["id"])["messages"] == 1
    assert (bodies(other), bodies(queue), bodies(queue, "--state", "delayed")) == (["a"], ["b"], ["d"])
    code, text, note = warren("queue", "resume", queue)
    assert (code, text) == (0, "") and note.startswith(f"Resumed queue '{queue}'")


@pytest.mark.parametrize("selection", [
    [], ["--parked"], ["--text", ""], ["--id", ","], ["--id", "x"], ["--count", "0"], ["--all", "--count", "1"],
    ["--all", "--state", "unacknowledged"], ["--all", "--parked", "--state", "ready"], ["--reason", "reject"],
    ["--where", "a = 1", "--where", "b = 1"], ["--count", "1", "--count", "2"]])
def test_ambiguous_selection_is_a_usage_error(name, selection):
    assert warren("queue", "remove", name, *selection)[0] == 64


def test_redrive_without_a_selection_summarizes_and_with_one_returns_those_messages(channel, declare):
    dead = declare()
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    first, second = declare("a", "b", arguments=arguments), declare("c", arguments=arguments)
    for queue in first, first, second:
        channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)
    wait_for(lambda: len(bodies(dead)) == 3, what="the dead letters")
    rows = [line.split() for line in command_output("redrive", dead).splitlines()]
    assert rows[1:3] == [[first, "rejected", "2"], [second, "rejected", "1"]]
    assert [second, "rejected", "1"] in [
        line.split()[:3] for line in command_output("browse", dead, "--details").splitlines()]
    assert command_json("redrive", dead, "--origin", first)["messages"] == 2
    assert (bodies(first), bodies(second), bodies(dead)) == (["a", "b"], [], ["c"])


def test_a_redrive_uses_the_first_death_only_if_asked(channel, declare):
    def into(queue):
        return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}

    failed_queue = declare()
    slow = declare(arguments=into(failed_queue))
    orders = declare("a", "b", arguments=into(slow))
    for queue in orders, orders, slow, slow:
        channel.basic_reject(wait_for(lambda queue=queue: channel.basic_get(queue)[0]).delivery_tag, requeue=False)
    wait_for(lambda: len(bodies(failed_queue)) == 2, what="the dead letters")
    assert command_json("redrive", failed_queue, "--origin", orders, "--no-first-death")["messages"] == 0
    assert command_json("redrive", failed_queue, "--origin", slow, "--count", "1")["messages"] == 1
    assert command_json("redrive", failed_queue, "--origin", orders)["messages"] == 0
    assert command_json("redrive", failed_queue, "--origin", orders, "--first-death")["messages"] == 1
    assert (bodies(orders), bodies(slow), bodies(failed_queue)) == (["b"], ["a"], [])


def test_a_job_is_cancelled_by_its_key(declare):
    queue = declare("job", arguments={"x-message-deduplication": True}, headers={"x-deduplication-header": "a&b"})
    assert fine("queue", "cancel", queue, "--key", "a&b", "--dry-run") == "Would cancel the job 'a&b'.\n"
    assert fine("queue", "cancel", queue, "--key", "a&b") == "Cancelled the job 'a&b'.\n"
    assert "no job with the key" in refused("queue", "cancel", queue, "--key", "a&b")


def test_an_export_is_imported_once(channel, declare, tmp_path):
    contents = ["é\n😀".encode(), b"\xff\x00", b""]
    queue, copy, file = declare(*contents), declare(), tmp_path / "messages.jsonl"
    assert command_json("export", queue, file)["messages"] == 3
    assert list(tmp_path.iterdir()) == [file] and file.stat().st_mode & 0o777 == 0o600
    assert "already exists" in refused("queue", "export", queue, file)
    text = command_output("export", queue, "-")
    assert text == file.read_text()
    for line in '{"payload": "cut', '{"payload": x}', '{"payload": "!", "payload_encoding": "base64"}':
        code, _, stderr = warren("queue", "import", copy, "-", typed=f"{text}\n{line}\n")
        assert code == 1 and "line 5: " in stderr
    assert command_json("import", copy, file, "--dry-run")["messages"] == 3
    assert bodies(copy) == []

    begun = command_json("import", copy, "-", typed='{"payload": "other"}')
    assert channel.queue_purge(copy).method.message_count == 1
    array = json.dumps([json.loads(line) for line in text.splitlines()], indent=2, ensure_ascii=False)
    file.write_bytes(array.replace("\n", "\r\n").encode("utf-16"))
    for _ in range(2):
        assert command_json("import", copy, file, "--resume", begun["id"])["messages"] == 3
    assert len(bodies(copy)) == 3
    assert [(properties.headers["n"], body) for _, properties, body in take(channel, copy, 3)] == [*enumerate(contents)]


def test_export_reports_the_messages_that_it_omits(declare):
    queue = declare("later", headers={"x-delay": 600_000})
    delayed_id = command_json("browse", queue, "--state", "delayed")[0]["id"]
    for selection, expected in ([], "left out: 1 delayed"), (["--id", delayed_id], "no ready message matches 1 of"):
        code, text, note = warren("queue", "export", queue, "-", *selection)
        assert (code, text) == (0, "") and expected in note


def test_empty_selection_reports_messages_in_other_states(declare):
    queue = declare("later", headers={"x-delay": 600_000})
    assert "other states: 1 delayed" in warren("queue", "redrive", queue)[2]
    for command in "browse", "remove":
        code, _, note = warren("queue", command, queue, "--where", "n = 0")
        assert code == 0 and "other states: 1 delayed" in note and "[x-name]" in note


def run_against_mock_node(answers, *arguments):
    """Runs a command against a node that gives these answers for queue `q`, and interrupts it at the next request.

    An answer is a JSON value or a status. Returns the exit code, all output, and the routes and bodies of the requests.
    """
    requests = []

    class Node(http.server.BaseHTTPRequestHandler):
        def answer(self):
            body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
            value = {}
            if route := self.path.partition("/q/")[2].partition("?")[0]:
                requests.append((route, body))
                if len(requests) > len(answers):
                    process.send_signal(signal.SIGTERM)
                    with contextlib.suppress(OSError):
                        self.rfile.read()
                    return
                value = answers[len(requests) - 1]
            content = json.dumps(value).encode()
            self.send_response_only(value if isinstance(value, int) else 200)
            self.send_header("content-length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

    for method in "GET", "POST", "DELETE":
        setattr(Node, f"do_{method}", Node.answer)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Node) as server, subprocess.Popen(
            [BINARY, "queue", *arguments, "--node", f"127.0.0.1:{server.server_port}"],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            text = process.communicate(timeout=30)[0]
        finally:
            process.kill()
            server.shutdown()
    return process.returncode, text, requests


def test_remove_with_a_count_keeps_its_id_range_across_a_failure_and_an_interruption():
    plan = [{"messages": 2, "next": "20", "end": "99"}, {"messages": 3, "end": "50"}]
    code, text, requests = run_against_mock_node(
        [*plan, 503, {"messages": 2, "next": "20", "end": "50"}], "remove", "q", "--count", "5")
    assert [(body["dry_run"], body.get("after"), body.get("end"), body["count"]) for _, body in requests] == [
        (True, None, None, 5), (True, "20", "99", 3), (False, None, "50", 5), (False, None, "50", 5),
        (False, "20", "50", 3)]
    assert code == 1 and "Removed at least 2" in text and "repeat the command with: --after 20 --end 50" in text


def test_an_interrupted_export_leaves_no_file(tmp_path):
    code, text, _ = run_against_mock_node([{"messages": [{"id": "1"}], "next": "1"}], "export", "q", tmp_path / "out")
    assert code == 1 and "interrupted" in text
    assert list(tmp_path.iterdir()) == []


def test_against_an_earlier_release_peek_falls_back_and_move_is_refused():
    code, text, requests = run_against_mock_node([404, [{"payload": "old"}]], "peek", "q")
    assert (code, text.split()[-1], requests[1][1]["ackmode"]) == (0, "old", "ack_requeue_true")
    code, text, requests = run_against_mock_node([404], "move", "q", "--to", "other", "--count", "1", "--dry-run")
    assert (code, [route for route, _ in requests]) == (1, ["messages/move"])
    assert "all nodes must run this release" in text
