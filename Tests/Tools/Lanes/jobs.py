"""A job is one command with one log. Its subclass determines how the log is parsed."""
import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from . import commands, skips
from .options import ROOT

LOGS = ROOT / ".build/test-logs"


def is_ci() -> bool:
    return os.environ.get("CI") == "true"


@dataclass
class Failure:
    name: str
    retry_job: "Job | None" = None
    """The job that repeats the failed test alone, if a second run can reveal more."""
    details: list[str] = field(default_factory=list)


@dataclass
class Outcome:
    passed: int = 0
    failures: list[Failure] = field(default_factory=list)
    skipped: int = 0
    log_excerpt: list[str] = field(default_factory=list)
    """The lines of the log that are worth printing."""

    def fail_unlisted_skips(self, report: Path) -> None:
        """In continuous integration, fails unlisted skips, so that a missing tool cannot disable tests unnoticed."""
        for name in skips.unlisted(report) if is_ci() else []:
            self.failures.append(Failure(name, details=["skipped, but not listed in Tests/Tools/allowed-skips.txt"]))


@dataclass
class Job:
    """A check that passes if its command succeeds."""
    name: str
    command: list[str]
    env: dict[str, str] = field(default_factory=dict)
    seconds: float = 10
    """The expected duration."""
    needs_lane: bool = False
    ports: str = ""
    """Identifies the host ports that the job uses. Jobs with the same value never run at the same time."""
    has_idle_priority: bool = False
    """Whether the job gets only idle processor time."""
    limit: float | None = None

    @property
    def log(self) -> Path:
        return LOGS / self.name

    def text(self) -> str:
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def execute(self, command: list[str]) -> int:
        return commands.execute(
            (commands.IDLE_PRIORITY_PREFIX if self.has_idle_priority else []) + command, self.log, self.env, self.limit)

    def run(self) -> Outcome:
        return Outcome(1) if self.execute(self.command) == 0 else self.failed(40)

    def failed(self, lines: int) -> Outcome:
        return Outcome(failures=[self.failure(self.name)], log_excerpt=self.text().splitlines()[-lines:])

    def failure(self, name: str) -> Failure:
        return Failure(name, details=["command: " + " ".join(self.command).replace(f"{ROOT}/", "")])

    def finished_so_far(self) -> int:
        return 0


@dataclass
class Script(Job):
    """A script in Tests/ whose last line has its counts of passed and failed checks."""
    excerpt_pattern: str = "^$"

    def run(self) -> Outcome:
        status = self.execute(self.command)
        counts = re.search(r"^(\d+) passed, (\d+) failed$", self.text(), re.MULTILINE)
        passed, failed = map(int, counts.groups()) if counts else (0, 1)
        if status == failed == 0:
            return Outcome(passed, log_excerpt=[
                line for line in self.text().splitlines() if re.search(self.excerpt_pattern, line)])
        return Outcome(passed, [self.failure(self.name)] * max(failed, 1), log_excerpt=self.text().splitlines()[-40:])


@dataclass
class UnitTests(Job):
    def run(self) -> Outcome:
        status = self.execute(self.command)
        text = self.text()
        outcome = Outcome(len(self.tests("passed")), skipped=len(re.findall(r"(?m)^\S+ Test .* skipped[.:]", text)))
        names = self.tests("failed")
        if not names and (status != 0 or not re.search("Test run with [1-9]", text)):
            names = [f"crashed or ran no test (status {status})"]
        retry_job = UnitTests(f"{self.name}-alone", self.command, self.env)
        outcome.failures = [Failure(f"{self.name}: {name}", retry_job) for name in names]
        if names:
            error_line = re.compile(" recorded an issue | failed after |Fatal error|error:|[A-Z]+: .*Sanitizer")
            outcome.log_excerpt = list(filter(error_line.search, text.splitlines()))[:40] or text.splitlines()[-40:]
        outcome.fail_unlisted_skips(self.log)
        return outcome

    def tests(self, verdict: str) -> list[str]:
        return re.findall(rf"(?m)^\S+ Test (?!run with )(.*) (?:{verdict}) after", self.text())

    def finished_so_far(self) -> int:
        return len(self.tests("passed|failed"))


@dataclass
class SimulatorJob(Job):
    """A run of the simulator. It is deterministic, so the command that it prints replays a failure."""

    def run(self) -> Outcome:
        status = self.execute(self.command)
        passed, failed = self.seeds("ok"), self.seeds("FAILED")
        if status == 0 and not failed:
            return Outcome(len(passed))
        failures = [self.failure(f"{self.name}: {seed}") for seed in failed] or [self.failure(self.name)]
        failures[0].details += re.findall(r"(?m)^replay: .*", self.text())
        return Outcome(len(passed), failures, log_excerpt=self.text().splitlines()[-30:])

    def seeds(self, verdict: str) -> list[str]:
        return re.findall(rf"(?m)^(seed \d+) (?:{verdict})", self.text())

    def finished_so_far(self) -> int:
        return len(self.seeds("ok|FAILED"))
