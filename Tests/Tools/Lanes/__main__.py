"""The stages of Tests/run."""
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NoReturn

from . import commands, core, durations, lanes, preparation, process_tests, selection
from .commands import output_of, shell, succeeds
from .jobs import LOGS, Job, Script, SimulatorJob, UnitTests, is_ci
from .options import ROOT, Options, die, parse
from .process_tests import ProcessTests
from .report import Report, print_list
from .simulation import PlantedBug, Simulation, record_seeds

# However slow the machine is, the jobs outside the gate get this many seconds, so that each runs eventually.
LEAST_SECONDS_AFTER_GATE = 300


def build_failed() -> NoReturn:
    print("the build failed\n0 passed, 1 failed, 0 skipped")
    sys.exit(1)


def prepare(options: Options, report: Report) -> None:
    """Runs the format and lint checks during the build, which leaves a processor idle now and then."""
    checks: list[Job] = []
    if "unit" in options.parts and options.stage != "rest":
        checks = [Job("format", "swift format lint --strict --recursive Package.swift Sources Tests".split(),
                      has_idle_priority=True), Script("lint", ["Tests/lint"], excerpt_pattern="^looked at")]
    python, pool = preparation.python_installation(options), ThreadPoolExecutor()
    checking = pool.submit(lanes.run, checks, 0, report.add)
    installing = pool.submit(Job("python", python).run) if python else None
    with report.stage("building"):
        if not preparation.build(options):
            build_failed()
        if options.stage == "prepare" or (is_ci() and not options.stage):
            report.add_check("warnings", preparation.check_warnings())
        checking.result()
        if installing and (outcome := installing.result()).failures:
            die("\n".join(["the Python packages could not be installed", *outcome.log_excerpt]))


def unit_jobs(options: Options, targets: list[str]) -> list[Job]:
    """Each job runs one test at a time, so that the reported times are accurate."""
    tests = [str(options.built / "warrenPackageTests.xctest"), "--testing-library", "swift-testing", "--no-parallel"]
    return [UnitTests(f"unit-{target}", [*tests, "--filter", rf"^{target}\."]) for target in targets]


def unit_targets(options: Options) -> list[str]:
    targets = [folder.name for folder in (ROOT / "Tests/UnitTests").glob("*Tests")]
    wanted = [
        target for target in targets if ("unit" in options.parts or target in options.modules)
        and (options.stage != "rest" or target not in core.UNIT_TESTS)]
    # SimulationTests takes longest, so it goes first.
    return sorted(wanted, key=lambda target: (target != "SimulationTests", target))


def cpu_bound_jobs(options: Options) -> list[Job]:
    """Returns the CPU-bound jobs. The cost jobs cannot be split among processors, so they go first."""
    # Other tests run at the same time, so only a gross stall counts.
    growth = Script("growth", "Tests/cost --growth --turn-limit 500".split(), excerpt_pattern=" times the instructions")
    costs: list[
        Job] = [Script("cost", ["Tests/cost"], excerpt_pattern=" a message"), growth] if "cost" in options.parts else []
    return costs + (Simulation(options).jobs() if "simulation" in options.parts else [])


def with_cpu_bound_jobs(processes: list[ProcessTests], cpu_bound: list[Job]) -> list[Job]:
    """Appends the CPU-bound jobs at idle priority. They read no wall clock, so they can run while process tests wait.
    """
    for job in cpu_bound:
        job.has_idle_priority = bool(processes)
    return [*processes, *cpu_bound]


def limit_time(jobs: list[Job]) -> None:
    """A job that hangs is interrupted, so that the run can still report it. An idle job may wait for a whole stage."""
    for job in jobs:
        job.limit = 1800 if job.has_idle_priority else max(600, 4 * job.seconds)


@contextlib.contextmanager
def local_load_paused(options: Options) -> Iterator[None]:
    """The load that Cluster/demo leaves running takes more than a processor on a demo build."""
    def load(*arguments: str) -> str:
        return subprocess.run(["Cluster/load", *arguments], capture_output=True, text=True).stdout

    # Without an executable, Cluster/load would build one.
    has_executable = os.environ.get("WARREN_BINARY") or (options.built / "warren").exists()
    with contextlib.ExitStack() as stack:
        if has_executable and '"running":true' in load("--format", "json"):
            print("switching the local cluster's load off until the tests have ended")
            stack.callback(load, "on")
            load("off")
        yield


