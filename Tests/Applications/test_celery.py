"""Celery on quorum queues, with its delayed delivery, while nodes die."""
import collections
import datetime
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from conftest import PROGRAMS
from waiting import wait_for


class Celery:
    """An application with a worker; `done` counts how often each task was done."""

    def __init__(self, start, cluster, name, directory, results):
        self.file = directory / "done"
        self.file.touch()
        environment = {
            "TASKS_NAME": name, "TASKS_DONE": str(self.file), "TASKS_BROKER": ";".join(cluster.urls),
            "TASKS_RESULTS": results, "PYTHONPATH": str(PROGRAMS)}
        os.environ.update(environment)
        sys.modules.pop("tasks", None)
        import tasks
        self.tasks = tasks
        self.worker = start("-m", "celery", "--app", "tasks", "worker", "--concurrency", "2", "--loglevel", "WARNING")

    @property
    def done(self):
        return collections.Counter(map(int, self.file.read_text().split()))


@pytest.fixture
def celery(start, cluster, name, tmp_path):
    return lambda results: Celery(start, cluster, name, tmp_path, results)


def test_results_come_by_rpc(celery):
    tasks = celery("rpc://").tasks
    results = [tasks.double.delay(number) for number in range(100)]
    assert [result.get(timeout=60) for result in results] == [2 * number for number in range(100)]


def test_no_task_is_lost(celery, cluster, tmp_path, request):
    """Of ten tasks one is retried, one has to wait, and five are parts of a chord with the tenth; nodes die twice."""
    count = request.config.option.tasks
    application = celery(f"db+sqlite:///{tmp_path}/results")
    tasks, chords = application.tasks, {}
    # Only a worker declares the exchanges for delayed tasks, and it does so before it consumes.
    wait_for(lambda: cluster.consumers(tasks.NAME) == 1, 60, "the worker")

    def publish():
        for number in range(0, count, 10):
            tasks.work.delay(number)
            tasks.work.delay(number + 1)
            tasks.work_at_the_second_attempt.delay(number + 2)
            soon = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=2 + number % 7)
            tasks.work.apply_async([number + 3], eta=soon)
            parts = range(number + 4, number + 9)
            chords[sum(2 * part for part in parts)] = tasks.celery.chord(
                [tasks.double.s(part) for part in parts], tasks.add.s(number + 9)).apply_async()

    def share_done():
        if published.done():
            published.result()
        return len(application.done) / count

    seconds = 120 + count / 20
    with ThreadPoolExecutor() as background:
        published = background.submit(publish)
        for node, share in ((1, 0.2), (2, 0.6)):
            wait_for(lambda: share_done() > share, seconds, "some work")
            cluster.kill(node)
            cluster.start(node)
        wait_for(lambda: share_done() == 1, seconds, "all work")
    for expected, chord in chords.items():
        assert chord.get(timeout=60) == expected


def test_workers_outlive_their_nodes(celery, start, cluster, tmp_path, request):
    """A worker on each node, with the others in its URL, and each node killed in turn: a plain worker ends for good
    when it comes back and finds its own names locked."""
    application = celery(f"db+sqlite:///{tmp_path}/results")
    workers = [application.worker]
    for node in cluster.nodes[1:]:
        urls = cluster.urls[node - 1:] + cluster.urls[:node - 1]
        workers.append(start(
            "-m", "celery", "--app", "tasks", "worker", "--concurrency", "2", "--loglevel", "WARNING",
            "--hostname", f"worker-{node}@%h", environment={"TASKS_BROKER": ";".join(urls)}))
    published, is_over = 0, threading.Event()

    def publish():
        nonlocal published
        while not is_over.wait(0.02):
            application.tasks.work.delay(published)
            published += 1

    def idle():
        """The longest time in which no task was done."""
        longest, last, size = 0, time.monotonic(), 0
        while not is_over.wait(0.01):
            now, before = time.monotonic(), size
            size = application.file.stat().st_size
            if size != before:
                longest, last = max(longest, now - last), now
        return longest

    with ThreadPoolExecutor() as background:
        wait_for(lambda: application.tasks.work.delay(-1) and application.done[-1], 60, "the first work")
        tasks = background.submit(publish)
        pause = background.submit(idle)
        try:
            for _ in range(request.config.option.kills):
                for node in cluster.nodes:
                    # Whoever lost its node comes back after some seconds, by Celery's own pace.
                    wait_for(lambda: cluster.consumers(application.tasks.NAME) == len(workers), 60, "all workers")
                    before = len(application.done)
                    cluster.kill(node)
                    wait_for(lambda before=before: len(application.done) > before + 50, 60, "some work")
                    cluster.start(node)
                    assert all(worker.process.poll() is None for worker in workers)
        finally:
            is_over.set()
        tasks.result()
    wait_for(lambda: len(application.done) == published + 1, 60, "all work")
    assert all(worker.process.poll() is None for worker in workers)
    print(f"{published} tasks, the longest time without work {pause.result():.2f} s")
