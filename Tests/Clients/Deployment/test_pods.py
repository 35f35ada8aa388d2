"""The pods of the Helm chart and of its plain manifest, from their first start to scaling and lost volumes."""
import base64
import contextlib
import json
import os
import re
import shutil
import socket
import ssl
import struct
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from authority import Authority
from chart import needs_helm, render
from http_requests import json_request
from kubelet import NAMESPACE, SECRET, Kubelet, Manifest, wait_for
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


def client_tls_context(pod):
    """Returns the TLS context for a pod's clients, or None if the pod has no certificate."""
    secret = pod.manifest.objects.get(("Secret", "certificate"))
    return secret and ssl.create_default_context(cadata=secret["stringData"]["ca.crt"])


def connect(pod):
    login = pika.PlainCredentials(SECRET["user"], SECRET["password"])
    tls = client_tls_context(pod) and pika.SSLOptions(client_tls_context(pod), "warren")
    return pika.BlockingConnection(pika.ConnectionParameters(pod.address, credentials=login, ssl_options=tls))


def fill_queues(pod, queue="orders", replicas=3):
    with connect(pod) as connection:
        channel = connection.channel()
        channel.queue_declare(
            queue, durable=True, arguments={"x-queue-type": "quorum", "x-quorum-initial-group-size": replicas})
        channel.confirm_delivery()
        for body in BODIES:
            channel.basic_publish("", queue, body)


def assert_has_all_messages(pod, queue="orders", bodies=BODIES):
    with connect(pod) as connection:
        channel = connection.channel()
        assert [channel.basic_get(queue, auto_ack=True)[2] for _ in range(len(bodies) + 1)] == [*bodies, None]


def members(pod):
    """Returns the member names by node ID, or an empty dictionary unless all members are up."""
    status, output = pod.warren("cluster", "status", "--format", "json")
    return {} if status else {node["id"]: node["name"] for node in json.loads(output)}


def count_voters(pod):
    status, output = pod.warren("cluster", "status", "--format", "json")
    return 0 if status else sum(node["metadata_voter"] for node in json.loads(output))


def zones(pod):
    status, output = pod.warren("cluster", "status", "--format", "json")
    nodes = [] if status else json.loads(output)
    return {node["name"].split("@")[0]: node["zone"] for node in nodes if node.get("zone")}


def await_one_cluster(pods):
    pods.await_ready()
    running = pods.pods.values()
    names = sorted(pod.name for pod in running)
    wait_for(lambda: all(sorted(name.split("@")[0] for name in members(pod).values()) == names for pod in running),
          what=names)


def deploy(pods, *ordinals):
    pods.create(*ordinals)
    await_one_cluster(pods)
    fill_queues(pods[min(pods.pods)])


def use_dns(pods, founders="warren-0, warren-1, warren-2"):
    """Switches to DNS discovery, with the host name from the manual."""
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
    pods.manifest.zones = {"warren-0": "east", "warren-1": "west"}
    deploy(pods)
    wait_for(lambda: zones(pods[0]) == pods.manifest.zones, what="the zones of the pods that have the label")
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

    fill_queues(pods[0], "single", replicas=1)
    fill_queues(pods[0], "pair", replicas=2)
    given_up = re.findall("giving up on (.*)", pods.roll_out())
    assert all(line.endswith(": fewer than three replicas") for line in given_up)
    assert sorted(re.findall(r"queue '(\w+)'", "".join(given_up))) == ["pair", "pair", "single"]
    for queue in ["orders", "single", "pair"]:
        assert_has_all_messages(pods[1], queue)


def test_a_pod_with_a_wrong_secret_can_be_rolled_back(pods):
    deploy(pods)
    assert members(pods[0]) == {n + 1: f"warren-{n}@warren-{n}.{pods.manifest.domain}" for n in range(3)}
    pods.delete(2)
    pods.manifest.configure({"cluster.secret": "wrong"})
    pods.create(2)
    wait_for(lambda: pods[2].passes("startup"), what="the start of the broken pod")
    assert not pods[2].passes("readiness")
    assert "this node is not part of a quorum" in pods.delete(2)
    pods.manifest = Manifest()
    pods.create(2)
    await_one_cluster(pods)
    assert_has_all_messages(pods[2])


@pytest.mark.long
def test_a_pod_can_be_deleted_before_the_cluster_has_formed(any_pods):
    pods = any_pods
    pods.create(0)
    wait_for(lambda: "peer discovery is waiting" in pods[0].log() or pods[0].passes("startup"), what="the start")
    assert "warren: waiting" not in pods.delete(0)
    deploy(pods)


