"""Finds the skipped tests that Tests/Tools/allowed-skips.txt does not list."""
import re
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

ALLOWED = Path(__file__).parent.with_name("allowed-skips.txt")
SWIFT_SKIP = re.compile(r"^\S+ (?:Test|Suite) (.+?) (?:skipped|was cancelled after [^:]*?)(?:\.|: (.*))$", re.MULTILINE)


def skips(report: Path) -> Iterator[tuple[str, str]]:
    """Yields the name of each skipped test, and the reason."""
    if report.suffix != ".xml":
        yield from SWIFT_SKIP.findall(report.read_text(errors="replace"))
        return
    for case in ElementTree.parse(report).iter("testcase"):
        for skip in case.iter("skipped"):
            yield f"{case.get('file')}::{case.get('name')}", skip.get("message", "")


def unlisted(report: Path) -> list[str]:
    """The report is a JUnit report of pytest (*.xml), or the log of Swift tests."""
    allowed = set(ALLOWED.read_text().splitlines())
    return [
        f"{name}: {' '.join(reason.split()) or 'no reason given'}" for name, reason in skips(report)
        if name not in allowed and name.partition("::")[0] not in allowed]
