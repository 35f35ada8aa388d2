#!/usr/bin/env python3
"""Takes the README's screenshot of `warren local ui` during an election, on a temporary cluster.

Run it with .build/venv/bin/python. If the local cluster's ports are in use, set WARREN_PORT_OFFSET.
"""
import argparse
import contextlib
import os
import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "Support"))
from browsing import chromium
from local_cluster import ROOT, run
from local_ui import LocalPage
from single import own_build

PICTURE = ROOT / "docs/images/local-ui-election.png"
ATTEMPTS = 10
# A screenshot takes longer than a vote, so this script stops the page's polling as soon as the page shows a vote.
HOLD_AT_VOTE = """
window.observer?.disconnect()
window.outcome = null
window.observer = new MutationObserver(() => {
  const shows = selector => document.querySelector(selector)
  if (outcome || !shows("[data-role=killed]")) return
  // A slow node's reading can be older than the other's, which would show a state that never existed.
  const logs = [...document.querySelectorAll("[data-term] .raft-entries")].map(log => log.textContent)
  if (shows("[data-role=leader]")) outcome = "missed"
  else if (shows("[data-role=candidate], [data-role=pre_vote]") && shows("[data-ballot$=granted]")
    && logs[0] === logs[1]) {
    outcome = "held"
    window.fetch = () => new Promise(() => {})
  }
})
observer.observe(document.body, { subtree: true, attributes: true, childList: true })
"""


def hold_election(page: LocalPage) -> bool:
    page.operate("Heal all")
    page.until(lambda: all("term" in row for row in page.nodes().values()))
    page.choose("Delay 100 ms")
    page.await_confirms(1_000)
    page.script(HOLD_AT_VOTE)
    page.operate(f"Kill {page.leader()}")
    return page.until(lambda: page.script("return outcome")) == "held"


def take_picture(page: LocalPage) -> None:
    screen = {"width": 1280, "height": 672, "deviceScaleFactor": 1, "mobile": False}
    page.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen)
    page.prefer("light")
    page.visit()
    page.choose("Load on")
    page.await_confirms(3_000)
    if not any(hold_election(page) for _ in range(ATTEMPTS)):
        sys.exit(f"The page showed no vote in {ATTEMPTS} elections.")
    page.until(lambda: page.script("return !document.getAnimations().length"))
    page.browser.save_screenshot(PICTURE)
    print(f"Wrote {PICTURE}")


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    if (build := own_build()) in ("demo", "debug"):
        sys.exit(f"The times of a {build} build are not published; run Cluster/build --quick first.")
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        os.environ["WARREN_CLUSTER_DIR"] = directory
        cleanup.callback(run, "Cluster/down", check=False)
        run("Cluster/up", "--relay")
        run("Cluster/ui")
        browsers = chromium("--hide-scrollbars")
        page = LocalPage(next(browsers))
        cleanup.callback(next, browsers, None)
        take_picture(page)


if __name__ == "__main__":
    main()
