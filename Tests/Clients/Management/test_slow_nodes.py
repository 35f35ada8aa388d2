"""The command line distinguishes slow nodes from dead ones."""
import http.server
import subprocess
import threading
import time

import pytest
from single import BINARY, free_port


class SlowHandler(http.server.BaseHTTPRequestHandler):
    """Responds only once `answers` is set."""
    answers = threading.Event()

    def do_GET(self):
        self.answers.wait(20)
        self.send_response(200)
        self.send_header("content-length", "2")
        self.end_headers()
        self.wfile.write(b"[]")

    do_POST = do_GET

    def log_message(self, *_):
        pass


@pytest.fixture
def slow_server():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), SlowHandler)
    SlowHandler.answers.clear()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    SlowHandler.answers.set()
    server.shutdown()
    server.server_close()


def warren(*arguments):
    return subprocess.run([BINARY, *arguments], capture_output=True, text=True, timeout=60, check=False)


def test_command_waits_for_a_slow_node(slow_server):
    command = subprocess.Popen(
        [BINARY, "queue", "list", "--format", "json", "--node", slow_server], stdout=subprocess.PIPE)
    # Only waiting can show that the command does not give up after a second.
    time.sleep(3)
    assert command.poll() is None
    SlowHandler.answers.set()
    assert command.communicate(timeout=20)[0] == b"[]\n" and command.returncode == 0


def test_error_distinguishes_a_slow_node_from_an_unreachable_one(slow_server):
    closed_url = f"http://127.0.0.1:{free_port()}"
    done = warren("queue", "list", "--request-timeout", "0.5", "--node", f"{closed_url},{slow_server}")
    assert (done.returncode, done.stderr) == (69, (
        f"warren: no node answers: {closed_url} does not accept: connection refused; "
        f"{slow_server} accepted and has not answered for 0.5 s\n"))
    assert warren("queue", "list", "--request-timeout", "0", "--node", slow_server).returncode == 64


def test_timed_out_drain_is_not_retried_on_another_node(slow_server):
    """The first node may have executed the request, so the command must not send it to a second one."""
    other = http.server.ThreadingHTTPServer(("127.0.0.1", 0), SlowHandler)
    done = warren("drain", "--request-timeout", "0.5", "--node", f"{slow_server},http://127.0.0.1:{other.server_port}")
    other.server_close()
    assert done.returncode == 69 and done.stderr.count("accepted and has not answered") == 1
