"""Results as Markdown."""
import html
import re
from collections.abc import Iterable
from statistics import median

from .plan import BROKERS, SECTIONS, Row, Section
from .results import Results, Run, RunFailed

MARKED = re.compile(r"(?s)(<!-- benchmark: ([\w-]+) -->\n).*?(<!-- end -->)")
# Two brokers that both keep up with a fixed rate differ by this much.
TIE = 0.98


def number(value: float) -> str:
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def values(row: Row, runs: list[Run]) -> list[float]:
    return [run.figures[row.figure] for run in runs if not run.failure]


def cell(row: Row, runs: list[Run]) -> str:
    parts = []
    if found := values(row, runs):
        low, high = number(min(found)), number(max(found))
        parts.append(number(median(found)) + (f" ({low}–{high})" if low != high else ""))
    if len(found) < len(runs):
        parts.append(f"{len(runs) - len(found)} of {len(runs)} failed")
    return ", ".join(parts) or "not measured"


def lead(row: Row, broker: str, results: Results) -> float | None:
    """The factor by which Warren's median is better than the broker's."""
    own, other = (values(row, results.series(row.case.name, name)) for name in ("warren", broker))
    if not (own and other and median(own) and median(other)):
        return None
    return median(own) / median(other) if row.more_is_better else median(other) / median(own)


def is_behind(row: Row, broker: str, results: Results) -> bool:
    return (lead(row, broker, results) or 1) < TIE


def line(row: Row, brokers: list[str], results: Results) -> list[str]:
    cells = [row.title]
    for broker in brokers:
        text = cell(row, results.series(row.case.name, broker)) if broker in row.case.brokers else "–"
        cells.append(f"**{text}**" if is_behind(row, broker, results) else text)
    if "rabbitmq" in brokers:
        factor = lead(row, "rabbitmq", results)
        cells.append(f"{number(factor)}×" if factor else "–")
    return cells


def distinct(items: Iterable[object], separator: str) -> str:
    return separator.join(dict.fromkeys(map(str, items)))


def table(section: Section, results: Results) -> str:
    """Empty if nothing in the section has been measured."""
    series = [runs for broker in section.brokers for row in section.rows
              if (runs := results.series(row.case.name, broker))]
    runs = [run for one in series for run in one]
    if not runs:
        return ""
    brokers = list(dict.fromkeys(run.broker for run in runs))
    head = ["Median (range)", *(BROKERS[broker] for broker in brokers)]
    head += ["Lead over RabbitMQ"] if "rabbitmq" in brokers else []
    lines = [head, ["---"] * len(head), *(line(row, brokers, results) for row in section.rows)]
    seconds = distinct((f"{run.settings['seconds']:g}" for run in runs), " or ")
    builds = {run.broker: f" ({run.build} build)" for run in runs if run.build}
    versions = distinct((run.version + builds.get(run.broker, "") for run in runs), ", ")
    caption = (f"Runs: {distinct(sorted(map(len, series)), ' or ')}, with `--seconds {seconds}`. "
               f"{versions}. {distinct((run.machine for run in runs), '; ')}.")
    failures = distinct((f"- `{run.case}` failed on {BROKERS[run.broker]}: {html.escape(run.failure, quote=False)}"
                         for run in runs if run.failure), "\n")
    return "\n\n".join(filter(None, ["\n".join(f"| {' | '.join(cells)} |" for cells in lines), caption, failures]))


def behind(results: Results) -> str:
    """Lists the rows in which a peer's median is better than Warren's. Empty if no peer has been compared."""
    peers = [broker for broker in BROKERS if broker not in ("warren", "other")]
    rows = [(name, row) for name, section in SECTIONS.items() if name != "headline" for row in section.rows]
    if not any(lead(row, peer, results) for _, row in rows for peer in peers):
        return ""
    lines = []
    for name, row in rows:
        if ahead := [peer for peer in peers if is_behind(row, peer, results)]:
            own, *others = (number(median(values(row, results.series(row.case.name, broker))))
                            for broker in ("warren", *ahead))
            better = "; ".join(f"{BROKERS[peer]}: {figure}" for peer, figure in zip(ahead, others, strict=True))
            lines.append(f"| {name} | {row.title} | {own} | {better} |")
    if not lines:
        return "Warren is behind in none of the measured rows."
    return "\n".join(["| Section | Median | Warren | Ahead of Warren |", "|---|---|---|---|", *lines])


def rewrite(page: str, results: Results) -> str:
    """Replaces each marked table for which there are results."""
    if slow := {run.build for run in results.runs} & {"demo", "debug"}:
        raise RunFailed(f"{results.path} has runs of a {min(slow)} build, whose figures are not published")

    def replacement(match: re.Match[str]) -> str:
        text = behind(results) if match[2] == "behind" else table(SECTIONS[match[2]], results)
        return f"{match[1]}\n{text}\n\n{match[3]}" if text else match[0]

    return MARKED.sub(replacement, page)
