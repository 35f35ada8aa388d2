"""Every difference from RabbitMQ that a case names is in the manual."""
import pathlib
import re

import pytest

HERE = pathlib.Path(__file__).parent
PAGE = HERE.parents[1] / "docs/differences.md"
REASONS = sorted({
    reason for file in HERE.glob("test_*.py") for reason in re.findall(r'\bdiffers\("([^"]+)"', file.read_text())})


def is_documented(difference):
    return f"**{difference}".lower() in PAGE.read_text().lower()


@pytest.mark.parametrize("reason", REASONS)
def test_a_difference_is_explained(reason):
    assert is_documented(reason)
