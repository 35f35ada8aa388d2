"""A Celery worker and its publisher, with Celery's `defaults` or with `safe` settings."""
import contextlib
import os
import pathlib
import subprocess
import sys
import threading
import time

import celery
from tally import JOBS, URLS, finish, runs

app = celery.Celery("jobs", broker=URLS)
if os.environ.setdefault("HABIT", sys.argv[-1]) == "safe":
    app.conf.update(task_acks_late=True, broker_heartbeat=10, broker_transport_options={"confirm_publish": True})
LOG = pathlib.Path(os.environ["TMPDIR"], "done")


@app.task(name="work")
def work(job):
    with LOG.open("a") as log:
        print(job, file=log)


def publish():
    for job in JOBS:
        while True:
            with contextlib.suppress(Exception):
                work.delay(job)
                break
        time.sleep(0.1)


def read_log():
    while True:
        runs.update(set(LOG.read_text().splitlines()) - set(runs))
        time.sleep(0.1)


if __name__ == "__main__":
    LOG.touch()
    worker = subprocess.Popen([sys.executable, "-m", "celery", "--app", "on_celery", "worker", "--pool", "solo"],
                              cwd=pathlib.Path(__file__).parent, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    publisher = threading.Thread(target=publish)
    publisher.start()
    threading.Thread(target=read_log).start()
    finish(lambda: not publisher.is_alive(), stop=worker.kill)
