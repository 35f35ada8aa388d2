"""What tests need from the operating system: root, mounts, clocks and processes."""
import os

import pytest

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="mounts, packet filters and namespaces need root")
FAKETIME = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1"


def wrong_clock(shift):
    """The environment of a node whose time of day is off by `shift`, such as "-1h"; its monotonic clock is right."""
    return {"LD_PRELOAD": FAKETIME, "FAKETIME": shift, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
