"""What the Helm chart renders. test_pods.py runs it, and test_chart_upgrades.py installs it."""
import json
import re
import subprocess

import kubernetes_validate
import pytest
import yaml

from chart import make_parent, needs_helm, render, template
from kubelet import PACKAGING, Manifest
from single import ROOT

pytestmark = needs_helm

VALUES = {
    "replicas": 31, "secretName": "login", "tls": {"secretName": "certificate"}, "settings": "heartbeat = 30",
    "storage": {"className": "fast"}, "zones": {"required": True}, "serviceMonitor": {"enabled": True},
    "imagePullSecrets": [{"name": "registry"}], "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"operator": "Exists"}], "selfHealing": {"enabled": True}, "image": {"tag": "latest"},
    "extraEnv": [{"name": "LDAP_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "ldap", "key": "password"}}}],
    "extraEnvFrom": [{"secretRef": {"name": "variables"}}],
    "extraVolumes": [{"name": "definitions", "secret": {"secretName": "definitions"}}],
    "extraVolumeMounts": [{"name": "definitions", "mountPath": "/etc/warren/definitions"}]}


@pytest.fixture(scope="module")
def custom_manifest():
    return render("broker", **VALUES)


def test_the_plain_manifest_is_current():
    rendered = subprocess.check_output([PACKAGING / "render-manifest"], text=True)
    assert (PACKAGING / "kubernetes.yaml").read_text() == rendered, "see Cluster/packaging/render-manifest --help"


def test_names_and_immutable_fields_match_the_released_manifest():
    released_manifest = Manifest((ROOT / "Tests/Clients/Deployment/kubernetes-0.5.0.yaml").read_text())
    current = Manifest()
    assert released_manifest.objects.keys() <= current.objects.keys()
    assert released_manifest.set | {"template": None} == current.set | {"template": None}


def test_only_a_change_of_the_settings_restarts_the_pods(custom_manifest):
    assert render("broker", **VALUES | {"replicas": 3}).set["template"] == custom_manifest.set["template"]
    assert render("broker", **VALUES | {"settings": "heartbeat = 5"}).set["template"] != custom_manifest.set["template"]


def test_a_release_has_its_own_names_and_owns_no_secret(custom_manifest):
    assert all(name.startswith("broker") and kind != "Secret" for kind, name in custom_manifest.objects)
    budget = custom_manifest.objects["PodDisruptionBudget", "broker"]["spec"]
    assert budget == {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "broker"}}}
    assert custom_manifest.pod["topologySpreadConstraints"] == [{
        "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": custom_manifest.set["selector"]}]


def test_self_healing_is_off_unless_enabled(custom_manifest):
    assert not any("SELF_HEALING" in name for name in Manifest().variables("warren-0"))
    variables = custom_manifest.variables("broker-0")
    assert variables["WARREN_CLUSTER_SELF_HEALING_AFTER"] == "1800000"
    assert variables["WARREN_CLUSTER_SELF_HEALING_CONCURRENCY"] == "32"


