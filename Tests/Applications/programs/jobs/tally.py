"""A program's own count of its jobs, which the review's account must agree with."""
import collections
import json
import os
import time

JOBS = [f"job {number}" for number in range(150)]
URLS = os.environ["AMQP_URLS"].split(",")
runs = collections.Counter()


def is_bad(job):
    return int(job.split()[1]) % 12 == 5


def finish(is_published, jobs=JOBS, patience=20, stop=lambda: None):
    """Waits until all jobs are done, or none has been for `patience` seconds. Then prints the count, and exits."""
    done, since = 0, time.monotonic()
    while not is_published() or time.monotonic() - since < (patience if done < len(jobs) else 1):
        if len(runs) != done:
            done, since = len(runs), time.monotonic()
        time.sleep(0.1)
    print(json.dumps({"jobs": len(jobs), "done": len(runs), "missing": len(jobs) - len(runs)}), flush=True)
    stop()
    os._exit(0)
