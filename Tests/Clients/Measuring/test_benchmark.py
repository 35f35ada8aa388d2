"""Tests/benchmark: its plan, its results and tables, and a short real run."""
import subprocess

import pytest
from Benchmark import system, tables
from Benchmark.plan import BROKERS, CASES, SECTIONS, run_order, select
from Benchmark.results import Results, Run, RunFailed
from leader_faults import pid_of
from local_cluster import NODES, OFFSET, wait_for
from machine import needs_root
from single import BINARY, ROOT


def make_run(case, broker, seconds=3, **members):
    return Run(case, broker, f"{broker} 1.0", "2 cores", {"seconds": seconds}, **members)


@pytest.fixture
def results(tmp_path):
    results = Results(tmp_path / "results.json")
    for broker, rate, latency in [("warren", 30_049, 4), ("warren", 10_000, 4), ("warren", 99_960, 4),
                                  ("rabbitmq", 3_000, 2), ("nats", 160_000, 3.99)]:
        results.add(make_run("distant-window-100", broker, figures={"confirmed_per_s": rate, "median_ms": latency}))
    results.add(make_run("distant-window-100", "rabbitmq", failure="<!-- end -->"))
    return Results(results.path)


def test_case_and_section_names_are_unique():
    assert all(CASES[row.case.name] == row.case for section in SECTIONS.values() for row in section.rows)
    assert not CASES.keys() & SECTIONS.keys()


def test_only_everyday_loads_have_a_figure_for_classic_queues():
    """The other loads declare quorum queues."""
    assert all(case.is_everyday for case in CASES.values() if "classic" in case.brokers)


def test_sections_share_cases_and_cases_share_clusters():
    brokers = ["warren", "nats"]
    assert select(["headline"], brokers)[CASES["window-100"]] == ["warren"]
    assert select(["headline", "queues"], brokers)[CASES["window-100"]] == brokers
    assert select(["tls"], ["nats"]) == {}
    setups = [case.setup for case in select(list(SECTIONS), list(BROKERS))]
    assert setups == sorted(setups) and len(setups) == len(CASES)


def test_brokers_take_turns_and_skip_completed_runs():
    assert "".join(run_order({"a": 0, "b": 0, "c": 0}, 3)) == "abcbcacab"
    assert "".join(run_order({"a": 1, "b": 2, "c": 5}, 3)) == "aab"


@pytest.mark.parametrize(("seconds", "resume", "kept"), [(3, True, 2), (4, True, 0), (3, False, 0)])
def test_resume_keeps_only_runs_with_equal_options_including_failed_runs(results, seconds, resume, kept):
    assert results.begin(make_run("distant-window-100", "rabbitmq", seconds), resume) == kept
    assert len(results.runs) == 4 + kept


def test_table_shows_ranges_failures_and_the_best_result(results):
    assert tables.table(SECTIONS["network"], results).splitlines() == [
        "| Median (range) | Warren | RabbitMQ | NATS, not syncing | Lead over RabbitMQ |",
        "| --- | --- | --- | --- | --- |",
        "| Window 100, messages/s | 30,000 (10,000–100,000) | 3,000 | **160,000** | 10× |",
        "| Window 100: median confirm, ms | 4 | **2** | 4 | 0.5× |", "",
        "Runs: 1 or 2 or 3, with `--seconds 3`. warren 1.0, rabbitmq 1.0, nats 1.0. 2 cores.", "",
        "*Window 100, messages/s* leaves out 1 of 2 runs on RabbitMQ: &lt;!-- end --&gt;.",
        "*Window 100: median confirm, ms* leaves out 1 of 2 runs on RabbitMQ: &lt;!-- end --&gt;."]
    assert tables.losing_rows_table(results).splitlines()[2:] == [
        "| Network delay | Window 100, messages/s | 30,000 | NATS, not syncing: 160,000 |",
        "| Network delay | Window 100: median confirm, ms | 4 | RabbitMQ: 2 |"]


def test_overlapping_ranges_are_a_tie_unless_the_medians_are_far_apart(results):
    results.add(make_run("distant-window-100", "rabbitmq", figures={"confirmed_per_s": 87_654, "median_ms": 2.02}))
    rate, latency = tables.table(SECTIONS["network"], results).splitlines()[2:4]
    assert rate.endswith("| 45,000 (3,000–88,000) | **160,000** | tie |")
    assert "**2.01 (2–2.02)" in latency
    results.add(make_run("distant-window-100", "rabbitmq", figures={"confirmed_per_s": 3_000, "median_ms": 2}))
    assert tables.table(SECTIONS["network"], results).splitlines()[2].endswith("| 10× |")


