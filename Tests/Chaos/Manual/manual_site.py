"""The machines of the manual's examples, on which its shell blocks run as they are written.

Each machine is a network namespace. A directory stands in for its file system, and shell functions stand in for sudo
and systemd.
"""
import os
import re
import shutil
import ssl
import subprocess

import pika
from manual import code_blocks, sections
from namespaces import NETNS_CONFIG_DIRECTORY, Machines, in_namespace
from single import BINARY, ROOT

WORKSTATION = 5
PRELUDE = r"""
set -euo pipefail
sudo() { [ "$1" != -u ] || shift 2; "$@"; }
systemctl() {
    case $1 in
    start)
        # The subshell holds the lock until the node has exited.
        (
            flock -n 9 || exit 0
            rm -f ../pid
            { warren server --config /etc/warren/warren.conf & echo $! >../pid; wait; } >>../log 2>&1 </dev/null &
        ) 9>../running
        until [ -s ../pid ]; do sleep 0.01; done
        ;;
    stop | disable)
        # A node that was removed from its cluster exits by itself, possibly just before the signal.
        flock -n ../running true || kill -"${SIGNAL:-TERM}" "$(<../pid)" || true
        flock ../running true
        ;;
    restart) systemctl stop && systemctl start ;;
    *) return 64 ;;
    esac
}
"""


class NamedMachines(Machines):
    def write_hosts(self):
        for machine in self.numbers:
            lines = ["127.0.0.1 localhost"] + [
                f"{'127.0.1.1' if other == machine else self.address(other)} warren-{other}.example.com"
                for other in self.numbers]
            (NETNS_CONFIG_DIRECTORY / self.name(machine) / "hosts").write_text("\n".join(lines) + "\n")


class Deployment:
    """Four machines on which the package has started a single node, and a workstation."""

    def __init__(self, directory):
        self.directory = directory
        self.machines = NamedMachines(WORKSTATION)
        self.nodes = [1, 2, 3]
        (directory / "bin").mkdir()
        (directory / "bin/warren").symlink_to(BINARY)
        for machine in self.machines.numbers:
            for path in ("home", "etc/warren", "var/lib/warren", "mnt/new"):
                self.path(machine, path).mkdir(parents=True)

    def path(self, machine, path):
        return self.directory / f"machine-{machine}" / path

    def localized(self, machine, text):
        text = text.replace(" -g warren", "").replace("chown warren:", "chown root:")
        return re.sub(r"/(etc/warren|var/lib/warren|mnt/new)", lambda found: str(self.path(machine, found[1])), text)

    def shell(self, machine, script):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")}
        environment["PATH"] = f"{self.directory}/bin:{environment['PATH']}"
        done = subprocess.run(
            ["ip", "netns", "exec", self.machines.name(machine), "timeout", "--foreground", "90", "bash", "-c",
             self.localized(machine, PRELUDE + script)],
            cwd=self.path(machine, "home"), env=environment, input="yes\n", capture_output=True, text=True, check=False)
        if done.returncode != 0:
            log = self.path(machine, "log")
            log_tail = log.read_text()[-3000:] if log.exists() else ""
            raise AssertionError(
                f"on machine {machine}:\n{script}\n{done.stdout[-2000:]}\n{done.stderr[-2000:]}\n{log_tail}")
        return done.stdout

    def run(self, *scripts):
        """Runs each block on the machines that its first line names."""
        for script in scripts:
            hosts = re.match(r"# On (.*)", script)[1]
            node_numbers = [int(number) for number in re.findall(r"warren-(\d)", hosts)]
            for machine in node_numbers or {
                    "your workstation": [WORKSTATION], "every node": self.nodes}[hosts.split(",")[0]]:
                self.shell(machine, script)

    def install(self, machine):
        self.configure(machine, (ROOT / "Cluster/packaging/warren.conf").read_text())
        self.shell(machine, "systemctl start; until warren check ready; do sleep 0.05; done")

    def configure(self, machine, text):
        text = text.replace("node.name = warren-1", f"node.name = warren-{machine}")
        self.path(machine, "etc/warren/warren.conf").write_text(self.localized(machine, text))

    def copy_certificates(self, machine):
        shutil.copytree(
            self.path(WORKSTATION, f"home/warren-{machine}"), self.path(machine, "home"), dirs_exist_ok=True)

    def set_up(self, settings="", balancer=None):
        """Follows the first section of the clustering guide, with more `settings` and a load balancer's host name."""
        text = sections("clustering")["Set up three nodes with TLS"]
        self.create_certificates, self.install_certificates, *rest = code_blocks(text, "sh")
        [self.configuration] = code_blocks(text, "ini")
        self.configuration += settings
        if balancer:
            self.create_certificates = self.create_certificates.replace("=DNS:", f"=DNS:{balancer},DNS:")
        self.run(self.create_certificates)
        for node in self.nodes:
            self.install(node)
            self.copy_certificates(node)
            self.configure(node, self.configuration)
        self.run(self.install_certificates, *rest)

    def prepare_fourth_node(self, without=None):
        """Follows the first two steps of "Add a node"."""
        loop = self.create_certificates[self.create_certificates.index("for node in"):]
        self.shell(WORKSTATION, loop.replace("warren-1 warren-2 warren-3", "warren-4"))
        self.install(4)
        self.copy_certificates(4)
        self.shell(4, self.install_certificates)
        [line] = code_blocks(sections("clustering")["Add a node"], "text")
        kept_lines = [one for one in self.configuration.splitlines() if f"nodes.{without} " not in one]
        self.nodes = [node for node in (1, 2, 3, 4) if node != without]
        for node in self.nodes:
            self.configure(node, "\n".join([*kept_lines, line]))

    def kill(self, *machines):
        for machine in machines:
            self.shell(machine, "SIGNAL=KILL systemctl stop")

    def connect(self, node):
        """Connects as the guide's application does."""
        context = ssl.create_default_context(cafile=self.path(WORKSTATION, "home/ca.pem"))
        with in_namespace(self.machines.name(WORKSTATION)):
            return pika.BlockingConnection(pika.ConnectionParameters(
                self.machines.address(node), 5671, "shop", pika.PlainCredentials("shop", "choose-another-password"),
                ssl_options=pika.SSLOptions(context, f"warren-{node}.example.com")))

    def remove(self):
        try:
            self.kill(*self.machines.numbers)
        finally:
            self.machines.remove()
            shutil.rmtree(self.directory)
