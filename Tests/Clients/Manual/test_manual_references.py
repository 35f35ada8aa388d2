"""Compares the manual's examples and reference pages with the product."""
import fnmatch
import os
import re
import subprocess
import urllib.error
import urllib.request

import pytest
from local_cluster import http_port
from manual import DOCS, code_blocks, page
from single import BINARY, ROOT

CONFIGURATIONS = {
    f"{file.parent.name}-{file.stem}-{number}": text
    for file in sorted(DOCS.rglob("*.md")) for number, text in enumerate(code_blocks(file.read_text(), "ini"), 1)}


@pytest.fixture(scope="module")
def example_files(tmp_path_factory):
    """The files that the examples refer to."""
    directory = tmp_path_factory.mktemp("etc")
    subprocess.run(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -keyout node.key -out node.pem && cp node.pem ca.pem "
        "&& openssl rand -hex 32 >secret && echo '{\"queues\": []}' >definitions.json",
        shell=True, cwd=directory, check=True, capture_output=True)
    return directory


@pytest.mark.parametrize("example", [*CONFIGURATIONS, "package"])
def test_example_configurations_pass_config_check(example_files, example):
    text = CONFIGURATIONS.get(example) or re.sub(
        r"(?m)^#(\S+ = )", r"\1", (ROOT / "Cluster/packaging/warren.conf").read_text())
    text = text.replace("/etc/warren", str(example_files))
    for old, new in [("authority.pem", "ca.pem"), ("certificate.pem", "node.pem"), ("/key.pem", "/node.key")]:
        text = text.replace(old, new)
    (example_files / "warren.conf").write_text(text)
    done = subprocess.run(
        [BINARY, "config", "check", "--config", example_files / "warren.conf", "--set", f"data_dir={example_files}"],
        env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_examples_of_the_queue_guide_run():
    script = "".join(code_blocks(page("queues"), "sh"))
    commands = f'set -e; warren() {{ "{BINARY}" "$@" --vhost guide; }}; "{BINARY}" vhost add guide\n'
    commands += f'trap \'"{BINARY}" vhost delete guide\' EXIT; warren permission set guest ".*" ".*" ".*"\n'
    done = subprocess.run(["bash", "-c", commands + script], capture_output=True, text=True, check=False)
    assert "warren policy set" in script and (done.returncode, done.stderr) == (0, "")


def test_every_metric_is_listed():
    with urllib.request.urlopen(f"http://127.0.0.1:{http_port(1)}/metrics") as answer:
        served_types = dict(re.findall(r"(?m)^# TYPE (\S+) (\S+)", answer.read().decode()))
    documented_types = dict(re.findall(r"(?m)^\| `(warren_\w+)` \| (\w+) ", page("reference/metrics")))
    assert documented_types == {name: kind for name, kind in served_types.items() if name.startswith("warren_")}
    patterns = re.findall(r"`((?:rabbitmq|process)_[\w*]+)`", page("reference/metrics"))
    assert [name for name in served_types.keys() - documented_types
            if not any(fnmatch.fnmatch(name, one) for one in patterns)] == []


def documented_routes():
    rows = re.findall(r"(?m)^\| ([^|]*) \| ((?:GET|PUT|POST|DELETE)[A-Z, ]*) \|", page("reference/http-api"))
    return {(method, path) for paths, methods in rows
            for path in re.findall("`(.*?)`", paths) for method in methods.split(", ")}


def test_every_listed_route_exists():
    """PATCH matches no route, so the response lists the path's methods in its Allow header."""
    missing = []
    for method, path in sorted(documented_routes()):
        example = path.replace(":", "some-")
        request = urllib.request.Request(f"http://127.0.0.1:{http_port(1)}/api/{example}", method="PATCH")
        request.add_header("Authorization", "Basic Z3Vlc3Q6Z3Vlc3Q=")
        with pytest.raises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(request)
        if method not in refusal.value.headers.get("Allow", ""):
            missing.append((method, path))
    assert missing == []


def test_the_readme_lists_every_page():
    names = [str(file.relative_to(DOCS)) for file in DOCS.rglob("*.md")]
    assert [name for name in names if f"({name})" not in page("README")] == ["README.md"]