def test_table_counts_runs_that_lack_a_metric(results):
    results.add(make_run("distant-window-100", "warren", figures={"confirmed_per_s": 20_000}))
    assert "median confirm, ms* leaves out 1 of 4 runs on Warren." in tables.table(SECTIONS["network"], results)


def test_caption_omits_conditions_that_the_page_already_states(results):
    page = tables.rewrite("warren 1.0, nats 1.0. 2 cores.\n<!-- benchmark: network -->\n<!-- end -->", results)
    assert "\nRuns: 1 or 2 or 3, with `--seconds 3`. rabbitmq 1.0.\n" in page


def test_rewrite_keeps_rows_where_warren_trails_if_they_were_not_remeasured(results):
    row = "| Shovels | One shovel, messages/s | 1 | RabbitMQ: 2 |"
    assert row in tables.rewrite(f"<!-- benchmark: behind -->\n{row}\n<!-- end -->", results)


def test_only_measured_tables_are_rewritten(results):
    rest = "<!-- end -->\ntext\n<!-- benchmark: zones -->\nkept\n<!-- end -->\n"
    page = tables.rewrite("<!-- benchmark: network -->\nold\n" + rest, results)
    assert page == f"<!-- benchmark: network -->\n\n{tables.table(SECTIONS['network'], results)}\n\n{rest}"
    assert tables.rewrite(page, results) == page


@pytest.mark.parametrize("build", ["demo", "debug"])
def test_results_of_a_slow_build_are_labelled_and_not_published(results, build):
    results.add(make_run("distant-window-100", "warren", figures={"confirmed_per_s": 1, "median_ms": 4}, build=build))
    assert f"warren 1.0 ({build} build), rabbitmq 1.0" in tables.table(SECTIONS["network"], results)
    with pytest.raises(RunFailed, match=f"runs of a {build} build"):
        tables.rewrite("<!-- benchmark: network -->\n<!-- end -->\n", results)


def test_the_main_sections_are_published():
    pages = (ROOT / "README.md").read_text() + (ROOT / "docs/benchmarks.md").read_text()
    published = {match[2] for match in tables.MARKED_TABLE.finditer(pages)}
    assert published == {"headline", "failover", "reconnect", "queues", "everyday", "behind"} <= {*SECTIONS, "behind"}


def test_an_unpublished_section_adds_only_the_rows_where_warren_trails(results):
    page = (ROOT / "docs/benchmarks.md").read_text()
    old, new = set(page.splitlines()), set(tables.rewrite(page, results).splitlines())
    assert old < new and all(line.startswith("| Network delay |") for line in new - old)


def test_the_headline_has_no_empty_cells():
    section = SECTIONS["headline"]
    assert all({*section.brokers} <= {*row.case.brokers} for row in section.rows)


def test_partition_helper_finds_every_connection_between_nodes():
    processes = [pid_of(node) for node in NODES]
    port = 25674 + OFFSET

    def are_all_found():
        found = [here for process in processes for here, there in system.connections(process) if there == port]
        return len(found) == len(system.run("ss", "-Htn", "state", "established", "dport", port).splitlines()) > 0

    wait_for(are_all_found, what="the owners of all connections to node 3")


@pytest.mark.long
@needs_root
def test_short_run_measures_warren_although_the_other_broker_fails_to_start(tmp_path):
    cases, file = ["distant-window-100", "sync-20", "partition-survivor"], tmp_path / "results.json"
    command = [ROOT / "Tests/benchmark", *cases, "--warren", BINARY, "--other", "/bin/true", "--brokers",
               "warren,other", "--runs", "1", "--seconds", "1", "--data", tmp_path, "--results", file]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, "")
    runs = Results(file).runs
    assert [(run.case, run.broker, bool(run.failure)) for run in runs] == [
        (case, broker, broker == "other") for case in cases for broker in ("warren", "other")], done.stdout
    # No confirm can be quicker than the injected delays.
    assert runs[0].figures["median_ms"] >= 2.9 and runs[2].figures["quiet_ms"] >= 20
    assert not list(tmp_path.glob("run-*"))


@needs_root
def test_breadth_times_the_chosen_operations_at_two_sizes_on_two_warrens(tmp_path):
    command = [ROOT / "Tests/benchmark", "breadth", "--only", "http-get,stomp-send", "--warren", BINARY, "--other",
               BINARY, "--brokers", "warren,other", "--data", tmp_path, "--results", tmp_path / "results.json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    head, _, *rows = (line.strip("| ").split(" | ") for line in done.stdout.splitlines() if line.startswith("|"))
    assert head[-3:] == ["Other Warren", "Its CPU", "Ratio"]
    assert [(row[0].partition(":")[0], row[1]) for row in rows] == [("`http-get`", "100"), ("`stomp-send`", "10,000")]
    assert all(float(cell.replace(",", "")) > 0 for row in rows for cell in row[2:])
