"""The jobs of the part `simulation`: seeds, scenarios, planted bugs and models."""
import os
import re
import uuid
from collections.abc import Iterator
from dataclasses import dataclass

from . import core
from .commands import git, output_of
from .jobs import Job, Outcome, Script, SimulatorJob
from .options import ROOT, Options, die

PLANTED_SEEDS = ROOT / "Tests/Tools/planted-seeds.txt"
PLANTED_LATE = ROOT / "Tests/Tools/planted-late.txt"
# The simulator's option, the last seed by default and with --long, and the simulated time.
WORKLOADS = [
    ("operator", 10, 300, "20s"), ("streams", 4, 12, "20s"), ("shovels", 5, 10, "15s"), ("mqtt", 4, 16, "15s"),
    ("amqp10", 4, 12, "20s"), ("transactions", 4, 12, "15s"), ("work-queues", 4, 16, "15s"),
    ("single-messages", 4, 16, "10s"), ("shards=4", 4, 16, "20s"), ("applications", 4, 16, "15s"),
    ("mixed-releases", 5, 100, "15s")]
# Clusters with zones, growth and self-healing: their sizes, the last seed by default and with --long, and options.
CLUSTERS = [("5..9", 2, 300, ""), ("9", 1, 12, "--shards 3"), ("31", 1, 100, "")]


@dataclass
class PlantedBug(Job):
    """Passes if one of 300 seeds violates the invariant that the planted bug should break."""
    bug: str = ""
    known_seed: str | None = None
    is_caught_late: bool = False

    def run(self) -> Outcome:
        # The recorded seed runs first, briefly and then longer, because some invariants are checked only at the end.
        shortcuts = [] if self.is_caught_late else [f"--seed {self.known_seed or 1} --for 8s"]
        shortcuts += [f"--seed {self.known_seed} --for 60s"] if self.known_seed else []
        if any(self.execute(self.command + shortcut.split()) == 0 for shortcut in shortcuts):
            return Outcome(1)
        self.command = self.command + "--seeds 1..300 --for 60s".split()
        if self.execute(self.command) != 0:
            return self.failed(5)
        is_new_seed = self.known_seed or self.catching_seed() > 3
        return Outcome(
            1, log_excerpt=[f"for {PLANTED_SEEDS.name}: {self.bug} {self.catching_seed()}"] if is_new_seed else [])

    def catching_seed(self) -> int:
        return int(re.findall(r"(?m)^seed (\d+) caught", self.text())[0])


def record_seeds(bugs: list[PlantedBug]) -> None:
    header = [line for line in PLANTED_SEEDS.read_text().splitlines() if line.startswith("#")]
    rows = sorted(f"{job.bug} {job.catching_seed()}" for job in bugs if job.catching_seed() > 1)
    PLANTED_SEEDS.write_text("\n".join(header + rows) + "\n")


def read_table(text: str) -> dict[str, str]:
    return dict(line.split() for line in text.splitlines() if line.strip() and not line.startswith("#"))


