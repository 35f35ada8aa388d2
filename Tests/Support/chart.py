"""Renders the Helm chart. No command here contacts a Kubernetes cluster."""
import json
import shutil
import subprocess

import pytest

from kubelet import NAMESPACE, PACKAGING, Manifest
from single import ROOT

CHART = PACKAGING / "chart"
HELM = shutil.which("helm") or shutil.which(ROOT / ".build/helm/bin/helm")
needs_helm = pytest.mark.skipif(not HELM, reason="needs helm on PATH, or micromamba for Tests/install-helm")


def make_parent(directory, chart=CHART, aliases=("warren",)):
    """Writes a chart without objects of its own that depends on `chart`."""
    shutil.copytree(chart, directory / "charts/warren")
    dependencies = [
        {"name": "warren", "version": "*", "alias": alias, "condition": f"{alias}.enabled"} for alias in aliases]
    (directory / "Chart.yaml").write_text(
        json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}))
    return directory


def template(release="warren", chart=CHART, **values):
    return subprocess.run(
        [HELM, "template", release, chart, "--namespace", NAMESPACE, "--values", "-"],
        input=json.dumps(values), capture_output=True, text=True, check=False)


def render(release="warren", chart=CHART, **values):
    done = template(release, chart, **values)
    assert done.returncode == 0, done.stderr
    return Manifest(done.stdout)
