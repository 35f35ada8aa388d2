"""The jobs that run pytest against real processes. Each has a new cluster, so no file depends on another."""
import functools
import os
import re
import subprocess
import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from xml.etree import ElementTree

from . import core, durations
from .jobs import LOGS, Failure, Job, Outcome
from .options import ROOT, SUITES, Options

# This suite runs its cases in parallel by itself and writes one table of results, so it is one job.
CONFORMANCE = "Tests/Conformance"
SEVERAL_THREADS = {"WARREN_EVENT_LOOPS": "3", "WARREN_SHARDS": "2"}
# Runs a command with its own ports, packet filter and mounts.
IN_NAMESPACES = ["unshare", "--net", "--mount", "bash", "-c", 'ip link set lo up && exec "$@"', "-"]


@functools.cache
def has_namespaces() -> bool:
    return subprocess.run(["env", *IN_NAMESPACES, "true"], stderr=subprocess.DEVNULL).returncode == 0


@dataclass
class ProcessTests(Job):
    paths: list[str] = field(default_factory=list)
    extra: list[str] = field(default_factory=list)
    """Options of pytest that are left out when a single test is repeated."""
    is_requested_by_path: bool = False
    """The user has asked for these paths, so it is a failure if they select no test."""

    @property
    def report(self) -> Path:
        return LOGS / f"{self.name}.xml"

    def run(self) -> Outcome:
        cluster, failure_directory = ROOT / ".build" / f"cluster-{self.name}", LOGS / "failed" / self.name
        self.env["WARREN_CLUSTER_DIR"] = str(cluster)
        self.report.unlink(missing_ok=True)
        # Without the `=`, pytest mistakes an existing path for a test path, and does not find Tests/pytest.ini.
        status = self.execute([
            *([] if self.ports else IN_NAMESPACES), "Tests/Tools/Lanes/with-cluster", f"{self.log}-cluster",
            *self.command, *self.paths, *self.extra, f"--junitxml={self.report}", f"--keep-logs={failure_directory}"])
        outcome = self.read_report()
        # pytest exits with 5 if it has run no test, as when all tests of a file are marked `long`.
        has_only_skips = status == 5 and not self.is_requested_by_path and (
            outcome.skipped or " deselected" in self.text())
        if status != 0 and not has_only_skips:
            outcome.failures = outcome.failures or [
                Failure(f"{self.name} (status {status})", self.isolated_rerun(self.paths))]
            outcome.log_excerpt = self.text().splitlines()[-150:]
            failure_directory.mkdir(parents=True, exist_ok=True)
            subprocess.run(
                ["tar", "--sparse", "--one-file-system", "-I", "gzip -1", "-cf", failure_directory / "cluster.tar.gz",
                 "-C", cluster.parent, cluster.name], stderr=subprocess.DEVNULL)
            for failure in outcome.failures:
                failure.details.append(f"the nodes' logs and data: {failure_directory.relative_to(ROOT)}")
        subprocess.run(["rm", "-rf", "--one-file-system", cluster])
        if self.report.exists():
            outcome.fail_unlisted_skips(self.report)
        return outcome

    def cases(self) -> Iterator[tuple[str, ElementTree.Element]]:
        """Yields the tests in the order in which they ended, with the names that pytest accepts."""
        for case in ElementTree.parse(self.report).iter("testcase") if self.report.exists() else []:
            file, scope = case.get("file", ""), case.get("classname", "")
            if file:
                classes = scope.split(".")[len(Path(file).parts):]
                yield "::".join([file, *classes, case.get("name", "")]) if scope else file, case

    def read_report(self) -> Outcome:
        outcome, earlier_tests = Outcome(), []
        for name, case in self.cases():
            problems = case.findall("failure") + case.findall("error")
            if problems:
                details = problems[0].get("message", "").splitlines()[:5]
                if earlier_tests:
                    details.append(f"after these, on the same cluster: {', '.join(earlier_tests[-20:])}")
                outcome.failures.append(Failure(name, self.isolated_rerun([name]), details))
            elif case.find("skipped") is not None:
                outcome.skipped += 1
            else:
                outcome.passed += 1
            earlier_tests.append(name.partition("::")[2])
        return outcome

    def isolated_rerun(self, paths: list[str]) -> "ProcessTests":
        return replace(
            self, name=f"{self.name}-alone", env=dict(self.env), paths=paths, extra=[], is_requested_by_path=True)

    def measured_seconds(self) -> float:
        """The duration of the job's tests, without the start of the cluster and of pytest."""
        return float(ElementTree.parse(self.report).getroot()[0].get("time", 0))

    def finished_so_far(self) -> int:
        return sum(map(len, re.findall(r"(?m)^[.sFE]+(?= |$)", self.text())))


