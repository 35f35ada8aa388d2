"""The register of the scenarios and their operations."""
from collections.abc import Callable
from dataclasses import dataclass
from fnmatch import fnmatchcase

from ..plan import AMQP_BROKERS, Case, Setup
from ..results import RunFailed
from .stage import Stage

Program = Callable[[Stage, int], None]


@dataclass(frozen=True)
class Scenario:
    case: Case
    program: Program
    sizes: dict[str, int]
    # The title of each operation. N stands for the size, and the time is per N unless the title names another item.
    operations: dict[str, str]


SCENARIOS: dict[Case, Scenario] = {}


def scenario(size: int, operations: dict[str, str], warren_only: bool = False) -> Callable[[Program], Program]:
    def register(program: Program) -> Program:
        brokers = ("warren", "other") if warren_only else AMQP_BROKERS
        case = Case(f"breadth:{next(iter(operations))}", brokers=brokers, setup=Setup.ALL_PROTOCOLS)
        SCENARIOS[case] = Scenario(case, program, {"small": size, "large": 10 * size}, operations)
        return program

    return register


def select(patterns: list[str]) -> dict[str, Scenario]:
    """Returns the scenario of each operation whose name matches a pattern."""
    known = {name: one for one in SCENARIOS.values() for name in one.operations}
    if unknown := [pattern for pattern in patterns if not any(fnmatchcase(name, pattern) for name in known)]:
        raise RunFailed(f"unknown operation: {', '.join(unknown)}. The operations are: {', '.join(known)}")
    return {name: one for name, one in known.items() if any(fnmatchcase(name, pattern) for pattern in patterns)}


def cases(operations: dict[str, Scenario], brokers: list[str]) -> dict[Case, list[str]]:
    return {one.case: chosen for one in operations.values()
            if (chosen := [broker for broker in one.case.brokers if broker in brokers])}
