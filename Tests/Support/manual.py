"""Reads sections and code blocks from the pages in docs/."""
import pathlib
import re
import textwrap

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"
CODE_FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


def page(name):
    return (DOCS / f"{name}.md").read_text()


def sections(name):
    """The text under each second-level heading, by its title."""
    parts = re.split(r"^## (.*)\n", page(name), flags=re.MULTILINE)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


def code_blocks(text, language):
    return [textwrap.dedent(code) for _, kind, code in CODE_FENCE.findall(text) if kind == language]


def is_documented(difference):
    text = page("differences") + sections("reference/http-api")["Differences from RabbitMQ"]
    return f"**{difference}".lower() in text.lower()
