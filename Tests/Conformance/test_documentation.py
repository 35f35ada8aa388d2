"""Every difference from RabbitMQ that a case names is in the manual."""
import pathlib
import re

import pytest

from manual import is_documented

HERE = pathlib.Path(__file__).parent
REASONS = sorted({
    reason for file in HERE.glob("test_*.py") for reason in re.findall(r'\bdiffers\("([^"]+)"', file.read_text())})


@pytest.mark.parametrize("reason", REASONS)
def test_a_difference_is_explained(reason):
    assert is_documented(reason)
