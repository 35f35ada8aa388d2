"""What tests need from the operating system: root, mounts, clocks and processes."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess

import pytest

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="mounts, packet filters and namespaces need root")
FAKETIME = f"/usr/lib/{os.uname().machine}-linux-gnu/faketime/libfaketime.so.1"


def preloading(source, directory):
    """Compiles a C file below Tests into `directory`, and returns an environment that preloads it."""
    path = pathlib.Path(__file__).parents[1] / source
    library = directory / f"{path.stem}.so"
    subprocess.run([shutil.which("clang") or "cc", "-shared", "-fPIC", "-o", library, path, "-ldl"], check=True)
    return os.environ | {"LD_PRELOAD": str(library)}


def skewed_clock_environment(shift):
    """The environment of a node whose time of day is off by `shift`, such as "-1h"; its monotonic clock is right."""
    return {"LD_PRELOAD": FAKETIME, "FAKETIME": shift, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


@contextlib.contextmanager
def mounted(directory, *source, umount="--quiet", check=False):
    """Mounts `source` during the block. `umount` is an option for that command, which must succeed if `check`."""
    directory.mkdir(exist_ok=True)
    subprocess.run(["mount", *source, directory], check=True)
    try:
        yield directory
    finally:
        subprocess.run(["umount", umount, directory], check=check)


def write_script(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def peak_memory(node):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10
