"""The output of a run: a line for each finished job, and finally the times, the failures and the counts."""
import contextlib
import re
import textwrap
import time
from collections.abc import Iterator

from . import lanes
from .jobs import LOGS, Failure, Job, Outcome, UnitTests
from .lanes import JobRun
from .options import ROOT
from .process_tests import ProcessTests

# Only this many failures are repeated, because the first few explain a fault that fails many tests.
MAX_REPEATED_FAILURES = 3
SECONDS_TO_REPEAT = 240


def format_duration(seconds: float) -> str:
    return f"{int(seconds) // 60}m{int(seconds) % 60:02}s"


def print_list(title: str, names: list[str]) -> None:
    print(textwrap.fill(
        f"{title}: {', '.join(names) or 'none'}", 120, subsequent_indent="      ", break_on_hyphens=False,
        break_long_words=False))


class Report:
    def __init__(self) -> None:
        self.began = time.monotonic()
        self.job_runs: list[JobRun] = []
        self.stages: list[tuple[str, float]] = []
        self.left_out: list[Job] = []

    def now(self) -> str:
        return format_duration(time.monotonic() - self.began)

    @contextlib.contextmanager
    def stage(self, name: str) -> Iterator[None]:
        print(f"== {name} ({self.now()})")
        began = time.monotonic()
        yield
        self.stages.append((name, time.monotonic() - began))

    def add(self, job_run: JobRun) -> None:
        self.job_runs.append(job_run)
        outcome = job_run.outcome
        skipped = f", {outcome.skipped} skipped" if outcome.skipped else ""
        counts = f"{outcome.passed} passed, {len(outcome.failures)} failed{skipped}"
        print(*outcome.log_excerpt,
              f"{self.now():>7} {job_run.job.name}: {counts} in {job_run.ended - job_run.began:.0f} s", sep="\n")

    def add_check(self, name: str, outcome: Outcome) -> None:
        self.add(JobRun(Job(name, []), "", time.monotonic(), time.monotonic(), outcome))

    def progress(self, running: list[Job]) -> None:
        counts = ", ".join(f"{job.name} {job.finished_so_far()}" for job in running)
        print(f"{self.now():>7} tests finished in the running jobs: {counts}")

    def failures(self) -> list[tuple[JobRun, Failure]]:
        return [(job_run, failure) for job_run in self.job_runs for failure in job_run.outcome.failures]

    def repeat_failures(self) -> None:
        """Repeats failures alone, to reveal tests that depend on load or on earlier tests. The failure still counts."""
        first_failure_by_job = {}
        for job_run, failure in self.failures():
            if failure.retry_job:
                first_failure_by_job.setdefault(job_run.job.name, failure)
        for failure in list(first_failure_by_job.values())[:MAX_REPEATED_FAILURES]:
            def record_rerun(job_run: JobRun, failure: Failure = failure) -> None:
                verdict = "failed again" if job_run.outcome.failures else "passed"
                failure.details.append(f"repeated alone, it {verdict}: {job_run.job.log.relative_to(ROOT)}")

            failure.retry_job.limit = SECONDS_TO_REPEAT
            with self.stage(f"repeating {failure.name} alone"):
                lanes.run([failure.retry_job], 1, record_rerun)

    def print_times(self, with_tests: bool) -> None:
        print("== time of each stage")
        for name, seconds in self.stages:
            print(f"{format_duration(seconds):>7} {name}")
        unit = [
            (float(seconds), name) for job_run in self.job_runs if isinstance(job_run.job, UnitTests)
            for name, seconds in
            re.findall(r"(?m)^\S+ Test (?!run with )(.*) (?:passed|failed) after ([\d.]+) seconds", job_run.job.text())]
        processes = [
            (float(case.get("time", 0)), name) for job_run in self.job_runs if isinstance(job_run.job, ProcessTests)
            for name, case in job_run.job.cases()]
        for title, rows in [("unit tests", unit), ("tests with real processes", processes)]:
            if rows and with_tests:
                print(f"== slowest {title}")
                for seconds, name in sorted(rows, reverse=True)[:10]:
                    print(f"{seconds:5.0f} s {name}")

    def print_failure(self, job_run: JobRun, failure: Failure) -> None:
        print(f"FAILED {failure.name}")
        for line in failure.details + ([f"log: {job_run.job.log.relative_to(ROOT)}"] if job_run.job.command else []):
            print(f"   {line}")
        if job_run.job.needs_lane and failure is job_run.outcome.failures[0]:
            started_runs = sorted(
                (other for other in self.job_runs if other.began < job_run.ended), key=lambda other: other.began)
            print_list(f"   order of {job_run.worker}", [
                other.job.name for other in started_runs if other.worker == job_run.worker])
            print_list("   at the same time", [
                other.job.name for other in started_runs if other.worker != job_run.worker
                and other.ended > job_run.began])

    def close(self) -> int:
        """Returns the exit status."""
        if self.left_out:
            print_list(f"== left out for lack of time, {len(self.left_out)} jobs", [job.name for job in self.left_out])
        failures = self.failures()
        if failures:
            print("== failures")
        for job_run, failure in failures:
            self.print_failure(job_run, failure)
        print(f"== done; logs are in {LOGS.relative_to(ROOT)} ({self.now()})")
        outcomes = [job_run.outcome for job_run in self.job_runs]
        print(f"{sum(outcome.passed for outcome in outcomes)} passed, {len(failures)} failed, "
              f"{sum(outcome.skipped for outcome in outcomes)} skipped")
        return 1 if failures else 0
