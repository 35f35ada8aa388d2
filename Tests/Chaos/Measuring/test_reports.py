"""The HTML reports of `failover` and `bench`, several faults in one run, and the comparison with another cluster."""
import json
import pathlib
import re
import subprocess

import pika
import pytest
from local_cluster import NODES, OFFSET, run
from machine import write_script
from single import BINARY, ROOT

pytest_plugins = ["browsing"]


def amqp_uris(offset=OFFSET, nodes=NODES):
    return ",".join(f"amqp://guest:guest@127.0.0.1:{5671 + node + offset}/" for node in nodes)


def http_urls(offset=OFFSET):
    return ",".join(f"http://127.0.0.1:{15671 + node + offset}" for node in NODES)


def read_page(path, done):
    """The page's text, after the checks that every report must pass."""
    page = path.read_text()
    assert f"Warren {run(BINARY, '--version').stdout.strip()}" in page and "4.3.0" not in page
    assert not re.search(r"<script|<link|<img|src=|href=|url\(|@import|guest:guest", page)
    assert f"Report: {path}" in done.stdout
    assert all(len(line) <= 100 for line in done.stdout.splitlines() if str(path) not in line), done.stdout
    return page


def test_clients_see_the_compatible_version_and_the_real_one(cluster):
    with pika.BlockingConnection(pika.URLParameters(amqp_uris(nodes=[1]))) as connection:
        properties = connection._impl.server_properties
    assert properties["version"] == "4.3.0"
    assert properties["warren_version"] == run(BINARY, "--version").stdout.strip()


def test_all_faults_are_measured_or_skipped_with_a_reason(cluster, tmp_path):
    prepare = write_script(tmp_path / "prepare", '[ "$1" != pause ] || { echo "no <b>$1</b> here"; exit 1; }')
    done = run(
        BINARY, "failover", "--amqp", amqp_uris(), "--node", http_urls(), "--leader-command", ROOT / "Cluster/leader",
        "--restart-command", ROOT / "Cluster/node", "--prepare-command", prepare, "--fault", "all",
        "--password", "guest", "--report", tmp_path / "r.html", "--json", tmp_path / "r.json")
    results = json.loads((tmp_path / "r.json").read_text())
    assert results["ok"] and [one["fault"] for one in results["runs"]] == ["kill", "stop"]
    assert [one["fault"] for one in results["skipped"]] == ["pause", "partition", "stall"]
    page = read_page(tmp_path / "r.html", done)
    assert "Skipped pause: no &lt;b&gt;pause&lt;/b&gt; here." in page
    assert "Skipped stall: it needs --fault-command." in done.stdout
    assert "Fault: kill" in page and "Fault: stop" in page and "--password '***'" in page
    assert page.count("<figcaption>What each node did in trial 1 (clock uncertainty ") == 2
    for one in results["runs"]:
        assert f">{one['summary']['integrity']['sent']:,}<" in page


@pytest.mark.long
def test_the_charts_are_legible_at_every_width(cluster, page, tmp_path):
    run("Chaos/failover", "--fault", "pause", "--trials", 2, "--report", tmp_path / "r.html")
    page.browser.get((tmp_path / "r.html").as_uri())
    for width in (1280, 390):
        page.resize(width)
        labels = page.script("""
            return [...document.querySelectorAll("svg text")].filter(text => text.ownerSVGElement.checkVisibility())
              .map(text => {
                const box = text.getBoundingClientRect(), chart = text.ownerSVGElement.getBoundingClientRect()
                const fits = box.left >= chart.left - 1 && box.right <= chart.right + 1
                return [text.textContent, fits && box.height >= 11]
              })""")
        assert labels and [text for text, is_legible in labels if not is_legible] == []
        assert page.script("return document.documentElement.scrollWidth") <= width


@pytest.fixture
def other_cluster(tmp_path):
    """A second cluster, at OFFSET + 100, and the command that restarts its nodes."""
    environment = {"WARREN_CLUSTER_DIR": str(tmp_path / "other"), "WARREN_PORT_OFFSET": str(OFFSET + 100)}
    try:
        run("Cluster/up", "--fresh", env=environment)
        yield ["env", *(f"{name}={value}" for name, value in environment.items()), ROOT / "Cluster/node"]
    finally:
        run("Cluster/down", env=environment)


def test_compare_option_measures_a_second_cluster(cluster, other_cluster, tmp_path):
    def processes():
        return [subprocess.check_output([*other_cluster, str(node), "pid"]) for node in NODES]

    before = processes()
    done = run(
        "Chaos/failover", "--compare", amqp_uris(OFFSET + 100), "--compare-node", http_urls(OFFSET + 100),
        "--compare-restart-command", *other_cluster, "--report", tmp_path / "r.html", "--json", tmp_path / "r.json")
    own, compared = json.loads((tmp_path / "r.json").read_text())["runs"]
    assert not own["compared"] and compared["compared"] and compared["summary"]["ok"]
    restarted = [node for node, old, new in zip(NODES, before, processes(), strict=True) if old != new]
    assert restarted == [compared["trials"][0]["leader"]]
    page = read_page(tmp_path / "r.html", done)
    assert "(compared)" in page and "<code>Chaos/failover --compare " in page


def test_a_process_that_does_not_serve_the_address_is_not_signalled(cluster, tmp_path):
    """The address lists are in different orders, so the leader's process does not listen on its AMQP address."""
    done = run(
        "Chaos/failover", "--compare", amqp_uris(nodes=[2, 3, 1]), "--compare-node", http_urls(),
        "--compare-restart-command", "false", "--report", tmp_path / "r.html", check=False)
    assert done.returncode == 69 and "listens on port" in done.stderr
    # The fault that was measured before the error is still reported.
    assert "INCOMPLETE" in (tmp_path / "r.html").read_text() and "Fault: kill" in (tmp_path / "r.html").read_text()


@pytest.mark.parametrize("arguments, status, complaint", [
    (["--fault", "kill,nap"], 64, "--fault"),
    (["--compare", amqp_uris()], 64, "requires either --compare-node or"),
    (["--compare-node", http_urls()], 64, "require --compare"),
    (["--compare", amqp_uris(), "--compare-node", http_urls()], 64, "--compare-restart-command is missing"),
    (["--report", pathlib.Path(__file__).with_name("missing") / "r.html"], 1, "cannot write"),
])
def test_mistakes_are_reported_before_the_first_trial(cluster, arguments, status, complaint):
    done = run("Chaos/failover", *arguments, check=False)
    assert done.returncode == status and complaint in done.stderr and "trial" not in done.stdout


@pytest.mark.parametrize("arguments, expected", [
    (["--rate", 200, "--warmup", 0, "--label", "<i>mine</i>"], "&lt;i&gt;mine&lt;/i&gt;"),
    (["--suite", "--only", "open", "--compare", amqp_uris(nodes=[2])], "(compared)"),
])
def test_bench_writes_a_report(cluster, tmp_path, arguments, expected):
    done = run(BINARY, "bench", "--amqp", amqp_uris(), "--seconds", 0.5, *arguments, "--report", tmp_path / "r.html")
    page = read_page(tmp_path / "r.html", done)
    assert expected in page and "no message was lost" in page and "What happened to every message" in page
