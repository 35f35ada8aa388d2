#!/usr/bin/env python3
"""Takes the README's screenshot of the report of `warren measure`, on a temporary cluster.

Run it with .build/venv/bin/python on an idle machine. If the local cluster's ports are in use, set WARREN_PORT_OFFSET.
"""
import argparse
import os
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "Support"))
from browsing import Page
from local_cluster import ROOT, run
from pictures import light_page, resize, save, temporary_cluster
from single import BINARY

WIDTH = 1100


def take_picture(report: pathlib.Path) -> None:
    """Shows all that precedes the collapsed details, which includes any warning about an overloaded machine."""
    with light_page(Page, WIDTH, height=800) as page:
        page.browser.get(report.as_uri())
        resize(page, WIDTH, int(page.find("details").rect["y"]))
        save(page, "measure-report.png")


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    with temporary_cluster("--no-relay") as directory:
        report = directory / "run.html"
        script = re.search(r"(?s)<<'END'\n(.*?)END", (ROOT / "README.md").read_text())[1]
        (directory / "my-faults").write_text(script)
        os.environ["PATH"] = f"{pathlib.Path(BINARY).parent}:{os.environ['PATH']}"
        print(run("Chaos/measure", "--report", report, "--", "sh", "-e", directory / "my-faults").stdout)
        take_picture(report)


if __name__ == "__main__":
    main()
