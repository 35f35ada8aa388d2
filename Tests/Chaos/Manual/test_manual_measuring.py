"""Runs every `warren` command of the README and of the pages on measuring, with local addresses and shorter runs."""
import json
import os
import re

import pytest
from manual import DOCS, code_blocks, page, sections
from manual_shell import run
from single import ROOT

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a network namespace for the default ports needs root")

README = (DOCS.parent / "README.md").read_text()
GUIDE = sections("failure-testing")
# A second Warren stands in for the reader's RabbitMQ. Without a terminal, the password is the default one.
OTHER_CLUSTER = r"""
cat > other <<'END'
#!/bin/sh
WARREN_CLUSTER_DIR=$HOME/cluster-2 WARREN_PORT_OFFSET=100 exec warren "$@"
END
cat > rabbit <<'END'
#!/bin/sh
exec ./other local node "$@"
END
chmod +x other rabbit
./other local up
./other user add user guest
./other permission set user '.*' '.*' '.*'
"""
SUBSTITUTIONS = {
    r"amqps://": "amqp://", r"user:password@mq-1\b": "user:guest@127.0.0.1:5772",
    r"mq-1,mq-2,mq-3": "127.0.0.1:5772,127.0.0.1:5773,127.0.0.1:5774",
    r"--(runs|trials|seconds) \d+": r"--\1 1", r"--timeout 1m": "--timeout 12",
    r"Chaos/scenarios/each-node( 3)?": f"env FREEZE_SECONDS=1 {ROOT}/Chaos/scenarios/each-node 1",
    # The limit is the reader's, and a busy test machine may miss it.
    r"--max-outage 1 ": "--max-outage 30 ",
    # The second terminal.
    r"upgrade.html\n": "upgrade.html -- ",
    # The script reaches other machines.
    r"(?s)cat > rabbit .*?END\nchmod": "chmod"}


def commands(text):
    script = "".join(block for block in code_blocks(text, "sh") if re.search(r"(?m)^warren ", block))
    for pattern, replacement in SUBSTITUTIONS.items():
        script = re.sub(pattern, replacement, script)
    return script


def write_programs(directory, **programs):
    for name, text in programs.items():
        file = directory / name.replace("_", "-")
        file.write_text(f"#!/bin/sh\n{text}\n")
        file.chmod(0o755)


def test_the_readme_measures_compares_and_finds_a_bug(tmp_path):
    faulty = f"exec python {ROOT}/Tests/Applications/programs/faulty.py"
    write_programs(tmp_path, worker=f"{faulty} automatic_acknowledgement", publisher=f"{faulty} correct")
    # The timeout ends the review with 124.
    script = commands(README).replace("./publisher'\n", "./publisher' || [ $? = 124 ]\n")
    done = run(["warren local up\n", OTHER_CLUSTER, script], tmp_path)
    assert all(label in (tmp_path / "run.html").read_text() for label in ("Failover time", "kill-node", "node 3"))
    assert re.search(r"(?m)^ +kill\b.*\d.*\n(.*\n)* +pause\b.*\d", done.stdout.rpartition("lost 0, confirmed")[2])
    assert "(automatic_acknowledgement)" in done.stderr


def test_a_script_is_measured_by_hand_and_in_ci_and_the_run_file_is_as_described(tmp_path):
    job = re.findall(r"(?m)- run: (warren .*\n)", code_blocks(GUIDE["Run it in CI"], "yaml")[0])
    assert len(job) == 2
    by_hand = commands(page("failure-testing").partition("\n## ")[0])
    run([by_hand, "rm run.*\n", commands(f"```sh\n{''.join(job)}```")], tmp_path)
    written = json.loads((tmp_path / "run.json").read_text())
    for names, content in re.findall(r"(?m)^\| (`.*?) \| (.*) \|$", GUIDE["The run file"]):
        members = [written[name] for name in re.findall(r"`(\w+)`", names)]
        if content.startswith("Each with"):
            assert all(items[0].keys() >= set(re.findall(r"`(\w+)`", content)) for items in members)


def test_the_other_commands_of_the_guide_succeed(tmp_path):
    write_programs(
        tmp_path, node='exec warren local node "$@"',
        find_leader="""pid=$(warren local node leader pid --queue "$1")
for n in 1 2 3; do [ "$(warren local node $n pid)" != "$pid" ] || echo $n $pid; done""")
    run(["warren local up\n", OTHER_CLUSTER, *map(commands, GUIDE.values())], tmp_path)
    assert "reboot mq-1" in (tmp_path / "upgrade.html").read_text()
    assert all("<svg" in (tmp_path / name).read_text() for name in ("failover.html", "both.html"))


def test_two_clusters_are_benchmarked(tmp_path):
    throughput = commands(page("benchmarks")).partition("rabbit.json\n")[2].replace("--rate", "--seconds 1 --rate")
    assert throughput.count("warren bench") == 2
    run(["warren local up\n", OTHER_CLUSTER, throughput], tmp_path)
    assert "<svg" in (tmp_path / "bench.html").read_text()
