"""Results as Markdown."""
import html
import re
from collections.abc import Iterable
from statistics import median

from .plan import BROKERS, SECTIONS, Row, Section
from .results import Results, Run, RunFailed

MARKED_TABLE = re.compile(r"(?s)(<!-- benchmark: ([\w-]+) -->\n).*?(<!-- end -->)")
# Results within this ratio are a tie. Two brokers that both keep up with a fixed rate differ by this much.
TIE_RATIO = 0.98


def format_number(value: float, digits: int = 3) -> str:
    rounded = float(f"{value:.{digits}g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def values(row: Row, runs: list[Run]) -> list[float]:
    return [run.figures[row.figure] for run in runs if not run.failure and row.figure in run.figures]


def significant_digits(samples: list[float]) -> int:
    """A third digit means something only if several runs agree closely."""
    return 3 if len(samples) > 1 and min(samples) >= TIE_RATIO * max(samples) else 2


def formatted_median(samples: list[float]) -> str:
    return format_number(median(samples), significant_digits(samples))


def cell(row: Row, runs: list[Run]) -> str:
    if not (samples := values(row, runs)):
        return "–"
    low, high = (format_number(value, significant_digits(samples)) for value in (min(samples), max(samples)))
    return formatted_median(samples) + (f" ({low}–{high})" if low != high else "")


def omissions(subject: str, runs: list[Run], counted: int) -> list[str]:
    """A sentence about the runs that a figure leaves out, if there are any."""
    if counted == len(runs):
        return []
    reasons = join_distinct((html.escape(run.failure, quote=False) for run in runs if run.failure), "; ")
    return [f"*{subject}* leaves out {len(runs) - counted} of {len(runs)} runs on {BROKERS[runs[0].broker]}"
            + (f": {reasons}." if reasons else ".")]


def lead_factor(row: Row, broker: str, results: Results) -> float | None:
    """The factor by which Warren's median is better than the broker's, or 1 for a tie."""
    warren_values, other = (values(row, results.series(row.case.name, name)) for name in ("warren", broker))
    if not (warren_values and other and median(warren_values) and median(other)):
        return None
    factor = median(warren_values) / median(other) if row.more_is_better else median(other) / median(warren_values)
    # One outlier must not hide a large difference.
    return 1 if min(warren_values) <= max(other) and min(other) <= max(warren_values) and 0.5 < factor < 2 else factor


def is_behind(row: Row, broker: str, results: Results) -> bool:
    return (lead_factor(row, broker, results) or 1) < TIE_RATIO


def format_lead(factor: float | None) -> str:
    if not factor:
        return "–"
    return "tie" \
        if TIE_RATIO <= factor <= 1 / TIE_RATIO else f"{format_number(round(factor) if factor >= 3 else factor, 2)}×"


def row_cells(row: Row, brokers: list[str], results: Results) -> list[str]:
    cells = [row.title]
    for broker in brokers:
        text = cell(row, results.series(row.case.name, broker)) if broker in row.case.brokers else "–"
        cells.append(f"**{text}**" if is_behind(row, broker, results) else text)
    if "rabbitmq" in brokers:
        cells.append(format_lead(lead_factor(row, "rabbitmq", results)))
    return cells


def join_distinct(items: Iterable[object], separator: str) -> str:
    return separator.join(dict.fromkeys(map(str, items)))


def caption(series: list[list[Run]], page_text: str) -> str:
    """The conditions of the runs, without those that the page has stated for all its tables."""
    runs = [run for one in series for run in one]
    seconds = join_distinct((f"{run.settings['seconds']:g}" for run in runs), " or ")
    builds = {run.broker: f" ({run.build} build)" for run in runs if run.build}
    sentences = [[f"Runs: {join_distinct(sorted(map(len, series)), ' or ')}, with `--seconds {seconds}`"],
                 [run.version + builds.get(run.broker, "") for run in runs], [run.machine for run in runs]]
    unstated = (
        [one for one in parts if f"{one}," not in page_text and f"{one}." not in page_text] for parts in sentences)
    return " ".join(f"{join_distinct(parts, ', ')}." for parts in unstated if parts)


def table(section: Section, results: Results, page_text: str = "") -> str:
    """Empty if nothing in the section has been measured."""
    series = [runs for broker in section.brokers for row in section.rows
              if (runs := results.series(row.case.name, broker))]
    runs = [run for one in series for run in one]
    if not runs:
        return ""
    brokers = list(dict.fromkeys(run.broker for run in runs))
    head = ["Median (range)", *(BROKERS[broker] for broker in brokers)]
    head += ["Lead over RabbitMQ"] if "rabbitmq" in brokers else []
    lines = [head, ["---"] * len(head), *(row_cells(row, brokers, results) for row in section.rows)]
    notes = [note for row in section.rows for broker in brokers for one in [results.series(row.case.name, broker)]
             for note in omissions(row.title, one, len(values(row, one)))]
    return markdown(lines, series, notes, page_text)


def markdown(lines: list[list[str]], series: list[list[Run]], notes: list[str], page_text: str = "") -> str:
    """A table, followed by the conditions of its runs and by the notes."""
    text = "\n".join(f"| {' | '.join(cells)} |" for cells in lines)
    return "\n\n".join(filter(None, [text, caption(series, page_text), "\n".join(notes)]))


def losing_rows_table(results: Results, published: str = "") -> str:
    """Lists the rows in which another broker beats Warren, and keeps the published rows that were not remeasured.

    Returns an empty string if no other broker has been compared.
    """
    rows = [(section.title, row, [broker for broker in section.brokers if broker not in ("warren", "other")])
            for name, section in SECTIONS.items() if name != "headline" for row in section.rows]
    if not any(lead_factor(row, peer, results) for _, row, peers in rows for peer in peers):
        return ""
    lines = []
    for title, row, peers in rows:
        if not any(lead_factor(row, peer, results) for peer in peers):
            lines += [old for old in published.splitlines() if old.startswith(f"| {title} | {row.title} |")]
        elif better_peers := [peer for peer in peers if is_behind(row, peer, results)]:
            warren_values, *others = (formatted_median(values(row, results.series(row.case.name, broker))) + row.unit
                            for broker in ("warren", *better_peers))
            better = "; ".join(f"{BROKERS[peer]}: {figure}" for peer, figure in zip(better_peers, others, strict=True))
            lines.append(f"| {title} | {row.title} | {warren_values} | {better} |")
    if not lines:
        return "Warren is behind in none of the measured rows."
    return "\n".join(["| Section | Median | Warren | Ahead of Warren |", "|---|---|---|---|", *lines])


def rewrite(page: str, results: Results) -> str:
    """Replaces each marked table for which there are results.

    A section needs no mark. Without one, only its rows in which Warren is behind are published.
    """
    if slow_builds := {run.build for run in results.runs} & {"demo", "debug"}:
        raise RunFailed(f"{results.path} has runs of a {min(slow_builds)} build, whose figures are not published")

    page_text = MARKED_TABLE.sub("", page)

    def replacement(match: re.Match[str]) -> str:
        text = losing_rows_table(
            results, match[0]) if match[2] == "behind" else table(SECTIONS[match[2]], results, page_text)
        return f"{match[1]}\n{text}\n\n{match[3]}" if text else match[0]

    return MARKED_TABLE.sub(replacement, page)
