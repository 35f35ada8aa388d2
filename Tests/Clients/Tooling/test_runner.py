"""Tests/run and .ci/run: which tests run, in which order, and what evidence a failure leaves."""
import itertools
import pathlib
import subprocess
import sys
import tarfile
import time

import pytest
from checkout import Checkout
from Lanes import jobs, lanes, process_tests, selection, skips
from Lanes.__main__ import LEAST_SECONDS_AFTER_GATE
from Lanes.options import parse
from Lanes.simulation import WORKLOADS, Simulation, split_seed_range
from local_cluster import OFFSET
from single import BINARY, ROOT


def process_jobs(*arguments):
    return process_tests.suite_jobs(parse(list(arguments)))


def paths_of(some_jobs):
    return sorted(path for job in some_jobs for path in job.paths)


def test_jobs_cover_every_test_file_exactly_once():
    files = sorted(
        str(path.relative_to(ROOT)) for folder in ["Clients", "Conformance", "Applications", "Chaos"]
        for path in (ROOT / "Tests" / folder).rglob("test_*.py"))
    assert paths_of(process_jobs()) == files
    core = process_tests.core_jobs(parse(["core"]))
    assert paths_of(core) and paths_of(core + process_jobs("rest")) == files
    # A job's name also names its log and its cluster, so it must be unique.
    assert len({job.name for job in process_jobs()}) == len(process_jobs())


def test_a_subject_folder_selects_the_jobs_of_its_files():
    folders = ("Tests/Clients/AMQP/", "Tests/Chaos/Streams/")
    expected = [job for job in process_jobs() if job.paths[0].startswith(folders)]
    assert expected and process_jobs(*folders) == expected
    assert parse(list(folders)).parts == []
    assert process_jobs("chaos", "Tests/Chaos/Streams") == process_jobs("chaos")


def test_half_of_the_jobs_have_several_event_loops_and_shards(monkeypatch):
    def multithreaded(some_jobs):
        return [job for job in some_jobs if process_tests.SEVERAL_THREADS.items() <= job.env.items()]

    for name in process_tests.SEVERAL_THREADS:
        monkeypatch.delenv(name, raising=False)
    assert len(process_jobs()) / 2 <= len(multithreaded(process_jobs())) < len(process_jobs())
    assert multithreaded(process_tests.core_jobs(parse(["core"])))
    monkeypatch.setenv("WARREN_SHARDS", "1")
    assert multithreaded(process_jobs()) == []


def test_an_empty_value_means_the_default():
    assert parse(["--seeds", "", "--tasks", ""]) == parse([])


def test_seeds_are_divided_without_a_gap():
    assert split_seed_range("3..9", 3) == ["3..5", "6..8", "9..9"]
    assert [split_seed_range(text, 2) for text in ["4..4", "9..3", "7"]] == [["4..4"], ["9..3"], ["7"]]


def test_each_commit_gets_different_seeds():
    def commands(commit):
        return [" ".join(job.command) for job in Simulation(parse([])).new_seeds(commit)]

    assert commands("ab33c553") == commands("ab33c553")
    assert not set(commands("ab33c553")) & set(commands("97cb697b"))
    names = {job.name for number in range(4) for job in Simulation(parse([])).new_seeds(f"{number:08x}")}
    assert len(names) == 1 + len(WORKLOADS)


@pytest.fixture
def job(tmp_path, monkeypatch):
    monkeypatch.setattr(jobs, "LOGS", tmp_path)
    return lambda name, *command, **options: jobs.Job(name, list(command or ["true"]), **options)


@pytest.mark.parametrize("count", [1, 4, 9])
def test_no_two_lanes_use_the_same_ports_at_once(job, count):
    planned_jobs = [job(f"job-{number}", needs_lane=True, ports="100" if number % 2 else "") for number in range(20)]
    job_runs = []
    assert lanes.run(planned_jobs, count, job_runs.append) == []
    assert sorted(run.job.name for run in job_runs) == sorted(job.name for job in planned_jobs)
    assert {run.worker for run in job_runs} == {f"lane {number + 1}" for number in range(count)}
    on_host = [run for run in job_runs if run.job.ports]
    assert all(one.ended <= other.began for one, other in itertools.pairwise(on_host))


