"""Compares the answers of the management API with those that RabbitMQ gave in the same states.

To record RabbitMQ's answers again, run this file with `--record` against a RabbitMQ whose
`collect_statistics_interval` is 500.
"""
import json
import pathlib
import time

import pytest
from api_answers import covers, differences, flatten_members, read_list
from api_scenario import Scenario
from manual import is_documented

HERE = pathlib.Path(__file__).parent
RECORD = HERE / "management-answers-rabbitmq.json"
REVIEWED_DIFFERENCES = read_list(HERE / "management-differences.txt")


def read(scenario):
    answers, aliases = scenario.reads()
    return {name: flatten_members(name, answer, aliases) for name, answer in answers.items()}


def change(scenario):
    return {name + " (later)" * name.startswith("GET"): flatten_members(name, answer, {})
            for name, answer in scenario.changes().items()}


def unreviewed_differences(found):
    return [row for row in found if not any(covers(entry, *row[:2]) for entry in REVIEWED_DIFFERENCES)]


def record(broker):
    with Scenario(broker) as scenario:
        # RabbitMQ collects its statistics periodically, and gives no sign when they are complete.
        time.sleep(12)
        answers = read(scenario) | change(scenario)
    lines = [f" {json.dumps(name)}: {json.dumps(found, ensure_ascii=False)}" for name, found in answers.items()]
    RECORD.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def test_answers_differ_only_as_reviewed(broker, http, request):
    if not broker.is_warren:
        return record(broker) if request.config.option.record else pytest.skip("RabbitMQ is the reference")
    expected = json.loads(RECORD.read_text())
    with Scenario(broker) as scenario:
        # Retry, because the statistics lag by a few seconds.
        deadline = time.monotonic() + 25
        while True:
            actual = read(scenario)
            found = list(differences({name: expected[name] for name in actual}, actual))
            if not unreviewed_differences(found) or time.monotonic() > deadline:
                break
        actual = change(scenario)
        found += differences({name: expected[name] for name in actual}, actual)
    print(f"{len(expected)} requests, {sum(map(len, expected.values()))} members, {len(found)} differences")
    rows = sorted({"{} {}: RabbitMQ {!r}, Warren {!r}".format(*row) for row in unreviewed_differences(found)})
    assert not rows, "\n".join(rows)
    outdated = [entry for entry in REVIEWED_DIFFERENCES if not any(covers(entry, *row[:2]) for row in found)]
    assert not outdated, "these are no longer different"


@pytest.mark.parametrize("heading", sorted({entry[0] for entry in REVIEWED_DIFFERENCES}))
def test_a_reviewed_difference_is_in_the_manual(heading):
    assert is_documented(heading)
