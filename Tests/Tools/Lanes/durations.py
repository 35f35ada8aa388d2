"""The record of how long each file of process tests takes."""
from pathlib import Path

from .options import ROOT

FILE = Path(__file__).with_name("durations")
HEADER = """\
# Seconds that each file of tests took. Tests/run orders its jobs by them, and `Tests/run --record` updates them.
# They also decide which files are short enough for the gate of continuous integration.
"""
# The estimate for a file that has no record yet.
UNKNOWN_SECONDS = 30


def read() -> dict[str, int]:
    rows = (line.split() for line in FILE.read_text().splitlines() if line.strip() and line[0] != "#")
    return {path: int(seconds) for seconds, path in rows}


def update(measured: dict[str, float]) -> None:
    rows = sorted((read() | {path: round(seconds) for path, seconds in measured.items()}).items())
    FILE.write_text(HEADER + "".join(f"{seconds} {path}\n" for path, seconds in rows if (ROOT / path).exists()))