def test_job_that_would_miss_the_deadline_is_skipped_unless_it_is_first(job):
    first, long, short = job("first", seconds=9000), job("long", seconds=9000), job("short")
    job_runs = []
    assert lanes.run([first, long, short], 1, job_runs.append, deadline=time.monotonic() + 900) == [long]
    assert sorted(run.job.name for run in job_runs) == ["first", "short"]


def test_a_job_that_hangs_is_interrupted_and_fails(job):
    outcome = job("hangs", "sleep", "600", limit=0.1).run()
    assert outcome.failures and "interrupted, because it had not ended" in outcome.log_excerpt[-1]


@pytest.mark.parametrize("kind, script", [
    (jobs.Script, "echo 3 passed, 1 failed"), (jobs.Script, "echo 3 passed, 0 failed; exit 1"), (jobs.Script, "true"),
    (jobs.UnitTests, "echo '✔ Test a() passed after 0.1 seconds.'; kill -ILL $$"),
    (jobs.UnitTests, "echo '✔ Test run with 0 tests in 0 suites passed after 0.1 seconds.'"),
    (jobs.SimulatorJob, "echo seed 1 ok; exit 1"), (jobs.SimulatorJob, "echo seed 1 FAILED")])
def test_a_job_that_crashes_or_runs_nothing_fails(job, kind, script):
    assert len(kind("job", ["sh", "-c", script]).run().failures) == 1


def test_a_failed_seed_names_the_command_that_replays_it(job):
    replay = "replay: warren simulate --replay --seed 7"
    outcome = jobs.SimulatorJob("job", ["sh", "-c", f"echo seed 7 FAILED; echo {replay}; exit 1"]).run()
    assert replay in outcome.failures[0].details


@pytest.fixture
def non_gate_jobs(monkeypatch):
    """The jobs outside the gate."""
    monkeypatch.setenv("WARREN_BINARY", BINARY)
    all_jobs = process_jobs("rest") + Simulation(parse(["rest"])).planted(["blind-append"])
    return [job for job in all_jobs if not selection.is_in_gate(job)]


def test_the_gate_stays_short():
    """To add a job to the gate, shorten one that is already in it."""
    gate = [job for job in process_jobs("rest") if selection.is_in_gate(job)]
    assert "chaos-stored_data" in [job.name for job in gate] and sum(job.seconds for job in gate) <= 1800


def test_every_selection_pattern_matches_a_job_or_a_file(non_gate_jobs):
    names = [job.name for job in process_jobs() + non_gate_jobs]
    for pattern in [*selection.GATE, *" ".join(selection.JOBS_BY_SOURCE.values()).split()]:
        assert any(selection.matches(name, [pattern]) for name in names), pattern
    for pattern in " ".join([*selection.FOLDERS_BY_SOURCE, *selection.JOBS_BY_SOURCE]).split():
        assert any(ROOT.glob(pattern)), pattern


def test_every_client_and_chaos_test_is_in_a_folder_that_some_source_selects():
    folders = {pathlib.Path(path).parent.name for path in paths_of(process_jobs("clients", "chaos"))}
    assert folders == set(" ".join(selection.FOLDERS_BY_SOURCE.values()).split())


def test_tests_whose_subject_has_changed_go_first(non_gate_jobs):
    files = ["Sources/Clustering/Discovery/New.swift", "Tests/Chaos/Measuring/test_storm.py", "Tests/Support/slapd.py"]
    changed, others = selection.rank_jobs(non_gate_jobs, selection.Change("commit", "base", files))
    names = [job.name for job in changed]
    assert names[0] == "chaos-storm" and {"clients-discovery", "clients-ldap"} <= set(names)
    assert "chaos-console" in [job.name for job in others] and len(changed + others) == len(non_gate_jobs)


@pytest.mark.parametrize("files", [[], ["Sources/Machines/Raft/A", "Sources/Broker/Gateway/B", "Chaos/heal", "docs/C"]])
def test_every_job_is_eventually_selected_even_on_the_slowest_machine(non_gate_jobs, files):
    waiting = {job.name for job in non_gate_jobs}
    for commit in range(2000):
        if not waiting:
            break
        order = selection.interleave(*selection.rank_jobs(non_gate_jobs, selection.Change(str(commit), "", files)))
        assert len({job.name for job in order}) == len(order) == len(non_gate_jobs)
        lanes_busy = [0] * 4
        for job in order:
            if job is order[0] or min(lanes_busy) + job.seconds <= LEAST_SECONDS_AFTER_GATE:
                lanes_busy[lanes_busy.index(min(lanes_busy))] += job.seconds
                waiting.discard(job.name)
    assert not waiting


