"""Simulated machines, each a network namespace with its own host name, addresses and /etc/hosts.

All are attached to one switch. None can reach the host's network.
"""
import contextlib
import ctypes
import os
import pathlib
import shutil
import subprocess

NETNS_CONFIG_DIRECTORY = pathlib.Path("/etc/netns")
PEER_PORT = 25672
CLONE_NEWNET = 0x40000000


def run_checked(*words):
    done = subprocess.run([str(word) for word in words], check=False, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(map(str, words))}: {done.stderr}"


@contextlib.contextmanager
def in_namespace(namespace):
    """Moves this thread into the namespace during the block. Sockets that it opens there stay in the namespace."""
    def enter(file):
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")

    with open("/proc/thread-self/ns/net") as original, open(f"/run/netns/{namespace}") as target:
        enter(target)
        try:
            yield
        finally:
            enter(original)


class Machines:
    """Machines 1 to `count`. Each address ends in the machine's number, until `move` changes it."""

    subnet, prefix = "10.0.1.{}", 24

    def __init__(self, count):
        self.numbers = {machine: machine for machine in range(1, count + 1)}
        self.switch = f"warren-{os.getpid()}-switch"
        self.namespaces = []
        try:
            self.make_namespace(self.switch)
            self.ip(self.switch, "link add bridge type bridge mcast_snooping 0")
            self.ip(self.switch, "link set bridge up")
            for machine in self.numbers:
                self.make_namespace(self.name(machine))
                # Resolve names only from files, never through DNS.
                (NETNS_CONFIG_DIRECTORY / self.name(machine) / "nsswitch.conf").write_text(
                    "passwd: files\ngroup: files\nhosts: files\n")
                self.connect(machine)
            self.write_hosts()
        except BaseException:
            self.remove()
            raise

    @staticmethod
    def name(machine):
        return f"warren-{os.getpid()}-{machine}"

    def make_namespace(self, name):
        self.namespaces.append(name)
        run_checked("ip", "netns", "add", name)
        (NETNS_CONFIG_DIRECTORY / name).mkdir(parents=True, exist_ok=True)
        self.ip(name, "link set lo up")

    def remove(self):
        for name in self.namespaces:
            subprocess.run(["ip", "netns", "del", name], check=False, capture_output=True)
            shutil.rmtree(NETNS_CONFIG_DIRECTORY / name, ignore_errors=True)
        with contextlib.suppress(OSError):
            NETNS_CONFIG_DIRECTORY.rmdir()

    @staticmethod
    def ip(namespace, words):
        run_checked("ip", "-n", namespace, *words.split())

    @staticmethod
    def filter(namespace, rule):
        run_checked("ip", "netns", "exec", namespace, "iptables", *rule.split())

    def plug_in(self, namespace, port):
        """Connects the namespace's interface to the switch."""
        self.ip(self.switch, f"link add {port} type veth peer name eth0 netns {namespace}")
        self.ip(self.switch, f"link set {port} master bridge up")
        self.ip(namespace, "link set eth0 up")

    def connect(self, machine):
        self.plug_in(self.name(machine), f"port{machine}")
        self.take_addresses(machine)

    def take_addresses(self, machine):
        self.ip(self.name(machine), f"address add {self.address(machine)}/{self.prefix} dev eth0")

    def address(self, machine):
        """The address at which the other machines reach this one."""
        return self.subnet.format(self.numbers[machine])

    def write_hosts(self):
        """Maps each machine's own name to 127.0.1.1, as Debian's installer does.

        The files are written in place, so that running processes see the change.
        """
        for machine in self.numbers:
            lines = ["127.0.0.1 localhost", f"127.0.1.1 host-{machine}", "::1 localhost ip6-localhost ip6-loopback"]
            lines += [f"{self.address(other)} host-{other}" for other in self.numbers if other != machine]
            (NETNS_CONFIG_DIRECTORY / self.name(machine) / "hosts").write_text("\n".join(lines) + "\n")

    def move(self, machine):
        """Gives the machine another address, and makes its host name resolve to that address."""
        self.ip(self.name(machine), "address flush dev eth0 scope global")
        self.numbers[machine] += 10
        self.take_addresses(machine)
        self.write_hosts()

    def drop_peer_connections(self):
        """Silently drops all packets of the existing peer connections. New connections are not affected."""
        for machine in self.numbers:
            for local, peer in self.peer_connections(machine):
                self.filter(
                    self.name(machine), f"-A INPUT -p tcp -s {peer[0]} --sport {peer[1]} --dport {local[1]} -j DROP")

    def peer_connections(self, machine):
        """The local and the remote end of each connection to another node, as an address and a port."""
        ss_output = subprocess.run(
            ["ip", "netns", "exec", self.name(machine), "ss", "-Htn", "state", "established"], check=True,
            capture_output=True, text=True).stdout
        lines = ss_output.replace("[::ffff:", "").replace("]", "").splitlines()
        ends = ([tuple(endpoint.rsplit(":", 1)) for endpoint in line.split()[2:4]] for line in lines)
        return {(local, peer) for local, peer in ends if PEER_PORT in (int(local[1]), int(peer[1]))}

    def cut_off(self, machine):
        self.ip(self.switch, f"link set port{machine} down")

    def heal(self, machine):
        self.ip(self.switch, f"link set port{machine} up")


class IPv6OnlyMachines(Machines):
    subnet, prefix = "fd00:1::{}", 64

    def take_addresses(self, machine):
        self.ip(self.name(machine), f"address add {self.address(machine)}/{self.prefix} dev eth0 nodad")


class MachinesWithTwoAddresses(Machines):
    """Host names resolve to a replication subnet. Connections originate from another, where the peer port is closed."""

    subnet = "10.0.2.{}"

    def take_addresses(self, machine):
        first = f"10.0.1.{self.numbers[machine]}"
        name = self.name(machine)
        self.ip(name, f"address add {first}/24 dev eth0")
        super().take_addresses(machine)
        self.ip(name, f"route replace 10.0.2.0/24 dev eth0 scope link src {first}")
        self.filter(name, f"-A INPUT -p tcp -d {first} --dport {PEER_PORT} -j DROP")


class MachinesWithRouter(Machines):
    """The last machine is behind a NAT router, which forwards the peer port."""

    def connect(self, machine):
        if machine != len(self.numbers):
            return super().connect(machine)
        router = f"warren-{os.getpid()}-router"
        self.make_namespace(router)
        self.plug_in(router, f"port{machine}")
        self.ip(router, f"address add {self.address(machine)}/24 dev eth0")
        self.ip(router, f"link add inner type veth peer name eth0 netns {self.name(machine)}")
        self.ip(router, "address add 192.168.9.1/24 dev inner")
        self.ip(router, "link set inner up")
        self.ip(self.name(machine), "address add 192.168.9.2/24 dev eth0")
        self.ip(self.name(machine), "link set eth0 up")
        self.ip(self.name(machine), "route add default via 192.168.9.1")
        with in_namespace(router):
            pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        self.filter(router, "-t nat -A POSTROUTING -o eth0 -j MASQUERADE")
        self.filter(
            router, f"-t nat -A PREROUTING -i eth0 -p tcp --dport {PEER_PORT} -j DNAT --to-destination 192.168.9.2")
