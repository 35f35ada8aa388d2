"""The pods of Cluster/packaging/kubernetes.yaml, from their first start to scaling and lost volumes."""
import json
import os
import re
import shutil
import socket

import pika
import pytest

from kubelet import NAMESPACE, SECRET, Kubelet, Manifest, until
from nameserver import private_network
from single import BINARY, ROOT

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("ip") or not shutil.which("iptables"),
    reason="network namespaces need root, iproute2 and iptables")

BODIES = [str(number).encode() for number in range(20)]


@pytest.fixture
def pods(tmp_path):
    with private_network():
        kubelet = Kubelet(tmp_path)
        yield kubelet
        kubelet.close()


def connect(pod):
    login = pika.PlainCredentials(SECRET["user"], SECRET["password"])
    return pika.BlockingConnection(pika.ConnectionParameters(pod.address, credentials=login))


def fill(pod, queue="orders", replicas=3):
    with connect(pod) as connection:
        channel = connection.channel()
        channel.queue_declare(
            queue, durable=True, arguments={"x-queue-type": "quorum", "x-quorum-initial-group-size": replicas})
        channel.confirm_delivery()
        for body in BODIES:
            channel.basic_publish("", queue, body)


def assert_is_whole(pod, queue="orders"):
    with connect(pod) as connection:
        channel = connection.channel()
        assert [channel.basic_get(queue, auto_ack=True)[2] for _ in range(len(BODIES) + 1)] == [*BODIES, None]


def members(pod):
    """The names by number; empty unless all members are up."""
    status, output = pod.warren("cluster", "status", "--format", "json")
    return {} if status else {node["id"]: node["name"] for node in json.loads(output)}


def await_one_cluster(pods):
    pods.await_ready()
    running = pods.pods.values()
    names = sorted(pod.name for pod in running)
    until(lambda: all(sorted(name.split("@")[0] for name in members(pod).values()) == names for pod in running),
          what=names)


def deploy(pods, *ordinals):
    pods.create(*ordinals)
    await_one_cluster(pods)
    fill(pods[min(pods.pods)])


def use_dns(pods, founders="warren-0, warren-1, warren-2"):
    """Switches to DNS discovery, with the name that the manual gives."""
    name = re.search(r"\| Kubernetes \| `(\S+)`", (ROOT / "docs/clustering.md").read_text())[1]
    pods.manifest.configure({
        "cluster_formation.peer_discovery_backend": "dns", "cluster_formation.k8s.hostname_suffix": None,
        "cluster_formation.dns.hostname": name.replace("NAMESPACE", NAMESPACE),
        "cluster_formation.dns.founders": founders})


@pytest.fixture(params=["k8s", pytest.param("dns", marks=pytest.mark.long)])
def any_pods(pods, request):
    if request.param == "dns":
        use_dns(pods)
    return pods


def test_a_rollout_and_a_lost_volume_keep_all_messages(any_pods):
    pods = any_pods
    deploy(pods)
    with pytest.raises(TimeoutError):
        socket.create_connection((pods[0].address, 25672), timeout=0.3)
    assert "giving up" not in pods.delete(0, with_volume=True)

    # Pod 1 is needed until the replacement of pod 0 has the data.
    hook = pods[1].spawn(pods.manifest.hook)
    pods[1].await_log("waiting for the cluster's metadata, 1 queue: no contact with warren-0")
    assert hook.poll() is None
    pods.create(0)
    assert "giving up" not in hook.communicate(timeout=120)[0] and hook.returncode == 0
    assert pods[1].passes("liveness") and not pods[1].passes("readiness")
    pods.delete(1, with_volume=True)
    pods.create(1)
    await_one_cluster(pods)

    fill(pods[0], "single", replicas=1)
    fill(pods[0], "pair", replicas=2)
    given_up = re.findall("giving up on (.*)", pods.roll_out())
    assert all(line.endswith(": fewer than three replicas") for line in given_up)
    assert sorted(re.findall(r"queue '(\w+)'", "".join(given_up))) == ["pair", "pair", "single"]
    for queue in ["orders", "single", "pair"]:
        assert_is_whole(pods[1], queue)


def test_a_pod_with_a_wrong_secret_can_be_rolled_back(pods):
    deploy(pods)
    assert members(pods[0]) == {n + 1: f"warren-{n}@warren-{n}.{pods.manifest.domain}" for n in range(3)}
    pods.delete(2)
    pods.manifest.configure({"cluster.secret": "wrong"})
    pods.create(2)
    until(lambda: pods[2].passes("startup"), what="the start of the broken pod")
    assert not pods[2].passes("readiness")
    assert "this node is not part of a quorum" in pods.delete(2)
    pods.manifest = Manifest()
    pods.create(2)
    await_one_cluster(pods)
    assert_is_whole(pods[2])


