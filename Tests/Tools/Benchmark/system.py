"""The machine, its processes and its mounts."""
import contextlib
import ctypes
import glob
import os
import re
import resource
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from .results import RunFailed

CLONE_NEWNS, CLONE_NEWNET = 0x2_0000, 0x4000_0000


def run(*words: object, feed: str = "") -> str:
    done = subprocess.run(list(map(str, words)), input=feed, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RunFailed(f"{words[0]} failed: {(done.stderr or done.stdout)[-1000:]}")
    return done.stdout


def isolate() -> None:
    """Gives this process its own network and mounts, so that no port, filter rule or mount affects the machine."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create namespaces")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    files = min(65_536, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    os.environ["no_proxy"] = "127.0.0.1"


def describe_machine(directory: Path) -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    file_system = run("findmnt", "--noheadings", "--output", "FSTYPE", "--target", directory).split()[-1]
    return (f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else os.uname().machine}), {memory:.0f} GiB, "
            f"{file_system}, Linux {os.uname().release.partition('-')[0]}")


def proc_counter(processes: list[int], file: str, name: str) -> int:
    """The sum of a line of /proc/PID/io or /proc/PID/status."""
    return sum(int(Path(f"/proc/{process}/{file}").read_text().partition(f"\n{name}:")[2].split()[0])
               for process in processes)


def cpu_seconds(processes: list[int]) -> float:
    """Reads the clocks that clock_getcpuclockid(3) would name, because /proc counts only hundredths of a second."""
    return sum(time.clock_gettime(~process << 3 | 2) for process in processes)


def connections(process: int) -> list[tuple[int, int]]:
    """Local and remote TCP ports. Warren's heartbeat thread has its own descriptor table, which `ss -p` misses."""
    targets = set()
    for descriptor in glob.glob(f"/proc/{process}/task/*/fd/*"):
        with contextlib.suppress(FileNotFoundError):
            targets.add(os.readlink(descriptor))
    found = re.findall(r":(\d+) +\S+:(\d+) .*ino:(\d+)", run("ss", "-Htne"))
    return [(int(local_port), int(remote_port)) for local_port, remote_port, inode in found
            if f"socket:[{inode}]" in targets]


def await_idle(processes: list[int], directory: Path, seconds: int = 20) -> None:
    """Waits a while until the brokers have finished the work left over from a run, and then syncs their files."""
    for _ in range(5 * seconds):
        before = cpu_seconds(processes)
        time.sleep(0.2)
        if cpu_seconds(processes) - before < 0.025:
            break
    run("sync", "--file-system", directory)


@contextlib.contextmanager
def background(*words: object, output: Path) -> Iterator[subprocess.Popen[bytes]]:
    with output.open("wb") as log, subprocess.Popen(
            list(map(str, words)), stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def trusting_authority(authority: Path) -> Iterator[None]:
    """Replaces the system's CA bundle within the mount namespace, because `warren bench` trusts only that bundle."""
    bundle = "/etc/ssl/certs/ca-certificates.crt"
    run("mount", "--bind", authority, bundle)
    try:
        yield
    finally:
        run("umount", "--lazy", bundle)


@contextlib.contextmanager
def loop_device_disk(directory: Path) -> Iterator[None]:
    image = directory.with_suffix(".img")
    run("mkfs.ext4", "-q", image, "4G")
    directory.mkdir()
    run("mount", "-o", "loop", image, directory)
    try:
        (directory / "lost+found").rmdir()
        yield
    finally:
        run("umount", "--lazy", directory)