def thread_environment(path: str) -> dict[str, str]:
    """Runs the conformance suite and three files in five with several event loops and shards, as in production.

    The suite and the file's name decide, so that a file keeps its settings in a repeated run and in another folder.
    The user's own variables take precedence.
    """
    tests, suite, *_, name = Path(path.partition("::")[0]).parts
    uses_several_threads = path.startswith(CONFORMANCE) or zlib.crc32(f"{tests}/{suite}/{name}".encode()) % 5 < 3
    is_set_by_user = any(name in os.environ for name in SEVERAL_THREADS)
    return SEVERAL_THREADS if uses_several_threads and not is_set_by_user else {}


def pytest_job(options: Options, suite: str, label: str, paths: list[str], *, on_host: bool, offset: int = 0
               ) -> ProcessTests:
    offset += int(os.environ.get("WARREN_PORT_OFFSET") or 100)
    # The older format of the report names each test's file.
    command = ".build/venv/bin/pytest -q --disable-warnings -p no:cacheprovider --rootdir=. -o junit_family=xunit1"
    selection = [] if options.long or any("::" in path for path in paths) else ["-m", "not long"]
    tasks = ["--tasks", options.tasks] if suite == "applications" else []
    table = LOGS / f"conformance{options.stage and '-'}{options.stage}.json"
    return ProcessTests(
        f"{suite}-{label}", command.split() + selection + tasks,
        env={"WARREN_PORT_OFFSET": str(offset), "WARREN_BINARY": str(options.built / "warren"),
             "CHECK_INVARIANTS": "1", **thread_environment(paths[0])},
        needs_lane=True, ports=str(offset) if on_host or not has_namespaces() else "", paths=paths,
        extra=["--numprocesses", "6", f"--table={table}"] if suite == "conformance" and label != "files" else [])


def files_in(folders: list[str]) -> list[str]:
    """Sorted by name, so that a file's folder does not affect the order of the jobs."""
    paths = {path for folder in folders for path in (ROOT / folder).rglob("test_*.py")}
    return [str(path.relative_to(ROOT)) for path in sorted(paths, key=lambda path: path.name)]


def duration_key(job: ProcessTests) -> str:
    """The job's name in the file `durations`."""
    return CONFORMANCE if job.paths[0].startswith(CONFORMANCE) else job.paths[0]


def suite_jobs(options: Options) -> list[ProcessTests]:
    """The jobs of the wanted suites and folders. The longest go first, so that the lanes end together."""
    jobs = []
    for suite in options.suites:
        files = [
            file for file in files_in(options.folders_of(suite)) if options.stage != "rest" or file not in core.FILES]
        if suite == "conformance":
            jobs.append(pytest_job(options, suite, options.stage or "all", files, on_host=True))
            continue
        for file in files:
            # A test that downloads a Debian package would be skipped in a network namespace of its own.
            downloads = "from debian_packages import" in (ROOT / file).read_text()
            jobs.append(pytest_job(options, suite, Path(file).stem.removeprefix("test_"), [file], on_host=downloads))
    recorded = durations.read()
    for job in jobs:
        job.seconds = recorded.get(duration_key(job), durations.UNKNOWN_SECONDS)
    return sorted(jobs, key=lambda job: (not job.ports, -job.seconds))


def core_jobs(options: Options) -> list[ProcessTests]:
    """The two clusters are kept apart by their ports, because network namespaces would need root."""
    return [pytest_job(options, "conformance", "core", core.CONFORMANCE, on_host=True),
            pytest_job(options, "chaos", "core", core.CHAOS_FILES, on_host=True, offset=100)]


def named_jobs(options: Options) -> list[ProcessTests]:
    paths = {suite: [f for f in options.files if f.startswith(f"Tests/{suite.capitalize()}/")] for suite in SUITES}
    return [replace(pytest_job(options, suite, "files", paths[suite], on_host=True), is_requested_by_path=True)
            for suite in SUITES if paths[suite]]
