"""The output of a run: a line for each finished job, and finally the times, the failures and the counts."""
import contextlib
import re
import textwrap
import time
from collections.abc import Iterator

from . import lanes
from .jobs import LOGS, Failure, Job, Outcome, UnitTests
from .lanes import Turn
from .options import ROOT
from .process_tests import ProcessTests

# Only this many failures are repeated, because the first few explain a fault that fails many tests.
REPEATED_FAILURES = 3
SECONDS_TO_REPEAT = 240


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60}m{int(seconds) % 60:02}s"


def print_list(title: str, names: list[str]) -> None:
    print(textwrap.fill(
        f"{title}: {', '.join(names) or 'none'}", 120, subsequent_indent="      ", break_on_hyphens=False,
        break_long_words=False))


class Report:
    def __init__(self) -> None:
        self.began = time.monotonic()
        self.turns: list[Turn] = []
        self.stages: list[tuple[str, float]] = []
        self.left_out: list[Job] = []

    def now(self) -> str:
        return clock(time.monotonic() - self.began)

    @contextlib.contextmanager
    def stage(self, name: str) -> Iterator[None]:
        print(f"== {name} ({self.now()})")
        began = time.monotonic()
        yield
        self.stages.append((name, time.monotonic() - began))

    def add(self, turn: Turn) -> None:
        self.turns.append(turn)
        outcome = turn.outcome
        skipped = f", {outcome.skipped} skipped" if outcome.skipped else ""
        counts = f"{outcome.passed} passed, {len(outcome.failures)} failed{skipped}"
        print(*outcome.shown, f"{self.now():>7} {turn.job.name}: {counts} in {turn.ended - turn.began:.0f} s", sep="\n")

    def add_check(self, name: str, outcome: Outcome) -> None:
        self.add(Turn(Job(name, []), "", time.monotonic(), time.monotonic(), outcome))

    def progress(self, running: list[Job]) -> None:
        counts = ", ".join(f"{job.name} {job.finished_so_far()}" for job in running)
        print(f"{self.now():>7} tests finished in the running jobs: {counts}")

    def failures(self) -> list[tuple[Turn, Failure]]:
        return [(turn, failure) for turn in self.turns for failure in turn.outcome.failures]

    def repeat_failures(self) -> None:
        """Repeats failures alone, to reveal tests that depend on load or on earlier tests. The failure still counts."""
        first = {}
        for turn, failure in self.failures():
            if failure.again:
                first.setdefault(turn.job.name, failure)
        for failure in list(first.values())[:REPEATED_FAILURES]:
            def note(turn: Turn, failure: Failure = failure) -> None:
                verdict = "failed again" if turn.outcome.failures else "passed"
                failure.details.append(f"repeated alone, it {verdict}: {turn.job.log.relative_to(ROOT)}")

            failure.again.limit = SECONDS_TO_REPEAT
            with self.stage(f"repeating {failure.name} alone"):
                lanes.run([failure.again], 1, note)

    def print_times(self, with_tests: bool) -> None:
        print("== time of each stage")
        for name, seconds in self.stages:
            print(f"{clock(seconds):>7} {name}")
        unit = [
            (float(seconds), name) for turn in self.turns if isinstance(turn.job, UnitTests) for name, seconds in
            re.findall(r"(?m)^\S+ Test (?!run with )(.*) (?:passed|failed) after ([\d.]+) seconds", turn.job.text())]
        processes = [
            (float(case.get("time", 0)), name) for turn in self.turns if isinstance(turn.job, ProcessTests)
            for name, case in turn.job.cases()]
        for title, rows in [("unit tests", unit), ("tests with real processes", processes)]:
            if rows and with_tests:
                print(f"== slowest {title}")
                for seconds, name in sorted(rows, reverse=True)[:10]:
                    print(f"{seconds:5.0f} s {name}")

    def print_failure(self, turn: Turn, failure: Failure) -> None:
        print(f"FAILED {failure.name}")
        for line in failure.details + ([f"log: {turn.job.log.relative_to(ROOT)}"] if turn.job.command else []):
            print(f"   {line}")
        if turn.job.needs_lane and failure is turn.outcome.failures[0]:
            so_far = sorted((other for other in self.turns if other.began < turn.ended), key=lambda other: other.began)
            print_list(f"   order of {turn.worker}", [
                other.job.name for other in so_far if other.worker == turn.worker])
            print_list("   at the same time", [
                other.job.name for other in so_far if other.worker != turn.worker and other.ended > turn.began])

    def close(self) -> int:
        """Returns the exit status."""
        if self.left_out:
            print_list(f"== left out for lack of time, {len(self.left_out)} jobs", [job.name for job in self.left_out])
        failures = self.failures()
        if failures:
            print("== failures")
        for turn, failure in failures:
            self.print_failure(turn, failure)
        print(f"== done; logs are in {LOGS.relative_to(ROOT)} ({self.now()})")
        outcomes = [turn.outcome for turn in self.turns]
        print(f"{sum(outcome.passed for outcome in outcomes)} passed, {len(failures)} failed, "
              f"{sum(outcome.skipped for outcome in outcomes)} skipped")
        return 1 if failures else 0