def run_core(options: Options, report: Report) -> None:
    with local_load_paused(options):
        prepare(options, report)
        cpu_bound = unit_jobs(options, core.UNIT_TESTS) + Simulation(options).jobs()
        jobs = with_cpu_bound_jobs(process_tests.core_jobs(options), cpu_bound)
        if is_ci():
            limit_time(jobs)
        with report.stage(f"testing the core of a {output_of(shell('built_kind'))} build"):
            # All start at once, so that no processor is left with a long job at the end.
            lanes.run(jobs, len(jobs), report.add, progress=report.progress)


def run_parts(options: Options, report: Report) -> None:
    unit = unit_jobs(options, unit_targets(options))
    named, processes = process_tests.named_jobs(options), process_tests.suite_jobs(options)
    jobs = with_cpu_bound_jobs(processes, cpu_bound_jobs(options))
    count = 0 if not processes else options.lanes if process_tests.has_namespaces() else 1
    others: list[Job] = []
    if options.minutes is not None:
        limit_time(unit + jobs)
        others = [job for job in jobs if not selection.is_in_gate(job)]
        jobs = [job for job in jobs if selection.is_in_gate(job)]
    wanted = [part for part in options.parts if part != "unit"] + options.folders
    title = "gate" if options.minutes is not None else ", ".join(wanted)
    for name, batch, lane_count in [("unit tests", unit, 0), ("named files", named, 1), (title, jobs, count)]:
        if batch:
            with report.stage(name):
                lanes.run(batch, lane_count, report.add)
    if others:
        run_until_time_is_used(others, count, report, report.began + 60 * options.minutes)
    if options.record:
        durations.update({
            process_tests.duration_key(job): job.measured_seconds() for job in processes if job.report.exists()})
        bugs = [job_run for job_run in report.job_runs if isinstance(job_run.job, PlantedBug)]
        if bugs and not any(job_run.outcome.failures for job_run in bugs):
            record_seeds([job_run.job for job_run in bugs])


def run_until_time_is_used(jobs: list[Job], lane_count: int, report: Report, deadline: float) -> None:
    change = selection.current_change()
    changed, others = selection.rank_jobs(jobs, change)
    deadline = max(deadline, time.monotonic() + LEAST_SECONDS_AFTER_GATE)
    with report.stage(f"further tests, in the order of commit {change.commit[:8]}"):
        print_list(f"preferred, as their subject has changed since {change.base[:8]}", [job.name for job in changed])
        report.left_out = lanes.run(selection.interleave(changed, others), lane_count, report.add, deadline=deadline)


def run_sanitizer(name: str, options: Options, report: Report) -> None:
    scratch = ROOT / ".build" / name
    arguments = ["-c", "release", "--disable-xctest", "--sanitize", name, "--scratch-path", str(scratch)]
    env = {"WARREN_CHECK_ACCESSES": "1", "ASAN_OPTIONS": "detect_leaks=0",
           "TSAN_OPTIONS": f"suppressions={ROOT}/Tests/Tools/thread-sanitizer.txt halt_on_error=0 exitcode=66"}
    with report.stage(f"{name} sanitizer"):
        built = Job(f"build-{name}", shell("swiftpm", "build", "--build-tests", *arguments), env).run()
        if built.failures:
            print(*built.log_excerpt, sep="\n")
            succeeds(shell("build_failed"))
            build_failed()
        seeds = [str(scratch / "release/warren-simulator"), "--seeds", options.seeds or "1..10", "--for", "10s"]
        for job in [UnitTests(f"unit-{name}", shell("swiftpm", "test", "--skip-build", *arguments), env),
                    SimulatorJob(f"simulation-{name}", seeds, env)]:
            lanes.run([job], 0, report.add)


def main(options: Options) -> int:
    os.chdir(ROOT)
    # Unit tests read this variable.
    os.environ["LONG_TESTS"] = "1" if options.long else ""
    report = Report()
    with report.stage("installing packages"):
        preparation.install_tools(options)
    if options.stage != "rest":
        shutil.rmtree(LOGS / "failed", ignore_errors=True)
    LOGS.mkdir(parents=True, exist_ok=True)
    if options.sanitize:
        for name in options.parts:
            run_sanitizer(name, options, report)
    elif options.stage == "core":
        run_core(options, report)
    else:
        prepare(options, report)
        if options.stage != "prepare":
            run_parts(options, report)
    if is_ci():
        report.repeat_failures()
    report.print_times(with_tests=options.stage != "core")
    return report.close()


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    # A handler also undoes the ignoring of Ctrl-C that a background job inherits, and would pass on to the tests.
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    try:
        sys.exit(main(parse(sys.argv[1:])))
    except subprocess.CalledProcessError as error:
        die(f"{' '.join(error.cmd)} ended with {error.returncode}")
    finally:
        commands.stop_all()
