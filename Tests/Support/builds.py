"""Finds a broker's kind of build, which every measurement must report. Standard library only."""
import re

from wire import HEADER, Wire

FASTER_BUILD_OPTION = {"debug": "--quick", "demo": "--quick", "quick": "--full"}


def build_at(port):
    """The kind of build of the broker at this AMQP port. It is empty for other brokers and for older releases."""
    wire = Wire(port)
    with wire.socket:
        wire.send(HEADER)
        found = re.search(rb"\x05buildS\0\0\0(.)", start := wire.frame()[2], re.DOTALL)
    return start[found.end():][:found[1][0]].decode() if found else ""


def remark(build):
    advice = f" 'Cluster/build {FASTER_BUILD_OPTION[build]}' makes a faster one." \
        if build in FASTER_BUILD_OPTION else ""
    return f"The broker is a {build} build.{advice}" if build else "The broker does not report its kind of build."


def names_the_build(output):
    """Whether the output names the broker's kind of build and, for a slow build, how to get a faster one."""
    return re.search(
        r"The broker is a (full build\.|quick build, |(demo|debug) build, [^']* 'Cluster/build --quick' makes)",
        " ".join(output.split()))
