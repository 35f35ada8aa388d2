"""Runs the pods of a Kubernetes manifest in Linux namespaces, on a bridge inside `nameserver.private_network`.

The variables, volumes, user, probes, hook, DNS records and NetworkPolicy come from the manifest. The tests take the
part of the StatefulSet controller. Resource limits and the periods of the probes are not applied.
"""
import copy
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile

import yaml

from nameserver import A, NameServer
from single import BINARY, ROOT
from waiting import waiter

PACKAGING = ROOT / "Cluster/packaging"
NAMESPACE = "shop"
GATEWAY = "10.244.0.1"
SECRET = {"user": "admin", "password": "open sesame", "cluster-secret": "between-the-nodes"}
PATH = "/opt/warren:/usr/sbin:/usr/bin:/sbin:/bin"

# Arguments: the root directory, the host name, triples of source, target and mount option, "--", and a command.
ENTER_CONTAINER_SCRIPT = """
root=$1; echo "$2" >/proc/sys/kernel/hostname; shift 2
while [ "$1" != -- ]; do
    mkdir -p "$root${2%/*}"
    if [ -d "$1" ]; then mkdir -p "$root$2"; else touch "$root$2"; fi
    mount --bind -o "$3" "$1" "$root$2"; shift 3
done
shift; exec "$@"
"""
wait_for = waiter(120, pause=0.2)


def run(line):
    subprocess.run(line.split(), check=True)


def system_directories(binary):
    """The directories that stand in for the image's base, including those of the Swift runtime."""
    base = [name for name in ["/usr", "/bin", "/sbin", "/lib", "/lib64"] if os.path.exists(name)]
    libraries = subprocess.run(["ldd", binary], capture_output=True, text=True).stdout
    return base + sorted({name for name in re.findall(r"=> (/\S+)/", libraries) if not name.startswith(tuple(base))})


class Manifest:
    def __init__(self, text=None, binary=BINARY):
        # The zones of the pods' machines, by pod name. A missing label gives an empty variable.
        self.zones = {}
        text = text or (PACKAGING / "kubernetes.yaml").read_text()
        self.binary = os.path.realpath(binary)
        self.objects = {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(text)}
        self.set = next(each["spec"] for each in self.objects.values() if each["kind"] == "StatefulSet")
        self.pod = self.set["template"]["spec"]
        self.container = self.pod["containers"][0]
        self.hook = self.container["lifecycle"]["preStop"]["exec"]["command"]
        self.domain = f"{self.set['serviceName']}.{NAMESPACE}.svc.cluster.local"

    def for_job(self):
        """A copy whose pod is that of the chart's Job."""
        job = copy.copy(self)
        job.pod = next(each for each in self.objects.values() if each["kind"] == "Job")["spec"]["template"]["spec"]
        job.container = job.pod["containers"][0]
        return job

    def selects(self, labels):
        return labels.items() <= self.set["template"]["metadata"]["labels"].items()

    def configure(self, settings):
        """Adds a variable for each configuration key. None removes it."""
        for key, value in settings.items():
            name = "WARREN_" + key.upper().replace(".", "_")
            other_entries = [entry for entry in self.container["env"] if entry["name"] != name]
            self.container["env"] = other_entries + ([] if value is None else [{"name": name, "value": value}])

    def variables(self, pod_name):
        referenced_values = SECRET | {"metadata.namespace": NAMESPACE, "metadata.name": pod_name}
        referenced_values["metadata.labels['topology.kubernetes.io/zone']"] = self.zones.get(pod_name, "")
        variables = {"PATH": PATH}
        for entry in self.container["env"]:
            source = entry.get("valueFrom", {})
            name = source.get("fieldRef", {}).get("fieldPath") or source.get("secretKeyRef", {}).get("key")
            variables[entry["name"]] = referenced_values[name] if name else re.sub(
                r"\$\((\w+)\)", lambda found: variables[found[1]], entry["value"])
        return variables

    def files(self, volume):
        if "configMap" in volume:
            return self.objects["ConfigMap", volume["configMap"]["name"]]["data"]
        data = self.objects["Secret", volume["secret"]["secretName"]]["stringData"]
        return {item["path"]: data[item["key"]] for item in volume["secret"].get("items", [])} or data

    def firewall(self):
        """The NetworkPolicy for iptables-restore. The tests connect from GATEWAY, like a pod of another application."""
        policy = self.objects["NetworkPolicy", "warren"]["spec"]
        assert self.selects(policy["podSelector"]["matchLabels"]) and policy["policyTypes"] == ["Ingress"]
        # Replies pass: TCP segments that open no connection, and the answers of DNS.
        rules = ["-i lo", "-p tcp ! --syn", f"-s {GATEWAY} -p udp --sport 53"]
        for rule in policy["ingress"]:
            # The tests also take the part of Prometheus.
            peers = [peer for peer in rule.get("from", []) if "namespaceSelector" not in peer]
            assert all(self.selects(peer["podSelector"]["matchLabels"]) for peer in peers)
            source = f"! -s {GATEWAY}" if peers else ""
            rules += [f"{source} -p {port.get('protocol', 'TCP')} --dport {port['port']}" for port in rule["ports"]]
        return "\n".join(["*filter", ":INPUT DROP", *(f"-A INPUT {rule} -j ACCEPT" for rule in rules), "COMMIT\n"])


