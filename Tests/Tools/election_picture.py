#!/usr/bin/env python3
"""Takes the tutorial's screenshot of `warren local ui` during an election, on a temporary cluster.

Run it with .build/venv/bin/python. If the local cluster's ports are in use, set WARREN_PORT_OFFSET.
"""
import argparse
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "Support"))
from local_cluster import run
from local_ui import LocalPage
from pictures import light_page, save, temporary_cluster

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
    page.visit()
    page.choose("Load on")
    page.await_confirms(3_000)
    if not any(hold_election(page) for _ in range(ATTEMPTS)):
        sys.exit(f"The page showed no vote in {ATTEMPTS} elections.")
    page.until(lambda: page.script("return !document.getAnimations().length"))
    save(page, "local-ui-election.png")


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    with temporary_cluster("--relay"):
        run("Cluster/ui")
        with light_page(LocalPage, width=1280, height=672) as page:
            take_picture(page)


if __name__ == "__main__":
    main()
