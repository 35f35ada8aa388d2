"""Reads sections and code blocks from the pages in docs/."""
import pathlib
import re
import textwrap

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"
ANSWERS = DOCS / "reference/http-api-differences.md"
FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


def page(name):
    return (DOCS / f"{name}.md").read_text()


def sections(name):
    """The text under each second-level heading, by its title."""
    parts = re.split(r"^## (.*)\n", page(name), flags=re.MULTILINE)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


def blocks(text, language):
    return [textwrap.dedent(code) for _, kind, code in FENCE.findall(text) if kind == language]


def is_documented(difference):
    return f"**{difference}".lower() in (page("differences") + ANSWERS.read_text()).lower()
