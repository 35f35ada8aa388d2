"""A Go worker, whose downstream goes out while the whole cluster restarts."""
import http.server
import json
import threading

import pika
import pytest

from waiting import wait_for


class Downstream(http.server.ThreadingHTTPServer):
    """Takes jobs, unless it is out."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.jobs, self.refused, self.is_out = [], 0, False
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        job = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.is_out:
            self.server.refused += 1
        else:
            self.server.jobs.append(job["id"])
        self.send_response(503 if self.server.is_out else 200)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def downstream():
    server = Downstream()
    yield server
    server.shutdown()


def test_every_job_is_done(start, cluster, name, downstream):
    connection = pika.BlockingConnection(pika.URLParameters(cluster.urls[0]))
    channel = connection.channel()
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    channel.confirm_delivery()
    for number in range(100):
        body = "this is no job" if number == 10 else json.dumps({"id": number})
        channel.basic_publish("", name, body, pika.BasicProperties(delivery_mode=2), mandatory=True)

    start("worker.go", ",".join(cluster.urls), name, f"http://127.0.0.1:{downstream.server_port}/")
    wait_for(lambda: len(downstream.jobs) >= 30, what="some work")
    downstream.is_out = True
    # The worker has a prefetch count of 1, so it waits with the job that backs off instead of trying the next ones.
    wait_for(lambda: downstream.refused > 12, what="an outage that outlasts the immediate retries")
    cluster.restart()
    before = downstream.refused
    wait_for(lambda: downstream.refused > before, seconds=60, what="the worker's return")
    downstream.is_out = False
    # What was refused again and again comes back after as long as the outage at most.
    wait_for(lambda: set(downstream.jobs) == set(range(100)) - {10}, seconds=180, what="the rest of the work")
