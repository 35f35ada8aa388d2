"""Installs, upgrades and removes the package from Cluster/package, in a temporary overlay of this machine's files."""
import os
import re
import shutil
import subprocess
import time

import pytest
from single import BINARY, ROOT, Node, free_port

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("dpkg-shlibdeps"), reason="packages are installed by root, and on Debian")

# Records its arguments and does nothing. The service is active if /run/active exists; /run/main-pid names its process.
SYSTEMCTL = """#!/bin/sh
echo "$*" >>/run/asked
case "$*" in
*is-active*) test -e /run/active ;;
*is-enabled*) echo enabled ;;
*MainPID*) cat /run/main-pid 2>/dev/null || echo 0 ;;
esac
"""

# Replaces the executable, and records how it was started.
RECORDER = """#!/bin/sh
/usr/bin/id -un >/tmp/check.user
/usr/bin/cat /proc/$$/environ >/tmp/check.environ
/usr/bin/cut -d' ' -f6 /proc/$$/stat >/tmp/check.session
"""

BUILT_USING = "openssl (= 3.0.19-1~deb12u2), pcre2 (= 10.46-1~deb13u3)"


def run(*command, **options):
    clean = {name: value for name, value in os.environ.items() if not name.startswith("WARREN_")}
    return subprocess.run(
        [str(part) for part in command], check=False, capture_output=True, text=True,
        env=clean | options.pop("env", {}), **options)


class Machine:
    """An overlay of this machine's root directory, whose writes stay in memory. No service runs in it."""

    def __init__(self, directory):
        self.root = directory / "root"
        layers = directory / "layers"
        self.root.mkdir()
        layers.mkdir()
        script = (
            'mount -t tmpfs tmpfs "$1" && mkdir "$1/upper" "$1/work" && '
            'mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$2" && '
            'mount -t proc proc "$2/proc" && mount -t tmpfs tmpfs "$2/run" && echo ready && exec sleep infinity')
        # The mounts belong to this process's namespace, and disappear when the process ends.
        self.holder = subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", script, "sh", layers, self.root], stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL, text=True)
        if self.holder.stdout.readline() != "ready\n":
            self.holder.wait()
            pytest.skip("overlays cannot be mounted here")
        self.write("/usr/bin/systemctl", SYSTEMCTL)
        self.run("mkdir", "-p", "/run/systemd/system")
        self.run("rm", "-f", "/usr/sbin/policy-rc.d")
        # Otherwise man-db indexes all of the machine's manual pages after an installation.
        self.run("rm", "-f", "/var/lib/man-db/auto-update")
        # A server that ran on the real machine may have left these. They are removed only from the overlay.
        self.run("rm", "-rf", "/etc/warren", "/var/lib/warren", "/var/log/warren")

    def command(self, *command):
        return ["nsenter", f"--target={self.holder.pid}", "--mount", "chroot", str(self.root), *command]

    def run(self, *command, check=True, **options):
        done = run(*self.command(*command), **options)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def write(self, path, text):
        self.run("sh", "-c", 'rm -f "$1" && cat >"$1" && chmod 755 "$1"', "sh", path, input=text)

    def install(self, package):
        """Installs a package file from the host, and returns the output of dpkg and the maintainer scripts."""
        with open(package, "rb") as file:
            subprocess.run(self.command("sh", "-c", "cat >/warren.deb"), check=True, stdin=file)
        quietly = {"DEBIAN_FRONTEND": "noninteractive"}
        return self.run("dpkg", "--install", "--force-confdef", "/warren.deb", env=quietly)

    def asked(self):
        """Returns the actions that systemctl was asked to perform on the service since the previous call."""
        text = self.run("sh", "-c", "cat /run/asked 2>/dev/null; rm -f /run/asked")
        return re.findall(r"\b(start|stop|restart|try-restart) warren\.service", text)

    def configure_beside_service(self, variables):
        """Runs postinst as an upgrade does while the service has this environment, and returns its output."""
        service = subprocess.Popen([shutil.which("sleep"), "infinity"], env=variables)
        try:
            self.write("/run/active", "")
            self.write("/run/main-pid", f"{service.pid}\n")
            self.asked()
            script = {"DPKG_MAINTSCRIPT_PACKAGE": "warren", "DPKG_MAINTSCRIPT_NAME": "postinst", "ONLY_FOR_ROOT": "1"}
            return self.run("/var/lib/dpkg/info/warren.postinst", "configure", "0.0.1", env=script)
        finally:
            service.kill()
            service.wait()

    def end(self):
        self.holder.kill()
        self.holder.wait()