@pytest.mark.long
def test_a_pod_can_be_deleted_before_the_cluster_has_formed(any_pods):
    pods = any_pods
    pods.create(0)
    until(lambda: "peer discovery is waiting" in pods[0].log() or pods[0].passes("startup"), what="the start")
    assert "warren: waiting" not in pods.delete(0)
    deploy(pods)


def test_scaling_up_and_down(any_pods):
    pods = any_pods
    deploy(pods)
    pods.create(3, 4)
    await_one_cluster(pods)
    assert pods[0].warren("queue", "grow", "warren-4")[0] == 0
    for ordinal in (4, 3):
        assert "giving up" not in pods.delete(ordinal)
        status, output = pods[0].warren("cluster", "forget", f"warren-{ordinal}")
        assert status == 0, output
    await_one_cluster(pods)
    assert_is_whole(pods[2])


@pytest.mark.long
def test_the_hook_gives_up_on_pods_that_were_scaled_away(pods):
    deploy(pods, *range(5))
    pods.delete(4)
    pods.delete(3)
    pods.manifest.hook[-1] = re.sub(r"--down-timeout \d+", "--down-timeout 2", pods.manifest.hook[-1])
    assert re.search("giving up on the cluster's metadata.*warren-3.*warren-4.*cluster forget", pods.delete(2))
    pods.create(2)
    pods.await_ready()
    assert_is_whole(pods[2])


@pytest.mark.long
@pytest.mark.parametrize("backend", ["k8s", "dns"])
def test_further_pods_wait_for_the_founders(pods, backend):
    if backend == "dns":
        use_dns(pods)
    pods.create(3, 4, 5)
    for ordinal in (3, 4, 5):
        pods[ordinal].await_log("only warren-0, warren-1, warren-2 may" if backend == "dns" else "lowest number")
        assert not pods[ordinal].passes("readiness")
    deploy(pods, 0, 1, 2)
    assert_is_whole(pods[5])


@pytest.mark.long
def test_two_clusters_behind_one_name_are_not_healthy(pods):
    use_dns(pods, founders=None)
    deploy(pods, 0, 1, 2)
    for ordinal in (0, 1, 2):
        pods.crash(ordinal)
    deploy(pods, 3, 4, 5)
    pods.create(0, 1, 2)
    pods.await_ready()
    for pod, others in [(pods[0], "warren-3, warren-4, warren-5"), (pods[3], "warren-0, warren-1, warren-2")]:
        pod.await_log("DNS shows nodes of another cluster")
        until(lambda pod=pod, others=others: f"another cluster: {others}" in pod.warren("status")[1], what="the report")
        assert pod.warren("status")[0] == 1
    for ordinal in (3, 4, 5):
        pods.crash(ordinal)
    until(lambda: pods[0].warren("status")[0] == 0, what="a healthy cluster")


@pytest.mark.long
def test_a_cluster_of_the_released_manifest_survives_this_one(pods):
    pods.manifest = Manifest(
        ROOT / "Tests/Clients/kubernetes-0.2.0.yaml", os.environ.get("WARREN_OLD_BINARY") or BINARY)
    deploy(pods)
    before = members(pods[0])
    released = pods.manifest
    pods.manifest = Manifest()
    # Kubernetes refuses to change most other fields of a StatefulSet.
    assert released.set | {"template": None} == pods.manifest.set | {"template": None}
    pods.roll_out()
    await_one_cluster(pods)
    assert members(pods[0]) == before
    pods.create(3)
    await_one_cluster(pods)
    assert_is_whole(pods[3])


@pytest.mark.long
def test_the_discovery_settings_of_rabbitmqs_operator(pods):
    pods.manifest.configure({
        "node.name": None, "cluster_formation.k8s.hostname_suffix": None,
        "cluster_formation.peer_discovery_backend": "rabbit_peer_discovery_k8s"})
    pods.manifest.objects["ConfigMap", "warren"]["data"]["20-operator.conf"] = (
        "cluster_formation.k8s.host = kubernetes.default\ncluster_formation.k8s.address_type = hostname\n")
    pods.manifest.container["env"] += [
        {"name": "MY_POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        {"name": "RABBITMQ_NODENAME", "value": f"rabbit@$(MY_POD_NAME).{pods.manifest.domain}"}]
    pods.create()
    pods.await_ready()
    expected = {ordinal + 1: f"rabbit@warren-{ordinal}.{pods.manifest.domain}" for ordinal in range(3)}
    until(lambda: members(pods[2]) == expected, what=expected)