def test_cluster_scales_up_and_down_without_losing_messages(any_pods):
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
    assert_has_all_messages(pods[2])


def scale_down(pods, manifest):
    status, log = pods.run_job(manifest)
    assert status == 0, log
    for ordinal in [each for each in pods.pods if each >= manifest.set["replicas"]]:
        pods.crash(ordinal)
    await_one_cluster(pods)
    return re.findall(r"kubectl delete pvc (\S+)", log)


def assert_is_refused(pods, manifest, reason):
    status, log = pods.run_job(manifest)
    assert status == 1 and f"Refused: {reason}" in log


def fill_single_replica_queue(pod, queue):
    """Fills a queue whose only replica is on this pod."""
    fill_queues(pod, queue, replicas=1)
    assert pod.warren("queue", "add-member", queue, pod.name)[0] == 0
    for number, name in wait_for(lambda: members(pod), what="the members").items():
        if not name.startswith(pod.name):
            assert pod.warren("queue", "remove-member", queue, str(number))[0] == 0


@pytest.mark.long
@needs_helm
def test_the_chart_scales_from_seven_pods_to_three_and_up_again(pods):
    pods.manifest = render(replicas=7)
    deploy(pods)
    fill_single_replica_queue(pods[6], "single")
    fill_queues(pods[5], "everywhere", replicas=7)
    assert scale_down(pods, pods.manifest) == []
    confirmed = list(BODIES)
    with ThreadPoolExecutor() as pool, connect(pods[0]) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        claims = pool.submit(scale_down, pods, render(scaleDownTo=3))
        while not claims.done():
            confirmed.append(str(len(confirmed)).encode())
            channel.basic_publish("", "single", confirmed[-1], mandatory=True)
            connection.sleep(0.05)
    assert claims.result() == [f"data-warren-{ordinal}" for ordinal in (6, 5, 4, 3)]

    # A pod with a retained volume cannot rejoin, and does not block a rollback.
    pods.create(3)
    pods[3].process.wait(120)
    assert "was removed from the cluster" in pods[3].log()
    volume = pods[3].volume
    assert scale_down(pods, render()) == []
    shutil.rmtree(volume)
    pods.create(3)
    await_one_cluster(pods)
    pods.crash(0)
    pods.await_ready()
    for queue in ["orders", "everywhere"]:
        assert_has_all_messages(pods[3], queue)
    pods.create(0)
    await_one_cluster(pods)
    assert_has_all_messages(pods[3], "single", confirmed)


@pytest.mark.long
@needs_helm
def test_the_chart_refuses_a_scale_down_that_is_not_safe(pods):
    pods.manifest, smaller = render(replicas=5), render(scaleDownTo=3)
    assert_is_refused(pods, smaller, "DNS does not answer")
    pods.publish()
    assert pods.run_job(pods.manifest)[0] == 0
    deploy(pods)
    fill_single_replica_queue(pods[3], "single")
    assert_is_refused(pods, render(), "this would shrink the cluster to 3 nodes")

    pods.crash(1)
    pods.await_ready()
    assert_is_refused(pods, smaller, "warren-1 must be ready")
    assert pods.run_job(pods.manifest)[0] == 0
    pods.create(1)
    await_one_cluster(pods)

    # The failed pod is removed first, but it has the only replica of a queue.
    pods.crash(3)
    pods.await_ready()
    assert_is_refused(pods, render(scaleDownTo=3, timeouts={"scaleDown": 2}), "warren-3 could not be removed")
    pods.create(3)
    await_one_cluster(pods)
    assert scale_down(pods, smaller) == ["data-warren-4", "data-warren-3"]
    for queue in ["orders", "single"]:
        assert_has_all_messages(pods[0], queue)


@pytest.mark.long
@needs_helm
def test_the_chart_lets_a_cluster_without_a_ready_node_be_repaired(pods):
    pods.create(0)
    wait_for(lambda: pods[0].passes("liveness"), what="the node without a majority")
    pods.manifest = render(replicas=5)
    pods.manifest.container["command"] = ["echo", "a bad image"]
    pods.create(1, 4)
    assert pods.run_job(render(replicas=5))[0] == 0
    assert_is_refused(pods, render(), "no node lists the cluster's members, so warren-4 cannot be removed")
    with_tls = render(replicas=5, tls={"secretName": "certificate"})
    with_tls.objects["Secret", "certificate"] = {"stringData": {"ca.crt": ""}}
    assert_is_refused(pods, with_tls, "no node lists the cluster's members, and warren-0 does not answer")


