"""What Cluster/packaging holds, as far as it can be tried without systemd running, Docker and Kubernetes."""
import fnmatch
import json
import os
import re
import shlex
import signal
import subprocess
import tarfile

import kubernetes_validate
import pytest
import yaml

from kubelet import Manifest
from single import BINARY, ROOT

PLACE = ROOT / "Cluster/packaging"
RECIPE = (PLACE / "Dockerfile").read_text()
MANIFEST = [document for document in yaml.safe_load_all((PLACE / "kubernetes.yaml").read_text())]
STATEFUL_SET = next(document for document in MANIFEST if document["kind"] == "StatefulSet")
SETTINGS = next(document["data"] for document in MANIFEST if document["kind"] == "ConfigMap")
POD = STATEFUL_SET["spec"]["template"]["spec"]
CONTAINER = POD["containers"][0]


def run(*command, **variables):
    """Runs a command without the settings of the cluster under test."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")}
    return subprocess.run(command, capture_output=True, text=True, env=clean | variables)


def assert_is_known(command):
    """The executable has this command. Only checks are run: others would act on a node that happens to be there."""
    assert f"USAGE: warren {command[1]} " in run(BINARY, command[1], "--help").stdout, command
    if command[1] == "check":
        assert run(BINARY, *command[1:]).returncode != os.EX_USAGE, command


def test_the_archive_has_what_a_machine_needs(tmp_path):
    archive = tmp_path / "warren.tar.gz"
    done = run(ROOT / "Cluster/package", archive, WARREN_BINARY=BINARY)
    assert done.returncode == 0, done.stderr
    assert done.stdout.strip() == str(archive)
    with tarfile.open(archive) as contents:
        assert sorted(name for name in contents.getnames() if not name.startswith("warren/docs/")) == [
            "warren", "warren/LICENCES", "warren/docs", "warren/warren", "warren/warren-simulator",
            "warren/warren.conf", "warren/warren.service", "warren/warren.sysusers"]
        contents.extractall(tmp_path)
    links = [page.parent / link for page in (tmp_path / "warren/docs").rglob("*.md")
             for link in re.findall(r"\]\(([\w./-]+)[#)]", page.read_text())]
    assert len(links) > 100 and [link for link in links if not link.exists()] == []
    assert "the Swift runtime" in " ".join((tmp_path / "warren/LICENCES").read_text().split())
    done = run(tmp_path / "warren/warren", "config", "check", "--config", tmp_path / "warren/warren.conf")
    assert (done.returncode, done.stderr) == (0, "")
    done = run(tmp_path / "warren/warren", "simulate", "--seed", "1", "--for", "1s")
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith("seed 1 ok")


def test_systemd_understands_the_unit(tmp_path):
    text = (PLACE / "warren.service").read_text()
    unit = tmp_path / "warren.service"
    # What it starts has to exist.
    unit.write_text(text.replace("/usr/local/bin/warren", BINARY))
    assert unit.read_text() != text
    done = run("systemd-analyze", "verify", "--man=no", unit)
    assert done.returncode == 0, done.stderr
    assert str(unit) not in done.stderr
    # An empty directory below a volume that is not there would be taken for a lost disk.
    assert "\nRequiresMountsFor=/var/lib/warren\n" in text
    assert re.search(r"^After=.*\btime-sync\.target\b", text, re.MULTILINE)
    # A hangup that comes before the node listens for it ends the process like a clean stop.
    assert "\nRestart=always\n" in text
    done = run("systemd-sysusers", "--dry-run", PLACE / "warren.sysusers")
    assert "warren" in done.stdout + done.stderr and done.returncode == 0, done.stderr


def test_the_image_runs_what_there_is():
    sources = re.findall(r"^COPY (?!--from)(\S+) ", RECIPE, re.MULTILINE)
    assert "Cluster/packaging/container.conf" in sources
    assert all((ROOT / source).exists() for source in sources)
    assert re.findall(r"^USER (\S+)$", RECIPE, re.MULTILINE) == ["999:999"]
    assert_is_known(json.loads(re.search(r"^CMD (.*)", RECIPE, re.MULTILINE)[1]))


def test_a_reload_sends_a_hangup_to_the_node():
    line = re.search(r"^ExecReload=(.*)", (PLACE / "warren.service").read_text(), re.MULTILINE)
    assert line, "the unit cannot be reloaded"
    with subprocess.Popen(["sleep", "10"], preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)) as node:
        # A minimal system has no `kill` program, hence the empty PATH.
        done = run(*shlex.split(line[1].replace("${MAINPID}", str(node.pid))), PATH="/nonexistent")
        assert done.returncode == 0, done.stderr
        assert node.wait() == -signal.SIGHUP


def test_the_image_has_the_licences():
    assert re.search(r"^COPY --from=build /warren/LICENCES /usr/share/doc/warren/", RECIPE, re.MULTILINE)


def test_the_build_of_the_image_sees_the_history():
    """Cluster/package takes the commit for the version from git."""
    patterns = [line for line in (PLACE / "Dockerfile.dockerignore").read_text().splitlines() if line[:1] != "#"]
    assert not [pattern for pattern in patterns if fnmatch.fnmatch(".git", pattern.strip("/"))]


@pytest.mark.parametrize("status, expected", [(0, 0), (1, 1), (2, 1), (os.EX_UNAVAILABLE, 1)])
def test_the_health_check_exits_with_0_or_1(status, expected, tmp_path):
    """Docker defines no other status."""
    line = re.search(r"^HEALTHCHECK .* CMD (.*)", RECIPE, re.MULTILINE)[1]
    command = json.loads(line) if line.startswith("[") else ["/bin/sh", "-c", line]
    (tmp_path / "warren").write_text(f'#!/bin/sh\necho "$@"\nexit {status}\n')
    (tmp_path / "warren").chmod(0o755)
    done = run(*command, PATH=str(tmp_path))
    assert (done.returncode, done.stdout) == (expected, "check alive\n")


@pytest.mark.parametrize("document", MANIFEST, ids=lambda document: document["kind"])
def test_kubernetes_accepts_the_manifest(document):
    kubernetes_validate.validate(document, kubernetes_validate.latest_version(), strict=True)


@pytest.mark.parametrize("ordinal", range(STATEFUL_SET["spec"]["replicas"]))
def test_the_settings_of_a_pod_cause_no_warning(ordinal, tmp_path):
    variables = Manifest().variables(f"warren-{ordinal}")
    (tmp_path / "conf.d").mkdir()
    for name, text in SETTINGS.items():
        (tmp_path / "conf.d" / name).write_text(text)
    (tmp_path / "warren.conf").write_text((PLACE / "container.conf").read_text())
    done = run(BINARY, "config", "check", "--config", tmp_path / "warren.conf", **variables)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_optional_listeners_can_be_reached(tmp_path):
    text = re.sub(r"(?m)^#(\S+ = )", r"\1", SETTINGS["10-settings.conf"])
    (tmp_path / "warren.conf").write_text(text)
    done = run(BINARY, "config", "check", "--config", tmp_path / "warren.conf")
    assert (done.returncode, done.stderr) == (0, "")
    ports = {int(port) for port in re.findall(r"(?m)\.tcp\.\w+ = (\d+)$", text)}
    service, policy = (Manifest().objects[kind, "warren"]["spec"] for kind in ("Service", "NetworkPolicy"))
    assert len(ports) == 6
    assert ports <= {each["port"] for each in service["ports"]}
    assert ports <= {each["port"] for each in policy["ingress"][0]["ports"]}
    assert ports <= {each["containerPort"] for each in CONTAINER["ports"]}
    assert ports <= {int(port) for line in re.findall(r"(?m)^EXPOSE (.*)", RECIPE) for port in line.split()}


def test_the_probes_and_the_end_of_a_pod_are_commands():
    for name in ["startupProbe", "livenessProbe", "readinessProbe"]:
        assert_is_known(CONTAINER[name]["exec"]["command"])
    shell, *arguments = CONTAINER["lifecycle"]["preStop"]["exec"]["command"]
    assert run(shell, "-n", *arguments).returncode == 0
    for command in re.findall(r"\bwarren [a-z-]+(?: [a-z]+)?", arguments[-1]):
        assert_is_known(command.split())


def test_a_rollout_waits_for_the_probes():
    """Ready is who has everything, and nobody ends who is needed, however long a copy takes."""
    assert CONTAINER["readinessProbe"]["exec"]["command"] == ["warren", "check", "ready"]
    assert CONTAINER["livenessProbe"]["exec"]["command"] == ["warren", "check", "alive"]
    script = CONTAINER["lifecycle"]["preStop"]["exec"]["command"][-1]
    wait, goodbye = (line for line in script.splitlines() if "warren " in line)
    timeout = int(re.match(r"warren await-online-quorum-plus-one --before-stop --timeout (\d+) ", wait)[1])
    assert 30 < POD["terminationGracePeriodSeconds"] - timeout <= 60
    assert goodbye.startswith("warren drain")
    assert POD["terminationGracePeriodSeconds"] >= 3600
