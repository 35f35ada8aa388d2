#!/usr/bin/env python3
"""Writes each command's summary from the program's help above its example in docs/reference/commands.md."""
import argparse
import difflib
import json
import pathlib
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/commands.md"
COMMENT = "    # "
EXAMPLE = "    warren "

Words = tuple[str, ...]


def summaries(command: dict[str, Any], words: Words = ()) -> Iterator[tuple[Words, str]]:
    """Yields the words that call each command, and the first sentence of its help."""
    subcommands = command.get("subcommands", [])
    if not subcommands:
        yield words, command["abstract"].partition(". ")[0].removesuffix(".") + "."
    for subcommand in subcommands:
        yield from summaries(subcommand, (*words, subcommand["commandName"]))


def annotated(lines: list[str], known: dict[Words, str]) -> Iterator[str]:
    """Yields the page's lines, with a new comment above each example."""
    for line in lines:
        if line.startswith(EXAMPLE) and not line.startswith(EXAMPLE + "--"):
            words = tuple(line.split()[1:])
            summary = known.get(words[:2]) or known.get(words[:1])
            if summary is None:
                sys.exit(f"{PAGE}: unknown command: {line.strip()}")
            yield f"{COMMENT}{summary}\n"
        if not line.startswith(COMMENT):
            yield line


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", nargs="?", default=ROOT / ".build/release/warren", help="the warren executable")
    parser.add_argument("--check", action="store_true", help="change nothing, and fail if the page is out of date")
    options = parser.parse_args()
    dump = json.loads(subprocess.check_output([options.binary, "--experimental-dump-help"]))
    old = PAGE.read_text().splitlines(keepends=True)
    new = list(annotated(old, dict(summaries(dump["command"]))))
    if not options.check:
        PAGE.write_text("".join(new))
    elif new != old:
        changes = "".join(difflib.unified_diff(old, new, "page", "program"))
        sys.exit(f"{changes}{PAGE} is out of date: run Tests/Tools/command_reference.py")


if __name__ == "__main__":
    main()
