"""User actions during `failover` or `storm`: Ctrl-C, commands in a second terminal, and an incompatible baseline."""
import contextlib
import json
import re
import signal
import subprocess

from local_cluster import run, wait_for
from single import BINARY


@contextlib.contextmanager
def running_command(*arguments):
    with subprocess.Popen([BINARY, *map(str, arguments)], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def interrupt(process):
    process.send_signal(signal.SIGINT)
    output = process.stdout.read()
    assert process.wait() == 130
    return output


def test_an_interrupted_failover_keeps_its_trials_and_the_baseline(cluster, tmp_path):
    baseline, page = tmp_path / "before.json", tmp_path / "r.html"
    baseline.write_text("an earlier run")
    with running_command("failover", "--trials", 20, "--warmup", 0.2, "--json", baseline, "--report", page) as probe:
        next(line for line in probe.stdout if "1/20" in line)
        output = interrupt(probe)
    results = json.loads((tmp_path / "before.interrupted.json").read_text())
    assert baseline.read_text() == "an earlier run" and results["interrupted"] and results["trials"][0]["ok"]
    assert "INTERRUPTED: when its leader was killed" in page.read_text()
    assert output.endswith("lost 0, duplicates 0, reordered 0\n")


def test_running_storm_refuses_a_second_measurement_and_gives_a_verdict_when_interrupted(cluster, tmp_path):
    with running_command("storm", "--seed", 3, "--faults", "pause,kill", "--json", tmp_path / "r.json") as storm:
        assert " node " in storm.stdout.readline()
        for command in "failover", "storm":
            second = run(BINARY, command, check=False)
            assert second.returncode == 1
            assert f"'warren storm' is measuring this cluster (pid {storm.pid})" in second.stderr
        output = interrupt(storm)
    results = json.loads((tmp_path / "r.json").read_text())
    assert results["interrupted"] and results["confirmed"] > 0 and results["disturbed_by"] == results["problems"] == []
    assert output.endswith("lost 0, unexplained duplicates 0, order violations 0, acks undone 0\n")


def test_trial_healed_by_another_command_is_marked_as_disturbed(cluster, tmp_path):
    with running_command(
            "failover", "--fault", "pause", "--hold", 3, "--warmup", 0.2, "--json", tmp_path / "r.json") as probe:
        wait_for(lambda: "Resumed node" in run("Chaos/heal").stdout)
        output = " ".join(probe.stdout.read().split())
        probe.wait()
    assert json.loads((tmp_path / "r.json").read_text())["trials"][0]["disturbed_by"] == ["heal"]
    assert "Another command disturbed it: heal." in output


def test_a_baseline_is_checked_first_and_its_verdict_is_on_the_page(cluster, tmp_path):
    baseline = tmp_path / "before.json"
    trial = ["Chaos/failover", "--fault", "pause", "--warmup", 0.2]
    run(*trial, "--rate", 100, "--json", baseline)
    done = run(*trial, "--rate", 200, "--baseline", baseline, check=False)
    assert (done.returncode, done.stdout) == (64, "") and "--rate was 100 there and is 200 here" in done.stderr
    results = json.loads(baseline.read_text())
    results["summary"]["unavailability_ms"] |= {"p50": 1, "p99": 1}
    baseline.write_text(json.dumps(results))
    done = run(*trial, "--rate", 100, "--baseline", baseline, "--report", tmp_path / "r.html", check=False)
    verdict = "FAILED: the median failover time of pause rose from the baseline's 1.00 ms to "
    assert done.returncode == 1 and verdict in done.stdout
    assert f'class="result failed">{verdict}' in re.sub("</?span>", "", (tmp_path / "r.html").read_text())