def scrape(pod, endpoint):
    service = pod.manifest.objects["Service", "warren-nodes"]
    ports = {each["name"]: each["port"] for each in service["spec"]["ports"]}
    query = urllib.parse.urlencode(endpoint.get("params", {}), doseq=True)
    tcp_socket = socket.create_connection((pod.address, ports[endpoint["port"]]), timeout=30)
    with client_tls_context(
            pod).wrap_socket(tcp_socket, server_hostname=endpoint["tlsConfig"]["serverName"]) as connection:
        connection.sendall(f"GET {endpoint['path']}?{query} HTTP/1.1\r\nHost: warren\r\n\r\n".encode())
        return connection.recv(4096)


@pytest.mark.long
@needs_helm
def test_chart_with_tls_closes_plain_ports_and_still_scales_down(pods, tmp_path):
    certificate, key = Authority(tmp_path).sign("node", "/CN=warren", f"DNS:warren,DNS:*.{pods.manifest.domain}")
    files = {"tls.crt": certificate, "tls.key": key, "ca.crt": tmp_path / "ca.pem"}

    def with_tls(replicas, **values):
        manifest = render(
            replicas=replicas, tls={"secretName": "certificate"}, serviceMonitor={"enabled": True},
            settings="disk_free_limit.absolute = 60MB\nmqtt.listeners.ssl.1 = 8883", **values)
        manifest.objects["Secret", "certificate"] = {"stringData": {name: files[name].read_text() for name in files}}
        return manifest

    pods.manifest = with_tls(5)
    deploy(pods)
    status, settings = pods[0].execute(["warren", "config", "check", "--strict", "--config", "/etc/warren/warren.conf"])
    assert status == 0 and "60MB" in settings and "allow_unencrypted = true" not in settings
    socket.create_connection((pods[0].address, 8883), timeout=30).close()
    for port in (5672, 15672):
        assert "refused" in pods[0].execute(["bash", "-c", f": </dev/tcp/{pods[0].address}/{port}"])[1]
    for endpoint in pods.manifest.objects["ServiceMonitor", "warren"]["spec"]["endpoints"]:
        assert scrape(pods[1], endpoint).startswith(b"HTTP/1.1 200")

    # A rollout that turns TLS off would split the cluster.
    assert_is_refused(pods, render(), "no node lists")
    assert "giving up" not in pods.delete(3)
    assert scale_down(pods, with_tls(3, scaleDownTo=3)) == ["data-warren-3", "data-warren-4"]
    assert_has_all_messages(pods[2])


@pytest.mark.long
def test_stop_hook_gives_up_waiting_for_pods_removed_by_a_scale_down(pods):
    pods.create(*range(5))
    await_one_cluster(pods)
    wait_for(lambda: count_voters(pods[0]) == 5, what="five voters")
    # With only three replicas, the queue could have its majority on the pods that are removed.
    fill_queues(pods[0], replicas=5)
    pods.delete(4)
    pods.delete(3)
    pods.manifest.hook[-1] = re.sub(r"--down-timeout \d+", "--down-timeout 2", pods.manifest.hook[-1])
    assert re.search("giving up on the cluster's metadata.*warren-3.*warren-4.*cluster forget", pods.delete(2))
    pods.create(2)
    pods.await_ready()
    assert_has_all_messages(pods[2])


@pytest.mark.long
@pytest.mark.parametrize("backend", ["k8s", "dns"])
def test_additional_pods_wait_for_the_initial_members(pods, backend):
    if backend == "dns":
        use_dns(pods)
    pods.create(3, 4, 5)
    for ordinal in (3, 4, 5):
        pods[ordinal].await_log("only warren-0, warren-1, warren-2 may" if backend == "dns" else "lowest number")
        assert not pods[ordinal].passes("readiness")
    deploy(pods, 0, 1, 2)
    assert_has_all_messages(pods[5])


