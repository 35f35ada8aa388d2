"""The scripts that build Warren and its tests, and how `warren simulate` starts the simulator."""
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest
from builds import FASTER_BUILD_OPTION, build_at
from checkout import Checkout
from local_cluster import amqp_port
from single import BINARY, ROOT


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_compiler_output_goes_to_a_log(checkout):
    done = checkout.run("Cluster/build")
    assert done.returncode == 0, done.stderr
    assert "built warren (quick build) in" in done.stderr
    assert "Compiling" not in done.stdout + done.stderr
    assert "Compiling Raft" in (checkout.root / ".build/build.log").read_text()


def test_a_failed_build_shows_the_errors(checkout):
    (checkout.root / "broken").touch()
    done = checkout.run("Cluster/build")
    assert done.returncode == 1
    assert "error: cannot find 'quorum' in scope\n7 | return quorum\nbuild: the build failed" in done.stderr
    assert ".build/build.log" in done.stderr


@pytest.mark.parametrize("command", ["Cluster/build", "Tests/unit Raft", "Tests/fuzz amqp"])
def test_a_failed_build_says_if_this_swift_is_untested(checkout, command):
    tested_version = re.search(r"tested with Swift (\d[\d.]*\d)", (ROOT / "README.md").read_text())[1]
    (checkout.root / "broken").touch()
    remark = f"Warren is tested with Swift {tested_version}, not with this Swift 6.4"
    assert remark in checkout.run(*command.split()).stderr
    checkout.add_tools({"swift.version": tested_version})
    done = checkout.run(*command.split())
    assert done.returncode == 1 and "the build failed" in done.stderr and "is tested with" not in done.stderr


def test_no_script_calls_swift_build_directly():
    calls = re.compile(r"^[^#\n]*\bswift(\", \"| )(build|test|run)\b", re.MULTILINE)
    scripts = [
        path for folder in ["Cluster", "Chaos", ".ci", "Tests"] for path in (ROOT / folder).rglob("*")
        if path.is_file() and (os.access(path, os.X_OK) or path.suffix == ".sh" or path.parent.name == "Lanes")]
    assert len(scripts) > 40 and [path for path in scripts if calls.search(path.read_text())] == []


def test_the_demo_keeps_a_full_build_of_the_default_build_system(checkout):
    assert checkout.run("bin/swift", "build", "-c", "release", "--product", "warren").returncode == 0
    assert checkout.run("Cluster/demo").returncode == 0
    assert set(checkout.kinds()) == {"full"}


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="the sources are not a clone")
def test_clone_with_autocrlf_does_not_change_line_endings(tmp_path):
    def git(*arguments):
        return subprocess.check_output(["git", "-C", ROOT, *arguments], text=True)

    git("clone", "--quiet", "--shared", "--config", "core.autocrlf=true", ".", tmp_path)
    files = [line.split(None, 2) for line in git("-C", tmp_path, "ls-files", "--eol").splitlines()]
    assert len(files) > 1000 and [name for stored, written, name in files if stored[2:] != written[2:]] == []
    subprocess.run([tmp_path / "Cluster/package", "--help"], check=True, capture_output=True)
    # Git also keeps the line endings of a fixture that is added in that clone.
    fixture = "Tests/UnitTests/FuzzTests/Corpus/stomp/new"
    (tmp_path / fixture).write_bytes(b"SEND\r\n\r\n")
    git("-C", tmp_path, "add", fixture)
    assert git("-C", tmp_path, "ls-files", "--eol", fixture).startswith("i/crlf")


def test_a_build_keeps_the_kind_of_the_previous_one(checkout):
    for arguments in [[], [], ["--full"], [], ["--simulator"], ["--quick"], ["--tests"]]:
        assert checkout.run("Cluster/build", *arguments).returncode == 0
    assert checkout.kinds() == ["quick", "quick", "full", "full", "full", "quick", "quick"]


