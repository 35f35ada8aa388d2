"""What the scripts for the manual's screenshots share."""
import contextlib
import os
import pathlib
import sys
import tempfile
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "Support"))
from browsing import Page, chromium
from local_cluster import ROOT, run
from single import own_build

IMAGES = ROOT / "docs/images"


@contextlib.contextmanager
def temporary_cluster(*options: str) -> Iterator[pathlib.Path]:
    """Starts the local cluster with these options of Cluster/up, and yields its directory."""
    if (build := own_build()) in ("demo", "debug"):
        sys.exit(f"The times of a {build} build are not published; run Cluster/build --quick first.")
    with tempfile.TemporaryDirectory() as directory:
        os.environ["WARREN_CLUSTER_DIR"] = directory
        try:
            run("Cluster/up", *options)
            yield pathlib.Path(directory)
        finally:
            run("Cluster/down", check=False)


@contextlib.contextmanager
def light_page(kind: type[Page], width: int, height: int) -> Iterator[Page]:
    browsers = chromium("--hide-scrollbars")
    page = kind(next(browsers))
    try:
        resize(page, width, height)
        page.prefer("light")
        yield page
    finally:
        next(browsers, None)


def resize(page: Page, width: int, height: int) -> None:
    screen = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
    page.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen)


def save(page: Page, name: str) -> None:
    page.browser.save_screenshot(IMAGES / name)
    print(f"Wrote {IMAGES / name}")
