"""Runs jobs concurrently, in the order given.

A lane runs one cluster at a time. Its tests mostly wait, so a machine has more lanes than processors. In addition, one
worker for each processor runs the CPU-bound jobs.
"""
import os
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field

from .jobs import Job, Outcome

PROGRESS_SECONDS = 10


@dataclass
class JobRun:
    """Where and when a job has run."""
    job: Job
    worker: str
    began: float
    ended: float = 0
    outcome: Outcome = field(default_factory=Outcome)


def run(jobs: list[Job], lanes: int, finished: Callable[[JobRun], None], *, deadline: float = float("inf"),
        progress: Callable[[list[Job]], None] = lambda _: None) -> list[Job]:
    """Returns the jobs that were left out, because they would have ended after the deadline."""
    free = [f"worker {number + 1}" for number in range(len(os.sched_getaffinity(0)))]
    free += [f"lane {number + 1}" for number in range(lanes)]
    waiting, running = list(jobs), dict[Future[Outcome], JobRun]()
    pool = ThreadPoolExecutor(len(free))

    def may_start(job: Job, worker: str) -> bool:
        # The first job ignores the deadline, so that even the longest job runs eventually.
        has_time = job is jobs[0] or time.monotonic() + job.seconds <= deadline
        has_ports = not job.ports or all(job_run.job.ports != job.ports for job_run in running.values())
        return has_time and has_ports and (worker.startswith("lane") or not job.needs_lane)

    while True:
        for worker in list(free):
            if job := next((job for job in waiting if may_start(job, worker)), None):
                waiting.remove(job)
                free.remove(worker)
                running[pool.submit(job.run)] = JobRun(job, worker, time.monotonic())
        if not running:
            return waiting
        done = wait(running, PROGRESS_SECONDS, FIRST_COMPLETED).done
        for future in done:
            job_run = running.pop(future)
            job_run.ended, job_run.outcome = time.monotonic(), future.result()
            free.append(job_run.worker)
            finished(job_run)
        if not done:
            progress([job_run.job for job_run in running.values()])