def test_only_the_first_demo_makes_a_demo_build(checkout):
    for command in ["Cluster/demo", "Cluster/demo", "Cluster/up", "Cluster/build --debug", "Cluster/build --simulator",
                    "Cluster/build --quick --simulator", "Cluster/demo", "Cluster/demo"]:
        assert checkout.run(*command.split()).returncode == 0
    # The last build is that of the server, which was still a demo build.
    assert checkout.kinds() == ["demo", "debug", "demo", "quick", "quick"]


def test_build_warns_that_running_nodes_keep_the_previous_build_kind(checkout):
    checkout.run("Cluster/demo")
    (checkout.root / ".cluster/node-1").mkdir(parents=True)
    (checkout.root / ".cluster/node-1/pid").touch()
    assert "running nodes keep the demo build until" in checkout.run("Cluster/build", "--quick").stderr
    assert "running nodes" not in checkout.run("Cluster/build").stderr


def fail_the_build(checkout, *arguments):
    """Runs Tests/run with a broken build, so that it stops after the build step."""
    (checkout.root / "broken").touch()
    (checkout.root / ".build/venv/bin").mkdir(parents=True)
    checkout.add_tools({"dpkg-query": "#!/bin/sh\necho ok installed", "../.build/venv/bin/pip": "#!/bin/sh"})
    done = checkout.run("Tests/run", *arguments)
    assert (done.returncode, done.stdout.splitlines()[-1]) == (1, "0 passed, 1 failed, 0 skipped"), done.stderr


@pytest.mark.parametrize("arguments, build", [
    ("core", "only=warren,Simulator,LogStoreTests,RaftTests,QuorumQueueTests demo"),
    ("simulation", "--product warren-simulator -debug-info-format none only= quick"),
    ("cost", "only=cost quick"),
    ("--debug simulation", "--product warren-simulator only= debug"),
    ("--debug Tests/Chaos/Replication/test_chaos.py::test_one_node_down", "--product warren only= debug"),
    ("--debug Tests/UnitTests/RaftTests", "only=RaftTests debug")])
def test_tests_build_only_what_they_need(checkout, arguments, build):
    assert checkout.run("Cluster/demo").returncode == 0
    fail_the_build(checkout, *arguments.split())
    assert len(checkout.builds()) == 2 and checkout.builds()[1].endswith(build)


def test_core_tests_do_not_rebuild_for_an_existing_cluster(checkout):
    (checkout.root / ".cluster/node-1").mkdir(parents=True)
    (checkout.root / ".cluster/node-1/warren.conf").touch()
    fail_the_build(checkout, "core")
    assert checkout.kinds() == ["demo"]


@pytest.mark.parametrize("arguments, reason", [
    ("--debug cost", "'cost' does not go with --debug"), ("core --long", "'core' takes no other arguments"),
    ("rest --long", "'rest' takes no other arguments"), ("--minutes soon", "--minutes takes a whole number"),
    ("Tests/Chaos/test_nothing.py", "neither a part nor a file"), ("Tests/run", "is not a file of tests")])
def test_wrong_arguments_are_refused_before_a_build(checkout, arguments, reason):
    done = checkout.run("Tests/run", *arguments.split())
    assert done.returncode == 1 and reason in done.stderr and not (checkout.root / "calls").exists()


def test_help_installs_and_builds_nothing(checkout):
    recorder = '#!/bin/sh\necho "$0" >>"${0%/bin/*}/calls"; exit 1'
    checkout.add_tools(dict.fromkeys(["swift", "apt-get", "dpkg-query", "micromamba"], recorder))
    scripts = [
        path for folder in ["Cluster", "Chaos", ".ci", "Tests"] for path in (checkout.root / folder).iterdir()
        if path.is_file() and os.access(path, os.X_OK)]
    scripts += [checkout.root / "Cluster" / path for path in [
        "building/resolve", "building/run-simulator", "packaging/static-libraries", "packaging/render-manifest"]]
    assert len(scripts) > 40
    for script in scripts:
        done = checkout.run(script, "--help")
        assert done.returncode == 0 and done.stdout, f"{script}: {done.stderr}"
        assert not (checkout.root / "calls").exists() and not (checkout.root / ".build").exists(), script


