"""Distributes the tests that use real processes over parallel lanes, and reports how long they took.

usage: lanes.py plan LANES SUITE... [--except FILE...]
                                      prints one pytest run a line: LANE SUITE NETWORK PATH...
       lanes.py slowest REPORT...     prints the slowest tests of these JUnit reports
       lanes.py record REPORT...      updates the file `durations` from these reports

Tests/run calls this from the top of the repository.
"""
import collections
import sys
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

DURATIONS = Path(__file__).with_name("durations")
HEADER = """\
# Seconds that each file of tests took. Tests/run balances its lanes by them, and `Tests/run --record` updates them.
# A missing or outdated line only makes the lanes less even.
"""
# The estimate for a file that has no record yet.
UNKNOWN_SECONDS = 30
# This suite runs its cases in parallel by itself and writes one table of results, so it is never split.
CONFORMANCE = "Tests/Conformance"


def recorded() -> dict[str, int]:
    rows = (line.split() for line in DURATIONS.read_text().splitlines() if line.strip() and line[0] != "#")
    return {path: int(seconds) for seconds, path in rows}


def units(suite: str) -> list[str]:
    """Returns the parts of a suite that may run in different lanes."""
    folder = f"Tests/{suite.capitalize()}"
    return [folder] if folder == CONFORMANCE else files(folder)


def files(folder: str) -> list[str]:
    return sorted(str(path) for path in Path(folder).rglob("test_*.py"))


def needs_host_network(unit: str) -> bool:
    """Tests that download a Debian package would be skipped in a network namespace of their own."""
    return unit == CONFORMANCE or "from debian_packages import" in Path(unit).read_text()


def plan(count: int, suites: list[str], excepted: list[str]) -> Iterator[str]:
    """Gives the longest remaining unit to the shortest lane. Only the first lane uses the host's ports."""
    durations = collections.defaultdict(lambda: UNKNOWN_SECONDS, recorded())
    suite_of = {unit: suite for suite in suites for unit in units(suite) if unit not in excepted}
    lanes: list[list[str]] = [[] for _ in range(count)]
    for unit in sorted(suite_of, key=lambda unit: (not needs_host_network(unit), -durations[unit])):
        shortest = min(lanes, key=lambda lane: sum(durations[each] for each in lane))
        (lanes[0] if needs_host_network(unit) else shortest).append(unit)
    for number, lane in enumerate(lanes, 1):
        for suite in suites:
            if paths := sorted(unit for unit in lane if suite_of[unit] == suite):
                network = "host" if any(map(needs_host_network, paths)) else "own"
                if paths == [CONFORMANCE] and excepted:
                    paths = [file for file in files(CONFORMANCE) if file not in excepted]
                yield f"{number} {suite} {network} {' '.join(paths)}"


def cases(report: str) -> Iterator[tuple[str, str, float]]:
    """Yields the file, name and seconds of each test, including its fixtures."""
    for case in ElementTree.parse(report).iter("testcase"):
        yield case.get("file", ""), case.get("name", ""), float(case.get("time", 0))


def slowest(reports: list[str]) -> Iterator[str]:
    every = sorted((case for report in reports for case in cases(report)), key=lambda case: -case[2])
    for path, name, seconds in every[:15]:
        yield f"{seconds:6.0f} s  {path}::{name}"


def record(reports: list[str]) -> None:
    measured: dict[str, float] = collections.defaultdict(float)
    for report in reports:
        for path, _, seconds in cases(report):
            if path.startswith(CONFORMANCE):
                measured[CONFORMANCE] += float(ElementTree.parse(report).getroot()[0].get("time", 0))
                break
            measured[path] += seconds
    durations = recorded() | {path: round(seconds) for path, seconds in measured.items()}
    lines = (f"{seconds} {path}\n" for path, seconds in sorted(durations.items()) if Path(path).exists())
    DURATIONS.write_text(HEADER + "".join(lines))


def main(arguments: list[str]) -> None:
    match arguments:
        case ["plan", count, *words]:
            end = words.index("--except") if "--except" in words else len(words)
            print(*plan(int(count), words[:end], words[end + 1:]), sep="\n")
        case ["slowest", *reports]:
            print(*slowest(reports), sep="\n")
        case ["record", *reports]:
            record(reports)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
