"""Compares the output of look.py with its output on the recorded release, and with the publisher's ledger."""
import difflib
import json

from stored.checks import assert_equal
from stored.look import capture_state
from stored.nodes import STORED_DATA_DIRECTORY


def load_document(folder, name):
    return json.loads((STORED_DATA_DIRECTORY / folder / name).read_bytes())


def to_canonical_json(document):
    return json.dumps(document, indent=1, sort_keys=True, ensure_ascii=False) + "\n"


def without_members(document):
    """Removes each queue's members from the document, because a restore chooses new ones."""
    return document | {"queues": {name: queue | {"members": None} for name, queue in document["queues"].items()}}


def check(cluster, is_restored):
    found = capture_state(cluster, is_restored)
    expected, ledger = load_document(cluster.folder, "expected.json"), load_document(cluster.folder, "ledger.json")
    if is_restored:
        for section, value in load_document(cluster.folder, "restored.json").items():
            expected[section] = expected[section] | value if isinstance(value, dict) else value
        found, expected = without_members(found), without_members(expected)
    accept_differences(cluster.folder, expected, found, ledger, is_restored)
    difference = "\n".join(difflib.unified_diff(
        to_canonical_json(expected).splitlines(), to_canonical_json(found).splitlines(), "expected", "found",
        lineterm=""))
    assert not difference, difference
    stored_messages = found["messages"] | {"/ keeps-its-dead": found["dead letters sent back"]}
    for queue, bodies in ledger.items():
        assert_equal(
            f"the bodies in {queue}", sorted(message["body"] for message in stored_messages[queue]), sorted(bodies))


def accept_differences(folder, expected, found, ledger, is_restored):
    """Adjusts `expected` for the intended changes of later releases."""
    expected["features"] = found["features"] | expected["features"]
    for name, queue in expected["queues"].items():
        # The first releases reported null. Later ones report "unlimited", as RabbitMQ does.
        if queue["delivery_limit"] is None and found["queues"].get(name, {}).get("delivery_limit") == "unlimited":
            queue["delivery_limit"] = "unlimited"
    if folder == "04d94fc":
        # This release put a message whose delay had ended ahead of all messages that were published earlier.
        expected["messages"]["/ all"].sort(key=lambda message: ledger["/ all"].index(message["body"]))
        # This release counted all three messages of a lost consumer as failed. Later ones count only the oldest.
        # Either rule may apply to a consumer that the upgrade disconnects.
        for index in (1, 2, 4, 5, 7, 8):
            if "x-delivery-count" not in held_headers(found, index):
                del held_headers(expected, index)["x-delivery-count"]
    # Only node 1 has the uncommitted entry that requeues node 2's messages at the shutdown. If another node wins the
    # election, node 2's consumer counts as lost, so its oldest message counts as a failed delivery.
    if folder == "14ccc383" and not is_restored and "x-delivery-count" in held_headers(found, 3):
        held_headers(expected, 3)["x-delivery-count"] = ["l", 1]


def held_headers(document, index):
    return document["messages"]["/ held"][index]["properties"]["headers"]