def test_the_simulator_is_built_on_first_use_and_after_a_change(checkout):
    def simulate():
        return checkout.run("Cluster/building/run-simulator", "--seed", "1").stdout

    assert [simulate(), simulate()] == ["warren-simulator --seed 1\n"] * 2
    assert len(checkout.builds()) == 1
    changed_file = checkout.root / "Sources/Changed.swift"
    changed_file.touch()
    later = (checkout.root / ".build/release/warren-simulator").stat().st_mtime + 1
    os.utime(changed_file, (later, later))
    assert simulate() == "warren-simulator --seed 1\n"
    assert len(checkout.builds()) == 2


def test_an_edit_during_a_build_causes_another_build(checkout):
    (checkout.root / "edited-meanwhile").touch()
    for _ in range(3):
        assert checkout.run("Cluster/building/run-simulator").returncode == 0
    assert len(checkout.builds()) == 2


@pytest.mark.skipif(pathlib.Path(BINARY).parents[1] != ROOT / ".build", reason="WARREN_BINARY is another build")
def test_a_copy_without_a_simulator_names_the_checkout_that_it_uses(tmp_path):
    copy = shutil.copy(BINARY, tmp_path)
    done = subprocess.run([copy, "simulate", "--list-bugs"], capture_output=True, text=True, timeout=600)
    assert "blind-vote" in done.stdout.split(), done.stderr
    assert f"{tmp_path}/warren-simulator is missing; using the sources in {ROOT} instead" in done.stderr


def test_ctrl_c_ends_the_simulator():
    with subprocess.Popen(
            [BINARY, "simulate", "--seeds", "1..100000", "--trace"], stdout=subprocess.PIPE,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as simulator:
        try:
            assert simulator.stdout.read(1)
            assert pathlib.Path(f"/proc/{simulator.pid}/exe").resolve().name == "warren-simulator"
            simulator.send_signal(signal.SIGINT)
            assert simulator.wait(20) == -signal.SIGINT
        finally:
            simulator.kill()


def test_bench_names_the_kind_of_build(connect):
    build = connect()._impl.server_properties["build"]
    assert build in ["full", *FASTER_BUILD_OPTION] and build_at(amqp_port(1)) == build
    done = subprocess.run(
        [BINARY, "bench", "--amqp", f"amqp://127.0.0.1:{amqp_port(1)}", "--rate", "100", "--seconds", "0.2",
         "--warmup", "0"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.splitlines()[0].endswith(f"({build} build)")
    assert re.findall(r"'Cluster/build (--\w+)' makes a faster one", " ".join(done.stdout.split())) == (
        [FASTER_BUILD_OPTION[build]] if build in ("demo", "debug") else [])


APT = """#!/bin/sh
echo "$1" >>calls
[ "$(grep -c "$1" calls)" -gt 1 ] && exit 0
echo "E: {error}" >&2
exit 100
"""


@pytest.mark.parametrize("error, calls", [
    ("Could not get lock /var/lib/dpkg/lock-frontend. It is held by process 7", ["update"] * 2 + ["install"] * 2),
    ("Unable to locate package", ["update"])], ids=["locked", "broken"])
def test_apt_is_retried_only_while_another_program_holds_its_lock(checkout, error, calls):
    tools = {"apt-get": APT.format(error=error), "dpkg-query": "#!/bin/sh\nexit 1", "sudo": '#!/bin/sh\n"$@"',
             "install-packages": "#!/bin/bash\ncd ${0%/bin/*}; source Cluster/common.sh; install_packages"}
    checkout.add_tools(tools)
    done = checkout.run("bin/install-packages")
    assert checkout.builds() == calls
    assert (done.returncode, error in done.stderr) == ((0, False) if "install" in calls else (1, True))


def test_a_script_builds_only_if_there_is_a_cluster_to_control(checkout):
    assert checkout.run("Cluster/down").returncode == 0
    assert "there is no cluster" in checkout.run("Cluster/status").stderr
    assert not (checkout.root / "calls").exists()
    (checkout.root / ".cluster/node-1").mkdir(parents=True)
    (checkout.root / ".cluster/node-1/warren.conf").touch()
    assert checkout.run("Cluster/node", "1", "stop").stdout == "warren local node 1 stop\n"
