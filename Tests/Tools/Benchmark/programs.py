"""Finds, installs and compiles the brokers and the helper programs."""
import contextlib
import hashlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .system import run

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
PACKAGES = {"cc": "gcc", "ip": "iproute2", "iptables": "iptables", "mkfs.ext4": "e2fsprogs", "openssl": "openssl"}
# The stable releases of Debian have old versions of both peers.
SUITE, MIRROR = "forky", "http://deb.debian.org/debian"
DEBIAN_SERVER_PATHS = {"rabbitmq": "/usr/lib/rabbitmq/bin/rabbitmq-server", "nats": "/usr/sbin/nats-server"}


@dataclass(frozen=True)
class Server:
    path: Path
    # The Debian system in which it runs, if that is not the machine's.
    root: Path | None = None

    def command(self, group: int = 0) -> list[str]:
        return ["chroot", f"--userspec=0:{group}", str(self.root or "/"), str(self.path)]

    def checksum(self) -> str:
        file = self.root / "var/lib/dpkg/status" if self.root else self.path
        return hashlib.sha256(file.read_bytes()).hexdigest()[:16]

    def version(self, broker: str) -> str:
        if broker in ("rabbitmq", "classic"):
            script = Path(run("chroot", self.root or "/", "realpath", self.path).strip())
            home = (self.root or Path("/")) / script.parent.parent.relative_to("/")
            found = (plugin.name.removeprefix("rabbit-") for plugin in home.glob("plugins/rabbit-*"))
            return f"RabbitMQ {next(found, 'of unknown version')}"
        text = run(*self.command(), "--version").strip()
        if broker == "lavinmq":
            return "LavinMQ " + text.split()[-1]
        if broker.startswith("nats"):
            return "NATS " + text.split()[-1].lstrip("v")
        return f"{'other ' if broker == 'other' else ''}Warren {text}"


def shell_function(*words: str) -> None:
    subprocess.run(["bash", "-c", 'source Cluster/common.sh; "$@"', "benchmark", *words], cwd=ROOT, check=True)


def install_missing(packages: dict[str, str]) -> None:
    if missing := [package for command, package in packages.items() if not shutil.which(command)]:
        shell_function("install_packages", *missing)


def install_peers(root: Path) -> None:
    install_missing({"debootstrap": "debootstrap", "gpgv": "gpgv"})
    print(f"Installing RabbitMQ and NATS from Debian {SUITE} into {root}", flush=True)
    partial_root = root.with_name(root.name + ".incomplete")
    shutil.rmtree(partial_root, ignore_errors=True)
    # The namespaces clean up whatever the packages mount or start.
    run("unshare", "--mount", "--pid", "--fork", "--mount-proc", "debootstrap", "--variant=minbase",
        "--force-check-gpg", "--include=rabbitmq-server,nats-server", SUITE, partial_root, MIRROR, "sid")
    (partial_root / "etc/hosts").write_text(f"127.0.0.1 localhost {os.uname().nodename}\n")
    partial_root.rename(root)


def find(broker: str, path_options: dict[str, Path | None], peers: Path) -> Server:
    product = "rabbitmq" if broker == "classic" else broker.removesuffix("-sync")
    if path := path_options[product]:
        return Server(path.resolve(strict=True))
    if product == "warren":
        shell_function("eval", 'build_warren "$(fast_kind)"')
        return Server(ROOT / ".build/release/warren")
    if not peers.exists():
        install_peers(peers)
    return Server(Path(DEBIAN_SERVER_PATHS[product]), peers)


def compile_helpers(directory: Path, with_nats: bool) -> None:
    install_missing(PACKAGES | ({"go": "golang-go"} if with_nats else {}))
    for name in ("slow-disk", "slow-network", "commit-limit"):
        run("cc", "-O2", "-Wall", "-o", directory / name, HERE / f"{name}.c")
    if with_nats:
        run("go", "build", "-o", directory / "nats-load", HERE / "nats-load.go")


@contextlib.contextmanager
def mounted_in_chroots(directory: Path, servers: list[Server]) -> Iterator[None]:
    """Bind-mounts a directory, with later mounts in it, into the servers' chroots. Needs a mount namespace."""
    run("mount", "--bind", "--make-shared", directory, directory)
    for root in {server.root for server in servers if server.root}:
        for path in ("/proc", "/sys", "/dev", directory):
            os.makedirs(f"{root}{path}", exist_ok=True)
            run("mount", "--rbind", path, f"{root}{path}")
    try:
        yield
    finally:
        run("umount", "--lazy", directory)