class Simulation:
    def __init__(self, options: Options) -> None:
        self.options = options
        binary = os.environ.get("WARREN_BINARY")
        self.simulator = [binary, "simulate"] if binary else [str(options.built / "warren-simulator")]

    def jobs(self) -> list[Job]:
        options = self.options
        if options.stage == "core" or (options.debug and not options.long):
            # A small set, because the build may be unoptimized.
            return [self.seeds("seeds", f"--seeds {options.seeds or core.SEEDS} --for 8s"),
                    *self.planted([core.PLANTED_BUG])]
        jobs = list(self.plain_seeds())
        if not options.seeds:
            # The models take minutes on one processor, so they go first.
            jobs = [Script("check-models", ["Tests/check-models"]), *jobs, *self.workloads(),
                    *self.new_seeds(git("rev-parse", "HEAD") or uuid.uuid4().hex),
                    *self.scenarios(shards=1), *self.scenarios(shards=3)]
        bugs = output_of([*self.simulator, "--list-bugs"]).split() or die("the simulator lists no planted bugs")
        late_bugs = {} if options.long or options.record else read_table(PLANTED_LATE.read_text())
        return jobs + self.planted(
            [bug for bug in bugs if late_bugs.get(bug) != "long"
             and (bug != core.PLANTED_BUG or options.stage != "rest")])

    def seeds(self, name: str, arguments: str) -> SimulatorJob:
        return SimulatorJob(f"simulation-{name}", self.simulator + arguments.split())

    def plain_seeds(self) -> Iterator[Job]:
        determinism_seeds = self.options.seeds or "1..40"
        if not self.options.seeds and not self.options.long:
            determinism_seeds = "3..4"
            yield self.seeds("5..10", "--seeds 5..10 --for 30s")
        for part in split_seed_range(determinism_seeds, len(os.sched_getaffinity(0))):
            yield self.seeds(part, f"--seeds {part} --for 30s --check-determinism")

    def workloads(self) -> Iterator[Job]:
        """The default run begins with seed 3: the unit tests begin with seed 1, and some faults and clients come only
        with every third or fourth seed. Checking determinism runs a seed twice, so it checks only one."""
        long = self.options.long
        for name, last, last_if_long, time in WORKLOADS:
            if long:
                yield self.seeds(name, f"--{name} --for {time} --seeds 1..{last_if_long} --check-determinism")
            else:
                yield self.seeds(name, f"--{name} --for {time} --seeds 4..{last}")
                yield self.seeds(f"{name}-3", f"--{name} --for {time} --seed 3 --check-determinism")
        for nodes, last, last_if_long, extra_options in CLUSTERS:
            last = last_if_long if long else last
            yield self.seeds(f"nodes-{nodes}", f"--nodes {nodes} --seeds 1..{last} --for 8s {extra_options}")
        yield self.seeds("amqp10-kills", f"--amqp10 --kill-leader 20 --seeds {'1..4' if long else '2..2'} --for 5s")

    def new_seeds(self, commit: str) -> Iterator[Job]:
        """Seeds that the commit's hash selects, so that each commit tries situations that no other has tried."""
        first, count = 1000 + int(commit[:8], 16), 20 if self.options.long else 1
        yield self.seeds("new", f"--seeds {first}..{first + 3 * count - 1} --for 20s")
        for number, (name, _, _, time) in enumerate(WORKLOADS):
            if self.options.long or (first + number) % 4 == 0:
                yield self.seeds(f"new-{name}", f"--{name} --for {time} --seeds {first}..{first + count - 1}")

    def scenarios(self, shards: int) -> Iterator[Job]:
        """A scenario fails unless it reaches its coverage point. By default, every second one has several shards."""
        first = 1 if shards > 1 else 2
        names, last = output_of([*self.simulator, "--list-scenarios"]).split(), first + 3
        if not self.options.long:
            names, last = names[first - 1::2], first
        for name in names:
            yield self.seeds(
                f"scenario-{name}-{shards}", f"--scenario {name} --shards {shards} --for 1s --seeds {first}..{last}")

    def planted(self, bugs: list[str]) -> list[Job]:
        known_seeds, late_bugs = read_table(PLANTED_SEEDS.read_text()), read_table(PLANTED_LATE.read_text())
        return [
            PlantedBug(f"planted-{bug}", [*self.simulator, "--plant", bug], bug=bug,
                       known_seed=known_seeds.get(bug), is_caught_late=bug in late_bugs,
                       seconds=60 if bug in late_bugs else 10) for bug in bugs]


def split_seed_range(seeds: str, count: int) -> list[str]:
    """Divides A..B among processors. Any other text is left for the simulator to accept or refuse."""
    bounds = re.fullmatch(r"([1-9][0-9]*)\.\.([1-9][0-9]*)", seeds)
    if not bounds or int(bounds[1]) > int(bounds[2]):
        return [seeds]
    first, last = int(bounds[1]), int(bounds[2])
    size = (last - first) // count + 1
    return [f"{start}..{min(start + size - 1, last)}" for start in range(first, last + 1, size)]
