"""A pytest plugin that saves the nodes' logs when a test fails, because the next fresh cluster deletes them."""
import contextlib
import itertools
import os
import pathlib
import re
import shutil
import time

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Some tests have a copy of the repository or of the machine among their temporary files.
LOG_AND_SETTINGS_GLOBS = ["*/" * depth + name for depth in range(4) for name in ["log", "*.log", "*.conf"]]
MAX_FILES = 200


def pytest_addoption(parser):
    parser.addoption("--keep-logs", type=pathlib.Path, help="directory for the nodes' logs and settings of failures")


def logs_and_settings(folder):
    found = (path for pattern in LOG_AND_SETTINGS_GLOBS for path in sorted(folder.glob(pattern)) if path.is_file())
    return list(itertools.islice(found, MAX_FILES))


def format_utc(seconds):
    return f"{time.strftime('%T', time.gmtime(seconds))}.{int(seconds % 1 * 1000):03}"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if not report.failed:
        return report
    report.sections.append(
        ("Time", f"The {report.when} ran from {format_utc(report.start)} to {format_utc(report.stop)} UTC."))
    folders = {"cluster": pathlib.Path(os.environ.get("WARREN_CLUSTER_DIR", ROOT / ".cluster"))}
    if factory := getattr(item, "funcargs", {}).get("tmp_path_factory"):
        folders["temporary"] = factory.getbasetemp()
    keep_directory = item.config.getoption("--keep-logs")
    for name, folder in folders.items():
        for file in logs_and_settings(folder):
            # The nodes are still running, and the test may have broken their files on purpose.
            with contextlib.suppress(OSError):
                if name == "cluster" and file.match("node-*/log"):
                    lines = file.read_text(errors="replace").splitlines()[-30:]
                    report.sections.append((f"{file.parent.name} in its log", "\n".join(line[:300] for line in lines)))
                if keep_directory:
                    copy = keep_directory / re.sub(r"[^\w.-]+", "_", item.name)[:100] / name / file.relative_to(folder)
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(file, copy)
    return report