class Pod:
    """One pod. A replacement has the same name and volume, and another address."""

    def __init__(self, manifest, name, serial, directory):
        self.manifest = manifest
        self.name = name
        self.address = f"10.244.0.{serial}"
        self.directory = directory / f"pod-{serial}"
        self.volume = directory / f"data-{name}"
        self.memory = tempfile.TemporaryDirectory(dir="/dev/shm")
        os.chmod(self.memory.name, 0o777)
        self.variables = manifest.variables(name)
        self.user = [manifest.pod["securityContext"][key] for key in ("runAsUser", "runAsGroup")]
        self.sandbox = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.sandbox.stdout.readline()
        self.nsenter_prefix = f"nsenter --target {self.sandbox.pid} --net"
        self.connect(f"veth{serial}")
        self.start()

    def connect(self, link):
        run(f"ip link add {link} type veth peer name eth0 netns {self.sandbox.pid}")
        run(f"ip link set {link} master pods up")
        for line in ["link set lo up", f"address add {self.address}/24 dev eth0", "link set eth0 up"]:
            run(f"{self.nsenter_prefix} ip {line}")
        subprocess.run(
            [*self.nsenter_prefix.split(), "iptables-restore", "-w"], input=self.manifest.firewall(), text=True,
            check=True)

    def write(self, path, text):
        (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / path).write_text(text)

    def mounts(self):
        self.volume.mkdir(exist_ok=True)
        os.chown(self.volume, 0, self.manifest.pod["securityContext"]["fsGroup"])
        self.volume.chmod(0o2775)
        sources = {self.manifest.set["volumeClaimTemplates"][0]["metadata"]["name"]: self.volume}
        for volume in self.manifest.pod.get("volumes", []):
            if "emptyDir" in volume:
                sources[volume["name"]] = self.memory.name
                continue
            sources[volume["name"]] = self.directory / volume["name"]
            for name, text in self.manifest.files(volume).items():
                self.write(f"{volume['name']}/{name}", text)
        for name in [*system_directories(self.manifest.binary), "/proc", "/dev/null", "/dev/urandom"]:
            yield from (name, name, "ro")
        yield from (self.manifest.binary, "/opt/warren/warren", "ro")
        for mount in self.manifest.container.get("volumeMounts", []):
            yield from (sources[mount["name"]], mount["mountPath"], "ro" if mount.get("readOnly") else "rw")

    def start(self):
        """Starts the container's command as process 1. The pod's user can write only to its volume."""
        root = self.directory / "root"
        self.write("root/etc/hosts", f"127.0.0.1 localhost\n{self.address} {self.name}.{self.manifest.domain}\n")
        self.write("root/etc/resolv.conf", f"nameserver {GATEWAY}\n")
        settings = (PACKAGING / "container.conf").read_text()
        if self.manifest.binary != os.path.realpath(BINARY):
            settings = settings.replace("guest_access = subnet", "loopback_users.guest = false")
        self.write("root/etc/warren/warren.conf", settings)
        command = json.loads(re.search(r"(?m)^CMD (.*)", (PACKAGING / "Dockerfile").read_text())[1])
        command = self.manifest.container.get("command", command)
        with open(self.directory / "log", "a") as log:
            os.fchown(log.fileno(), *self.user)
            self.process = subprocess.Popen(
                [*self.nsenter_prefix.split(), "unshare", "--uts", "--pid", "--fork", "--mount-proc", "sh", "-ec",
                 ENTER_CONTAINER_SCRIPT,
                 "-", root, self.name, *self.mounts(), "--", "chroot", "--userspec={}:{}".format(*self.user), root,
                 *command], env=self.variables, stdout=log, stderr=log)
        wait_for(self.log, what=f"the first output of {self.name}")

    def pid(self):
        found = subprocess.run(["ps", "-o", "pid=", "--ppid", str(self.process.pid)], capture_output=True).stdout
        assert self.process.poll() is None and found, f"{self.name} has exited:\n{self.log()}"
        return int(found)

    def log(self):
        return (self.directory / "log").read_text()

    def spawn(self, command):
        return subprocess.Popen(
            ["nsenter", f"--target={self.pid()}", "--net", "--mount", "--uts", "--pid", "--root", "--wd",
             f"--setuid={self.user[0]}", f"--setgid={self.user[1]}", *command],
            env=self.variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def execute(self, command):
        """Like `kubectl exec`. Returns the exit status and the output."""
        process = self.spawn(command)
        output = process.communicate(timeout=90)[0]
        return process.returncode, output

    def warren(self, *arguments):
        return self.execute(["warren", *arguments, "--user", SECRET["user"], "--password", SECRET["password"]])

    def passes(self, *probes):
        return all(self.execute(self.manifest.container[f"{name}Probe"]["exec"]["command"])[0] == 0 for name in probes)

    def await_log(self, text):
        wait_for(lambda: self.pid() and text in self.log(), what=f"'{text}' in the log of {self.name}")

    def stop(self, number):
        if self.process.poll() is None:
            os.kill(self.pid(), number)
        status = self.process.wait(60)
        self.sandbox.communicate()
        return status


class Kubelet:
    """The pods by their ordinals. New pods are made from `manifest`."""

    def __init__(self, directory):
        self.directory = directory
        self.manifest = Manifest()
        self.pods = {}
        self.serials = itertools.count(2)
        run("ip link add pods address 02:00:00:00:00:01 type bridge")
        run(f"ip address add {GATEWAY}/24 dev pods")
        run("ip link set pods up")
        self.dns = NameServer(GATEWAY)

    def __getitem__(self, ordinal):
        return self.pods[ordinal]

    def publish(self):
        service = self.manifest.objects["Service", self.manifest.set["serviceName"]]["spec"]
        assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]
        assert self.manifest.selects(service["selector"])
        addresses = {pod.name: socket.inet_aton(pod.address) for pod in self.pods.values()}
        records = {(f"{name}.{self.manifest.domain}", A): [address] for name, address in addresses.items()}
        records["kubernetes.default.svc.cluster.local", A] = [socket.inet_aton(GATEWAY)]
        self.dns.records = records | {(self.manifest.domain, A): list(addresses.values())}

    def create(self, *ordinals):
        assert self.manifest.set["podManagementPolicy"] == "Parallel"
        for ordinal in ordinals or range(self.manifest.set["replicas"]):
            self.pods[ordinal] = Pod(self.manifest, f"warren-{ordinal}", next(self.serials), self.directory)
        self.publish()

    def run_job(self, manifest):
        """Runs the chart's Job, as Helm does before it applies `manifest`. Returns the exit status and the log."""
        job = Pod(manifest.for_job(), "warren-scale-down", next(self.serials), self.directory)
        try:
            return job.process.wait(300), job.log()
        finally:
            job.stop(signal.SIGKILL)
            print("log of the job:", job.log())

    def await_ready(self):
        for pod in self.pods.values():
            wait_for(lambda pod=pod: pod.passes("readiness", "startup", "liveness"), what=f"the probes of {pod.name}")

    def delete(self, ordinal, with_volume=False):
        """Runs the hook, stops the pod whatever the hook's status is, and returns the pod's log."""
        pod = self.pods[ordinal]
        print(f"hook of {pod.name}:", *pod.execute(pod.manifest.hook))
        assert pod.stop(signal.SIGTERM) == 0
        del self.pods[ordinal]
        self.publish()
        if with_volume:
            shutil.rmtree(pod.volume)
        return pod.log()

    def crash(self, ordinal):
        self.pods.pop(ordinal).stop(signal.SIGKILL)
        self.publish()

    def roll_out(self):
        """Replaces the pods from the highest ordinal down, and returns their logs."""
        logs = ""
        for ordinal in sorted(self.pods, reverse=True):
            logs += self.delete(ordinal)
            self.create(ordinal)
            self.await_ready()
        return logs

    def close(self):
        for pod in self.pods.values():
            pod.stop(signal.SIGKILL)
            print(f"log of {pod.name}:", *pod.log().splitlines()[-20:], sep="\n")
        self.dns.stop()