@pytest.fixture
def machine(tmp_path):
    machine = Machine(tmp_path)
    yield machine
    machine.end()


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """The package of this release, and a small one with a later release's number."""
    directory = tmp_path_factory.mktemp("packages")
    # Even the fastest level of xz takes seconds at every installation.
    quick = {"DPKG_DEB_COMPRESSOR_TYPE": "none"}
    first, second, tree = directory / "first.deb", directory / "second.deb", directory / "tree"
    # A release build leaves this record beside its executable.
    (directory / "warren").symlink_to(os.path.abspath(BINARY))
    (directory / "warren.built-using").write_text(BUILT_USING + "\n")
    done = run(ROOT / "Cluster/package", first, env={"WARREN_BINARY": str(directory / "warren")} | quick)
    assert done.returncode == 0, done.stderr
    assert done.stdout.strip() == str(first)
    assert run("dpkg-deb", "--raw-extract", first, tree).returncode == 0
    # The time of an installation grows with the package's size, and its scripts need neither of these.
    (tree / "usr/bin/warren-simulator").unlink()
    assert run("strip", tree / "usr/bin/warren").returncode == 0
    assert run("dpkg-deb", "-Znone", "--build", tree, directory / "small.deb").returncode == 0
    control = tree / "DEBIAN/control"
    control.write_text(re.sub("^Version: .*", "Version: 99.0", control.read_text(), flags=re.MULTILINE))
    (directory / "release").write_bytes(b"99.0".ljust(64, b"\0"))
    done = run("objcopy", "--update-section", f".warren.release={directory}/release", tree / "usr/bin/warren")
    assert done.returncode == 0, done.stderr
    assert run("dpkg-deb", "-Znone", "--build", tree, second).returncode == 0
    return first, second


@pytest.fixture
def small_package(packages):
    """The package of this release without the simulator and symbols, for the tests of its scripts."""
    return packages[0].with_name("small.deb")


def test_package_has_its_version_dependencies_and_files(packages):
    def field(name):
        return run("dpkg-deb", "--field", packages[0], name).stdout.strip()

    release = run(BINARY, "--version").stdout.strip()
    assert field("Version") == release.replace("-", "~")
    assert re.search(r"\blibc6 \(>= 2\.\d+\)", field("Depends"))
    assert "libldap" in field("Recommends") and "libldap" not in field("Depends")
    listing = run("dpkg-deb", "--contents", packages[0]).stdout
    for path in [
            "usr/bin/warren", "usr/bin/warren-simulator", "usr/lib/systemd/system/warren.service",
            "usr/share/man/man1/warren.1.gz", "usr/share/doc/warren/docs/reference/configuration.md",
            "usr/share/doc/warren/copyright", "usr/share/bash-completion/completions/warren",
            "usr/share/zsh/vendor-completions/_warren", "usr/share/fish/vendor_completions.d/warren.fish"]:
        assert re.search(rf"^-r\S+ root/root +[1-9]\d+ .* \./{re.escape(path)}$", listing, re.MULTILINE), path


def test_the_manual_page_has_the_commands_of_every_group(packages):
    text = run("zcat", packages[0].parent / "tree/usr/share/man/man1/warren.1.gz").stdout
    assert {"demo", "server", "status", "queue", "user", "backup"} <= set(re.findall(r'\.SS "warren (\S+)"', text))


def test_the_package_names_its_static_libraries(packages):
    assert run("dpkg-deb", "--field", packages[0], "Static-Built-Using").stdout.strip() == BUILT_USING


