"""The Swift client, through `warren bench`, which checks every message and times itself."""
from dataclasses import replace
from functools import partial

from .. import loads
from ..plan import Case
from .scenarios import scenario
from .stage import Stage


def drain(stage: Stage, size: int, name: str, options: str) -> None:
    case = Case(name, options, backlog=size)
    figures = loads.measure(replace(stage.driver, seconds=1), stage.subject, case)
    stage.samples[f"{name}-publish"] = [{"us": 1e6 / figures["confirmed_per_s"]}]
    stage.samples[f"{name}-consume"] = [{"us": 1e6 / figures["drained_per_s"]}]


for name, size, title, options in [("swift", 2_000, "100 bytes", "--size 100 --window 1000"),
                                   ("swift-large", 20, "256 KiB", "--size 262144 --window 20 --prefetch 20")]:
    scenario(size, {f"{name}-publish": f"N messages of {title}", f"{name}-consume": "consume and acknowledge them"})(
        partial(drain, name=name, options=options))
