"""The file of all runs."""
import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

Metrics = dict[str, float]


class RunFailed(Exception):
    pass


@dataclass
class Run:
    case: str
    broker: str
    version: str
    machine: str
    # Whatever else must be equal for two runs to be comparable, such as the seconds and the executable's checksum.
    settings: dict[str, float | str]
    date: str = ""
    figures: Metrics = field(default_factory=dict)
    failure: str = ""
    # The kind of build that a Warren server reports.
    build: str = ""

    @property
    def cluster(self) -> str:
        """Both of RabbitMQ's queue types run in one cluster."""
        return "rabbitmq" if self.broker == "classic" else self.broker

    def is_comparable_to(self, other: "Run") -> bool:
        return (self.version, self.machine, self.settings) == (other.version, other.machine, other.settings)


class Results:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.runs = [Run(**run) for run in json.loads(path.read_text())] if path.exists() else []

    def series(self, case: str, broker: str) -> list[Run]:
        return [run for run in self.runs if (run.case, run.broker) == (case, broker)]

    def begin(self, planned: Run, resume: bool) -> int:
        """Discards the earlier runs of a series, unless the series can be resumed. Returns how many runs remain."""
        earlier = self.series(planned.case, planned.broker)
        if resume and all(map(planned.is_comparable_to, earlier)):
            return len(earlier)
        self.runs = [run for run in self.runs if run not in earlier]
        return 0

    def add(self, run: Run) -> None:
        self.runs.append(run)
        temporary_file = self.path.with_name(self.path.name + ".new")
        temporary_file.write_text("[\n" + ",\n".join(json.dumps(asdict(run)) for run in self.runs) + "\n]\n")
        temporary_file.replace(self.path)