@pytest.mark.long
def test_two_clusters_behind_one_dns_name_are_reported_as_unhealthy(pods):
    use_dns(pods, founders=None)
    deploy(pods, 0, 1, 2)
    for ordinal in (0, 1, 2):
        pods.crash(ordinal)
    deploy(pods, 3, 4, 5)
    pods.create(0, 1, 2)
    pods.await_ready()
    for pod, others in [(pods[0], "warren-3, warren-4, warren-5"), (pods[3], "warren-0, warren-1, warren-2")]:
        pod.await_log("DNS shows nodes of another cluster")
        wait_for(
            lambda pod=pod, others=others: f"another cluster: {others}" in pod.warren("status")[1], what="the report")
        assert pod.warren("status")[0] == 1
    for ordinal in (3, 4, 5):
        pods.crash(ordinal)
    wait_for(lambda: pods[0].warren("status")[0] == 0, what="a healthy cluster")


@pytest.mark.long
def test_cluster_from_the_released_manifest_upgrades_to_the_current_one(pods):
    pods.manifest = Manifest(
        (ROOT / "Tests/Clients/Deployment/kubernetes-0.5.0.yaml").read_text(),
        os.environ.get("WARREN_OLD_BINARY") or BINARY)
    deploy(pods)
    before = members(pods[0])
    released_manifest = pods.manifest
    pods.manifest = Manifest()
    # Kubernetes refuses to change most other fields of a StatefulSet.
    assert released_manifest.set | {"template": None} == pods.manifest.set | {"template": None}
    pods.roll_out()
    await_one_cluster(pods)
    assert members(pods[0]) == before
    pods.create(3)
    await_one_cluster(pods)
    assert_has_all_messages(pods[3])


def secrets_on_the_wire(pod, name):
    """Returns whether a body, a password and a hash appear in the packets of the peer ports."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(3)) as capture:
        # SO_RCVBUFFORCE
        capture.setsockopt(socket.SOL_SOCKET, 33, 256 << 20)
        secrets = [f"{kind}-of-{name}".encode() for kind in ("body", "password")]
        fill_queues(pod, name)
        with connect(pod) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.basic_publish("", name, secrets[0])
        api, login = f"http://{pod.address}:15672/api", f"{SECRET['user']}:{SECRET['password']}"
        uri = f"amqp://x:{secrets[1].decode()}@127.0.0.1:1"
        for path, body in [
                (f"users/{name}", {"password": "p", "tags": ""}),
                (f"parameters/federation-upstream/%2F/{name}", {"value": {"uri": uri}})]:
            assert json_request("PUT", f"{api}/{path}", body, login=login)[0] == 201
        user = json_request("GET", f"{api}/users/{name}", login=login)[1]
        secrets.append(base64.b64decode(user["password_hash"])[4:])
        capture.setblocking(False)
        packets = []
        with contextlib.suppress(BlockingIOError):
            while packet := capture.recv(1 << 17):
                packets += [packet] if 25672 in struct.unpack(">HH", packet[20:24]) else []
    assert packets
    return [any(secret in packet for packet in packets) for secret in secrets]


def test_the_peer_port_of_a_new_cluster_carries_no_secret(pods):
    deploy(pods)
    assert secrets_on_the_wire(pods[0], "new") == [False] * 3


@pytest.mark.long
def test_a_rollout_under_load_keeps_the_majority_and_ends_encrypted(pods):
    old_binary = os.environ.get("WARREN_OLD_BINARY")
    pods.manifest = Manifest(binary=old_binary or BINARY)
    deploy(pods)
    assert secrets_on_the_wire(pods[0], "old") == [bool(old_binary)] * 3
    pods.manifest = Manifest()
    confirmed, is_replaced = list(BODIES), threading.Event()

    def publish(pod):
        with connect(pod) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            while not is_replaced.is_set():
                began = time.monotonic()
                channel.basic_publish("", "orders", b"%d" % len(confirmed))
                confirmed.append(b"%d" % len(confirmed))
                assert time.monotonic() - began < 5

    for ordinal in (2, 1, 0):
        is_replaced.clear()
        with ThreadPoolExecutor() as pool:
            load = pool.submit(publish, pods[(ordinal + 1) % 3])
            try:
                pods.delete(ordinal)
                pods.create(ordinal)
                await_one_cluster(pods)
            finally:
                is_replaced.set()
            load.result()
    assert secrets_on_the_wire(pods[0], "new") == [False] * 3
    assert_has_all_messages(pods[1], bodies=confirmed)


@pytest.mark.long
def test_discovery_settings_of_the_rabbitmq_operator_form_a_cluster(pods):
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
    wait_for(lambda: members(pods[2]) == expected, what=expected)
