"""Upgrades of the Helm chart on a real API server. test_pods.py runs the Job against real nodes."""
import subprocess

import pytest

from api_server import STATEFUL_SETS_PATH, APIServer, needs_api_server
from chart import CHART, make_parent, needs_helm
from kubelet import Manifest
from single import ROOT

pytestmark = [pytest.mark.long, needs_helm, needs_api_server]

# Chart 0.1.0, as released with Warren 0.3.0.
RELEASED_CHART_REVISION = "619b314f:Cluster/packaging/chart"


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with APIServer(tmp_path_factory.mktemp("kubernetes")) as server:
        server.start()
        yield server


@pytest.fixture(scope="module")
def released_chart(tmp_path_factory):
    archive = subprocess.run(["git", "archive", RELEASED_CHART_REVISION], cwd=ROOT, capture_output=True, check=False)
    assert archive.returncode == 0, "needs the repository's history"
    directory = tmp_path_factory.mktemp("released")
    subprocess.run(["tar", "-xC", directory], input=archive.stdout, check=True)
    return directory


def apply(api, *arguments):
    status, output = api.helm("upgrade", "--install", *arguments)
    assert status == 0, output


def failed_upgrade_output(api, *arguments):
    """Returns the output of an upgrade that must fail before it runs the Job or changes a StatefulSet."""
    before = api.completed_jobs, api.request("GET", STATEFUL_SETS_PATH)["items"]
    status, output = api.helm("upgrade", *arguments)
    assert status != 0 and before == (api.completed_jobs, api.request("GET", STATEFUL_SETS_PATH)["items"]), output
    return output


def uids_and_selectors(api):
    paths = [STATEFUL_SETS_PATH, "/api/v1/services", "/api/v1/namespaces/default/configmaps",
             "/apis/policy/v1/poddisruptionbudgets", "/apis/networking.k8s.io/v1/networkpolicies"]
    return [(each["metadata"]["uid"], each.get("spec", {}).get("selector"))
            for path in paths for each in api.request("GET", path)["items"]]


def replica_count(api, name):
    return api.request("GET", f"{STATEFUL_SETS_PATH}/{name}")["spec"]["replicas"]


def test_a_released_cluster_shrinks_only_on_request(api, released_chart):
    apply(api, "broker", released_chart, "--set=replicas=5,storage.size=50Gi")
    before = uids_and_selectors(api)
    output = failed_upgrade_output(api, "broker", CHART, "--set=image.tag=0.3.1")
    assert "--set replicas=5" in output and "--set scaleDownTo=3" in output
    # --reuse-values also reuses the released chart's defaults, so the newer values are absent.
    apply(api, "broker", CHART, "--reuse-values")
    assert (uids_and_selectors(api), replica_count(api, "broker")) == (before, 5)

    assert "--set scaleDownTo=3" in failed_upgrade_output(api, "broker", CHART, "--set=storage.size=50Gi", "--no-hooks")
    assert "--set storage.size=50Gi" in failed_upgrade_output(api, "broker", CHART, "--set=scaleDownTo=3")
    jobs = api.completed_jobs
    apply(api, "broker", CHART, "--reuse-values", "--set=replicas=4,scaleDownTo=4")
    assert (api.completed_jobs, replica_count(api, "broker")) == (jobs + 1, 4)
    apply(api, "broker", CHART, "--reuse-values", "--set=image.tag=")
    pod = api.request("GET", f"{STATEFUL_SETS_PATH}/broker")["spec"]["template"]["spec"]
    assert pod["containers"][0]["image"] == Manifest().container["image"]

    # As `kubectl scale` does.
    api.request("PATCH", f"{STATEFUL_SETS_PATH}/broker/scale", {"spec": {"replicas": 6}})
    assert "--set replicas=6,scaleDownTo=0" in failed_upgrade_output(api, "broker", CHART, "--reuse-values")
    apply(api, "broker", CHART, "--reuse-values", "--set=replicas=6,scaleDownTo=0")
    assert (uids_and_selectors(api), replica_count(api, "broker")) == (before, 6)
    force = ["--force-conflicts"] if "--force-conflicts" in api.helm("upgrade", "--help")[1] else []
    apply(api, "broker", CHART, "--reuse-values", "--set=replicas=4,scaleDownTo=4", *force)
    assert replica_count(api, "broker") == 4


def test_a_cluster_that_runs_the_tag_latest_keeps_it(api, released_chart):
    def image():
        return api.request("GET", f"{STATEFUL_SETS_PATH}/tagged")["spec"]["template"]["spec"]["containers"][0]["image"]

    apply(api, "tagged", released_chart)
    for _ in range(2):
        apply(api, "tagged", CHART)
        assert image() == "warren:latest"
    for options in ["--set=image.tag="], []:
        apply(api, "tagged", CHART, "--reset-values", *options)
        assert image() == Manifest().container["image"]


def test_upgrade_of_a_released_subchart_keeps_its_object_names(api, released_chart, tmp_path):
    apply(api, "shop", make_parent(tmp_path / "old", released_chart), "--set=warren.replicas=5")
    before, parent = uids_and_selectors(api), make_parent(tmp_path / "new")
    assert "--set warren.replicas=5" in failed_upgrade_output(api, "shop", parent, "--set=warren.enabled=true")
    apply(api, "shop", parent, "--set=warren.enabled=true,warren.replicas=5")
    assert uids_and_selectors(api) == before

    # Delete the StatefulSet, as an operator does to change the TLS settings.
    api.request("DELETE", f"{STATEFUL_SETS_PATH}/shop")
    both = make_parent(tmp_path / "both", aliases=["warren", "events"])
    apply(api, "shop", both, "--set=warren.replicas=5,events.fullnameOverride=events")
    assert (replica_count(api, "shop"), replica_count(api, "events")) == (5, 3)


def test_an_upgrade_cannot_rename_a_cluster(api):
    apply(api, "named", CHART, "--set=fullnameOverride=queues")
    before = uids_and_selectors(api)
    assert "--set fullnameOverride=queues" in failed_upgrade_output(api, "named", CHART, "--set=fullnameOverride=other")
    apply(api, "named", CHART, "--set=image.tag=0.3.1")
    assert uids_and_selectors(api) == before


def test_storage_size_that_kubernetes_normalizes_is_not_treated_as_a_change(api):
    apply(api, "sized", CHART, "--set=replicas=4,storage.size=1.5Gi")
    assert "storage.size=1536Mi" in failed_upgrade_output(api, "sized", CHART, "--set=storage.size=2Gi,scaleDownTo=3")
    apply(api, "sized", CHART, "--set=storage.size=1.5Gi,scaleDownTo=3")