def test_only_unlisted_skips_are_reported(tmp_path):
    folder = tmp_path / "Tests/Chaos/Upgrades"
    folder.mkdir(parents=True)
    for name in ["test_upgrade.py", "test_other.py"]:
        (folder / name).write_text("import pytest\ndef test_runs(): pass\ndef test_skips(): pytest.skip('no tool')\n")
    subprocess.run(
        [sys.executable, "-m", "pytest", "--rootdir", ".", "--junitxml", "report.xml", "-o", "junit_family=xunit1"],
        cwd=tmp_path, capture_output=True, check=True)
    (tmp_path / "unit").write_text(
        '✔ Test skipped() passed after 0.1 seconds.\n➜ Test plain() skipped.\n➜ Suite Slow skipped: "too slow"\n')
    assert skips.unlisted(tmp_path / "report.xml") + skips.unlisted(tmp_path / "unit") == [
        "Tests/Chaos/Upgrades/test_other.py::test_skips: no tool", "plain(): no reason given",
        'Slow: "too slow"']


# The second test fails only after the first, and the third replaces the cluster.
DEPENDENT_TESTS = """
import pytest
from local_cluster import ask, exchange, run

def test_leaves_a_user():
    assert exchange(1, "users/left-behind", b'{"password": "p", "tags": ""}', "PUT")[0] == 201

class TestUsers:
    @pytest.mark.parametrize("name", ["guest one"])
    def test_only_guest(self, name):
        assert [user["name"] for user in ask("users", 1)] == ["guest"]

def test_starts_anew():
    run("Cluster/up", "--fresh")
"""


def run_in_ci(tmp_path, tests):
    """Runs `tests` in place of a core test file, which needs no extra tools, against the executable under test."""
    checkout = Checkout(tmp_path)
    (tmp_path / "Tests/Chaos/Recovery/test_rejoin.py").write_text(tests)
    build = f"#!/bin/sh\nmkdir -p .build/release; ln -s {BINARY} .build/release/warren; : >.build/build.log"
    checkout.add_tools({"../Cluster/build": build})
    with (tmp_path / "Cluster/common.sh").open("a") as common:
        common.write(f"prepare_python() {{ ln -s {pathlib.Path(sys.executable).parents[1]} .build/venv; }}\n")
    return checkout.run(
        ".ci/run", "Tests/Chaos/Recovery/test_rejoin.py", env={"WARREN_PORT_OFFSET": str(OFFSET + 200)}, timeout=240)


def test_a_failure_in_continuous_integration_leaves_its_evidence(tmp_path):
    done = run_in_ci(tmp_path, DEPENDENT_TESTS)
    assert (done.returncode, done.stdout.splitlines()[-1]) == (1, "3 passed, 1 failed, 0 skipped"), done
    summary = done.stdout.partition("== failures")[2]
    for line in ["FAILED Tests/Chaos/Recovery/test_rejoin.py::TestUsers::test_only_guest[guest one]", "'left-behind'",
                 "on the same cluster: test_leaves_a_user", "repeated alone, it passed",
                 "order of lane 1: chaos-files"]:
        assert line in summary
    failure_directory = tmp_path / ".build/test-logs/failed/chaos-files"
    assert "left-behind" in (failure_directory / "test_only_guest_guest_one_/cluster/node-1/log").read_text()
    with tarfile.open(failure_directory / "cluster.tar.gz") as archive:
        assert "cluster-chaos-files/node-1/data" in archive.getnames()


# The grandparent of pytest is the runner.
INTERRUPTED_TEST = """
import os, pathlib, signal, threading
from local_cluster import run

def test_does_not_end():
    run("Cluster/node", 2, "pause")
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    os.kill(int(pathlib.Path(f"/proc/{os.getppid()}/stat").read_text().split()[3]), signal.SIGINT)
    threading.Event().wait()
"""


def test_ctrl_c_stops_the_cluster_of_a_hanging_test(tmp_path):
    done = run_in_ci(tmp_path, INTERRUPTED_TEST)
    assert done.returncode == 130, done
    assert subprocess.run(["pgrep", "-af", f"{tmp_path}/.*/warren.conf"], capture_output=True).stdout == b""