def test_scale_down_job_runs_before_upgrades_and_rollbacks_and_is_not_selected_as_a_node(custom_manifest):
    job = custom_manifest.objects["Job", "broker-scale-down"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"
    assert not custom_manifest.selects(job["spec"]["template"]["metadata"]["labels"])


def test_the_service_monitor_has_the_jobs_that_the_alerts_need(custom_manifest):
    jobs = yaml.safe_load((ROOT / "Cluster/monitoring/prometheus/prometheus.yml").read_text())["scrape_configs"]
    endpoints = custom_manifest.objects["ServiceMonitor", "broker"]["spec"]["endpoints"]
    assert [(each["relabelings"][0]["replacement"], each["path"], each.get("params")) for each in endpoints] == [
        (job["job_name"], job.get("metrics_path", "/metrics"), job.get("params")) for job in jobs]


def test_only_the_service_monitor_opens_the_metrics_port_and_only_to_prometheus(custom_manifest):
    assert not re.search(r"1569[12]", template().stdout)
    rules = custom_manifest.objects["NetworkPolicy", "broker"]["spec"]["ingress"]
    rule, = [rule for rule in rules if {"port": 15691} in rule["ports"]]
    assert "prometheus" in rule["from"][0]["podSelector"]["matchExpressions"][0]["values"]
    assert {"name": "prometheus", "port": 15691} in custom_manifest.objects["Service", "broker-nodes"]["spec"]["ports"]
    assert 15691 not in [port["port"] for port in custom_manifest.objects["Service", "broker"]["spec"]["ports"]]
    assert "prometheus.tcp.port = 15692" in template(serviceMonitor={"enabled": True}).stdout


def test_a_hung_node_does_not_get_the_long_grace_period(custom_manifest):
    probes = [custom_manifest.container[name] for name in ("startupProbe", "livenessProbe")]
    assert [probe["terminationGracePeriodSeconds"] for probe in probes] == [30, 30]


@pytest.mark.parametrize("value, user", [(None, 999), (1000680000, 1000680000), (0, None)])
def test_the_user_can_be_chosen_or_left_to_the_platform(value, user):
    manifest = render(userID=value)
    for pod in (manifest.pod, manifest.for_job().pod):
        assert [pod["securityContext"].get(key) for key in ("runAsUser", "runAsGroup", "fsGroup")] == [user] * 3


@pytest.mark.parametrize("key, value", [
    ("replicas", 2), ("replicas", 32), ("replicaCount", 5), ("tls", {"enabled": True}), ("fullnameOverride", "a.b"),
    ("extraVolumes", [{"name": "data"}])])
def test_schema_rejects_invalid_values(key, value):
    done = template(**{key: value})
    assert done.returncode != 0 and "schema" in done.stderr and key in done.stderr


@pytest.mark.parametrize("ports, reason", [
    ({"amqp": 5673}, "cannot be changed"), ({"other": 1883}, "same number"), ({"peers": 99}, "schema"),
    ({"web-": 99}, "schema")])
def test_a_port_that_cannot_work_is_refused(ports, reason):
    done = template(ports=ports)
    assert done.returncode != 0 and reason in done.stderr


def test_names_that_look_like_yaml_booleans_stay_strings():
    manifest = render("no", ports={"on": 99})
    assert {"name": "on", "port": 99} in manifest.objects["Service", "no"]["spec"]["ports"]
    assert {"name": "on", "containerPort": 99} in manifest.container["ports"]


def test_scale_down_job_checks_up_to_the_maximum_replicas_of_the_schema():
    maximum = json.loads((PACKAGING / "chart/values.schema.json").read_text())["properties"]["replicas"]["maximum"]
    assert render().for_job().variables("job")["MAX_REPLICAS"] == str(maximum)


def test_release_name_must_be_a_valid_service_name():
    assert "the release name must" in template("my.broker").stderr


def test_the_default_image_is_that_of_this_release(custom_manifest):
    version = re.search(r'release\[\d+] = "(.*)"', (ROOT / "Sources/Base/CRelease/release.c").read_text())[1]
    assert Manifest().container["image"] == f"warren:{version}", "change appVersion in Chart.yaml"
    assert custom_manifest.container["image"] == "warren:latest"


def test_extra_variables_and_volumes_reach_the_pods(custom_manifest):
    assert custom_manifest.container["env"][-1:] == VALUES["extraEnv"]
    assert custom_manifest.container["envFrom"] == VALUES["extraEnvFrom"]
    assert custom_manifest.container["volumeMounts"][4:] == VALUES["extraVolumeMounts"]
    assert custom_manifest.pod["volumes"][3:] == VALUES["extraVolumes"]


def test_no_pod_has_an_api_token(custom_manifest):
    assert (custom_manifest.pod["automountServiceAccountToken"]
            is custom_manifest.for_job().pod["automountServiceAccountToken"] is False)


def test_the_override_replaces_the_release_name_everywhere(custom_manifest):
    assert render("other", fullnameOverride="broker", **VALUES).objects == custom_manifest.objects


def test_subchart_prefixes_its_object_names_with_the_parent_release_name(tmp_path):
    parent = make_parent(tmp_path, aliases=["warren", "events", "unused"])
    manifest = render("shop", parent, warren={"enabled": True}, unused={"enabled": False}, **{"global": {"a": 1}})
    assert {name for _, name in manifest.objects} == {
        f"shop-{alias}{suffix}" for alias in ("warren", "events") for suffix in ("", "-nodes", "-scale-down")}
    assert manifest.objects["Service", "shop-warren"]["spec"]["selector"] == {"app": "shop-warren"}


def test_scaling_up_requires_resetting_scale_down_to():
    assert "--set scaleDownTo=0" in template(replicas=5, scaleDownTo=3).stderr


# Stubs for the commands that the Job runs. Each file in the working directory represents a cluster member.
COMMANDS = """
getent() { [[ $2 == "$RUNNING"-nodes.shop.svc.cluster.local. ]]; }
warren() {
    case "$1 $2" in
    "cluster status") printf '%s up\\n' * ;;
    "cluster forget") rm "$3" ;;
    "check alive") false ;;
    esac
}
"""


def run_job(manifest, directory, name):
    """Runs the Job's script on five members called `name`. Returns its status, its errors and how many remain."""
    directory.mkdir(exist_ok=True)
    for ordinal in range(5):
        (directory / f"{name}-{ordinal}").touch()
    job = manifest.for_job()
    done = subprocess.run(
        ["bash", "-c", COMMANDS + job.container["command"][-1]], env=job.variables("job") | {"RUNNING": name},
        cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=60)
    return done.returncode, done.stderr, len(list(directory.iterdir()))


def test_the_job_removes_nodes_only_on_request(tmp_path):
    status, errors, remaining = run_job(render(), tmp_path, "warren")
    assert (status, remaining) == (1, 5)
    assert "--set replicas=5" in errors and "--set replicas=3,scaleDownTo=3" in errors
    assert run_job(render(scaleDownTo=3), tmp_path, "warren") == (0, "", 3)


def test_the_job_refuses_to_rename_a_dependency(tmp_path):
    manifest = render("shop", make_parent(tmp_path), warren={"replicas": 5})
    status, errors, _ = run_job(manifest, tmp_path / "old", "shop")
    assert status == 1 and "--set warren.fullnameOverride=shop." in errors
    assert run_job(manifest, tmp_path / "new", "shop-warren") == (0, "", 5)


@pytest.mark.long
def test_kubernetes_accepts_the_objects(custom_manifest):
    for (kind, _), document in custom_manifest.objects.items():
        if kind != "ServiceMonitor":
            kubernetes_validate.validate(document, kubernetes_validate.latest_version(), strict=True)
