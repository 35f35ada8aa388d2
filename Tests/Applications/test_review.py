"""`warren chaos run` exposes the bugs of applications, and finds none in correct ones."""
import re
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
from chaos_run import Run
from conftest import command
from manual import code_blocks, page, sections

REPORTED_BUGS = ["no_reconnection", "single_address", "no_confirms", "no_heartbeat", "automatic_acknowledgement",
            "no_prefetch", "no_resubscription", "unroutable"]
BUGS = [*REPORTED_BUGS, "not_idempotent"]


def check(directory, seed, names):
    run = Run(directory, f"--seed {seed} --timeout 30", *command("faulty.py"), *names)
    assert run.status == 124 and set(run.clients) == set(names)
    assert run.findings == {bug: [bug] for bug in names if bug in REPORTED_BUGS}
    if "not_idempotent" in names:
        assert "charged twice" in run.output and run.clients["not_idempotent"]["redelivered"] > 0
    anchors = {"docs/applications.md#" + title.lower().replace(" ", "-") for title in sections("applications")}
    assert {finding["manual"] for client in run.clients.values() for finding in client["findings"]} <= anchors


def test_default_faults_expose_all_bugs_in_one_run(tmp_path):
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda seed: check(tmp_path, seed, [*BUGS, "correct", "closes_on_purpose"]), [1, 2, 3]))


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_the_default_faults_expose_a_bug_with_each_of_ten_seeds(tmp_path, bug):
    with ThreadPoolExecutor(5) as pool:
        list(pool.map(lambda seed: check(tmp_path, seed, [bug]), range(1, 11)))


@pytest.mark.long
@pytest.mark.parametrize("language, file", [("python", "send.py"), ("java", "Publisher.java"), ("go", "send.go")])
def test_the_programs_of_the_manual_get_no_finding(tmp_path, language, file):
    guide = sections("applications")
    for section, kind, name in [("Publish with confirms and reconnect", language, file),
                                ("Consume and reconnect", "python", "receive.py")]:
        (tmp_path / name).write_text(code_blocks(guide[section], kind)[0].replace("< 1000", "< 1000000000"))
    ports = " ".join(f'-e "s/{port}/$(({port} + WARREN_PORT_OFFSET))/"' for port in (5672, 5673, 5674))
    go = ["env", "GO111MODULE=off", "GOPATH=/usr/share/gocode", "go", "run", file]
    publisher = shlex.join(go if language == "go" else map(str, command(tmp_path / file)))
    script = f"sed -i {ports} {file} receive.py; python receive.py >/dev/null & {publisher}"
    run = Run(tmp_path, "--seed 1 --calm 1 --timeout 75", "sh", "-c", script)
    assert (run.status, run.findings) == (124, {})
    assert all(len(client["recoveries"]) >= 3 for client in run.clients.values())
    assert len(run.clients) == (1 if language == "python" else 2)


@pytest.mark.parametrize("removed, finding", [
    (None, None),
    pytest.param(r"\S.*# Confirms", "no_confirms", marks=pytest.mark.long),
    pytest.param(r"(?<=except )Exception", "no_reconnection", marks=pytest.mark.long)])
def test_manual_example_passes_only_with_its_confirms_and_retries(tmp_path, removed, finding):
    text = page("testing-applications")
    source = code_blocks(text, "python")[0]
    (tmp_path / "test_orders.py").write_text(re.sub(removed, "()", source) if removed else source)
    options, words = re.fullmatch(r"warren chaos run (.*) -- (.*)\n?", code_blocks(text, "sh")[0]).groups()
    run = Run(tmp_path, options, *words.split(), "-W", "error::DeprecationWarning")
    assert run.status == run.review["command_exit_code"] == (1 if removed else 0)
    assert list(run.findings.values()) == ([[finding]] if removed else [])
    assert re.search(r"exited with \d after [1-9]\d* fault", run.output)
