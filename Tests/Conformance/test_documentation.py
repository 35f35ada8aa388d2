"""What the cases call a difference is one that users can read about."""
import pathlib
import re

import pytest

HERE = pathlib.Path(__file__).parent
PAGE = HERE.parents[1] / "Sources/AMQPServer/AMQPServer.docc/Differences-from-RabbitMQ.md"
REASONS = sorted({
    reason for file in HERE.glob("test_*.py") for reason in re.findall(r'\bdiffers\("([^"]+)"', file.read_text())})


@pytest.mark.parametrize("reason", REASONS)
def test_a_difference_is_explained(reason):
    assert reason in PAGE.read_text().replace("**", "")