def test_the_copyright_file_covers_warren_itself(packages):
    text = (packages[0].parent / "tree/usr/share/doc/warren/copyright").read_text()
    assert text.startswith((ROOT / "Cluster/packaging/copyright").read_text())
    assert "pcre2" in text and "libssl" in text
    # Once the project has a licence, Cluster/packaging/copyright has to state it.
    assert not list(ROOT.glob("LICEN[CS]E*")) + list(ROOT.glob("COPYING*")) or "has no licence" not in text


def test_messages_survive_upgrade_removal_and_purge(packages, machine):
    first, second = packages
    machine.install(first)
    assert machine.asked() == ["start"]
    assert machine.run("stat", "-c", "%U:%G %a", "/etc/warren", "/var/lib/warren", "/var/log/warren").splitlines() == [
        "root:warren 750", "warren:warren 750", "warren:warren 750"]
    assert machine.run("warren", "simulate", "--seed", "1", "--for", "1s").startswith("seed 1 ok")

    start = re.search(r"^ExecStart=(.*)", machine.run("cat", "/usr/lib/systemd/system/warren.service"), re.MULTILINE)
    ports = [free_port() for _ in range(3)]
    # All other settings come from the package.
    options = [
        f"--set=listeners.tcp.default=127.0.0.1:{ports[0]}", "--set=management.tcp.ip=127.0.0.1",
        f"--set=management.tcp.port={ports[1]}",
        f"--set=cluster_formation.classic_config.nodes.1=warren-1@127.0.0.1:{ports[2]}"]

    def run_with_node(*command):
        """Starts the node, runs the commands against it, and returns their output."""
        user = ["setpriv", "--reuid=warren", "--regid=warren", "--init-groups"]
        node = subprocess.Popen(
            machine.command(*user, *start[1].split(), *options),
            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        try:
            address = f"--node=http://127.0.0.1:{ports[1]}"
            deadline = time.monotonic() + 60
            while run(*machine.command("warren", "check", "ready", address)).returncode != 0:
                assert node.poll() is None and time.monotonic() < deadline, node.stderr.read()
                time.sleep(0.1)
            return [machine.run("warren", *words, address) for words in command]
        finally:
            node.terminate()
            assert node.wait(60) == 0

    run_with_node(["queue", "declare", "kept"], ["exchange", "publish", "", "kept", "--payload=hello"])
    machine.install(second)
    assert machine.run("warren", "--version") == "99.0\n"
    assert "hello" in run_with_node(["queue", "peek", "kept"])[0]

    machine.asked()
    machine.run("dpkg", "--remove", "warren")
    assert machine.asked() == ["stop"]
    machine.run("test", "-s", "/etc/warren/warren.conf")
    output = machine.run("dpkg", "--purge", "warren")
    assert "the messages and the user 'warren' were kept" in output and "/var/lib/warren" in output
    machine.run("test", "!", "-e", "/etc/warren")
    machine.run("test", "!", "-e", "/var/log/warren")

    machine.install(first)
    assert machine.asked() == ["start"]
    assert "hello" in run_with_node(["queue", "peek", "kept"])[0]


def test_upgrade_restarts_only_a_single_node_with_a_valid_configuration(small_package, packages, machine):
    first, second = small_package, packages[1]
    machine.install(first)
    machine.write("/run/active", "")
    machine.asked()
    machine.install(second)
    assert machine.asked() == ["try-restart"]

    cluster = "".join(f"cluster_formation.classic_config.nodes.{n} = warren-{n}@127.0.0.{n}\n" for n in [1, 2, 3])
    machine.write("/etc/warren/conf.d/cluster.conf", f"{cluster}cluster.secret = {'s' * 32}\n")
    assert "nodes of the cluster one at a time" in machine.install(first).replace("\n", " ")
    assert machine.asked() == []

    machine.write("/etc/warren/conf.d/wrong.conf", "no.such.key = 1\n")
    output = machine.install(second)
    assert "rejects the configuration" in output and "no.such.key" in output
    assert machine.asked() == []


def test_upgrade_does_not_restart_a_cluster_member_however_the_cluster_was_formed(small_package, machine, node):
    def service_actions_with(variables):
        assert "rejects the configuration" not in machine.configure_beside_service(variables)
        return machine.asked()

    machine.install(small_package)
    secret = {"WARREN_CLUSTER_SECRET": "s" * 32, "WARREN_MANAGEMENT_TCP_PORT": str(free_port())}
    assert service_actions_with(secret | {
        "WARREN_CLUSTER_FORMATION_PEER_DISCOVERY_BACKEND": "dns", "WARREN_CLUSTER_FORMATION_DNS_HOSTNAME": "localhost",
        "WARREN_CLUSTER_FORMATION_TARGET_CLUSTER_SIZE_HINT": "3", "WARREN_CLUSTER_ALLOW_UNENCRYPTED": "true"}) == []
    # Other nodes may have joined a node that does not answer.
    assert service_actions_with(secret) == []

    members = "cluster_formation.classic_config.nodes"
    settings = [f"cluster.secret={'s' * 32}", f"{members}.1=warren@127.0.0.1:{free_port()}"]
    initial_member = secret | {"WARREN_MANAGEMENT_TCP_PORT": str(node(*settings).http)}
    assert service_actions_with(initial_member) == ["try-restart"]
    (machine.root.parent / "joiner").mkdir()
    joiner = Node(
        machine.root.parent / "joiner", *settings, "node.name=joiner", f"{members}.2=joiner@127.0.0.1:{free_port()}")
    try:
        assert service_actions_with(initial_member) == []
    finally:
        joiner.stop()
    assert service_actions_with(initial_member) == []


def test_configuration_check_of_an_upgrade_gets_only_the_service_settings(small_package, machine):
    machine.install(small_package)
    machine.write("/usr/bin/warren", RECORDER)
    settings = {
        "WARREN_DEFAULT_PASS": "two lines\nTZ=UTC", "WARREN_CLUSTER_NAME": "-u PATH $(id) 'a' \\n",
        "RABBITMQ_NODENAME": "a=b"}
    others = {
        "PATH": "/usr/bin:/bin:/from-the-service", "LD_LIBRARY_PATH": "/from-the-service", "NOT_WARREN_X": "1",
        "OTHER": "\nWARREN_HEARTBEAT=1", "WARREN_A -i B": "1", "WARREN_A[0]": "1"}
    machine.configure_beside_service(others | settings)
    assert machine.run("cat", "/tmp/check.user") == "warren\n"
    received = dict(entry.split("=", 1) for entry in machine.run("cat", "/tmp/check.environ").split("\0") if entry)
    for set_by_the_shell in ["PWD", "OLDPWD", "SHLVL", "_"]:
        received.pop(set_by_the_shell, None)
    assert received == settings | {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    # In the administrator's session, the check could use the administrator's terminal.
    assert int(machine.run("cat", "/tmp/check.session")) != os.getsid(0)
    assert machine.asked() == ["try-restart"]

    # An entry that looks like an option is ignored as well.
    machine.configure_beside_service({"--chdir": "/no-such-directory"})
    assert machine.asked() == ["try-restart"]


def test_an_upgrade_notices_a_file_that_the_service_cannot_read(small_package, machine, node):
    machine.install(small_package)
    machine.write("/etc/warren/secret", "s" * 32)
    variables = {"WARREN_CLUSTER_SECRET_FILE": "/etc/warren/secret"}
    variables["WARREN_MANAGEMENT_TCP_PORT"] = str(node().http)
    machine.configure_beside_service(variables)
    assert machine.asked() == ["try-restart"]

    machine.run("chmod", "600", "/etc/warren/secret")
    output = machine.configure_beside_service(variables)
    assert "rejects the configuration" in output and "/etc/warren/secret" in output
    assert machine.asked() == []


def test_an_upgrade_prints_no_control_characters_from_the_service(small_package, machine):
    machine.install(small_package)
    # The second sequence is plain text, which the `echo` of dash would turn into an escape character.
    output = machine.configure_beside_service({"WARREN_HEARTBEAT": "bold\x1b[1m \\033[1m \x9b1m"})
    assert "rejects the configuration" in output and "bold" in output
    assert re.fullmatch(r"[ -~\n]*", output), repr(output)
