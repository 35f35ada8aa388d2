"""The results of the operations as Markdown."""
from statistics import median

from ..plan import AMQP_BROKERS, BROKERS
from ..results import Results
from ..tables import format_number, markdown, omissions
from .scenarios import Scenario

LEGEND = ("Times are medians in µs per item, at the large size unless the column says otherwise. Growth is the time "
          "per item at the large size over that at the small one. CPU is the sum over the nodes, and Client is the "
          "CPU time of Warren's client. A ratio above 1 means that Warren is slower.")


def row_cells(name: str, scenario: Scenario, peers: list[str], results: Results) -> list[str]:
    def figure(broker: str, label: str, kind: str = "us") -> float | None:
        key, runs = f"{name} {label} {kind}", results.series(scenario.case.name, broker)
        return median(samples) if (samples := [run.figures[key] for run in runs if key in run.figures]) else None

    def ratio(one: float | None, other: float | None) -> float | None:
        return one / other if one and other else None

    small, large, cpu = figure("warren", "small"), figure("warren", "large"), figure("warren", "large", "cpu_us")
    numbers = [small, large, ratio(large, small), cpu, ratio(cpu, figure("warren", "small", "cpu_us")),
               figure("warren", "large", "client_us")]
    for peer in peers:
        numbers += [figure(peer, "large"), figure(peer, "large", "cpu_us"), ratio(large, figure(peer, "large"))]
    return [f"`{name}`: {scenario.operations[name]}", f"{scenario.sizes['large']:,}",
            *("–" if number is None else format_number(number, 2) for number in numbers)]


def table(operations: dict[str, Scenario], results: Results) -> str:
    series = [runs for broker in AMQP_BROKERS for case in dict.fromkeys(one.case for one in operations.values())
              if (runs := results.series(case.name, broker))]
    if not series:
        return "Not measured:" + "".join(f"\n- `{name}`: {one.operations[name]}" for name, one in operations.items())
    peers = list(dict.fromkeys(runs[0].broker for runs in series if runs[0].broker != "warren"))
    head = ["Operation", "Large N", "Small", "Large", "Growth", "CPU", "CPU growth", "Client"]
    head += [title for peer in peers for title in (BROKERS[peer], "Its CPU", "Ratio")]
    rows = [row_cells(name, scenario, peers, results) for name, scenario in operations.items()]
    notes = [note for runs in series for note in omissions(runs[0].case, runs, sum(not run.failure for run in runs))]
    return f"{LEGEND}\n\n{markdown([head, ['---'] * len(head), *rows], series, notes)}"
