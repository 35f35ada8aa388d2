"""What restricted users may do and see in the management API, and which cross-site requests are refused."""
import urllib.parse

import pika
import pytest
from api_users import User
from local_cluster import NODES, http_port
from prometheus_client.parser import text_string_to_metric_families
from waiting import wait_for
from scraping import open_page


@pytest.fixture
def ann(management, name):
    """A user with permissions only for names that begin with her user name."""
    admin = management()
    assert admin.put(f"users/{name}", {"password": "p", "tags": "management"}) == 201
    rights = {"configure": f"^{name}", "write": f"^{name}", "read": f"^{name}"}
    assert admin.put(f"permissions/%2F/{name}", rights) == 201
    yield User(name)
    admin.delete(f"users/{name}")


def test_cross_site_requests_are_refused(ann):
    """Over plain HTTP, browsers send only the page's origin."""
    admin, path = User("guest", "guest"), f"queues/%2F/{ann.name}"
    own = f"http://127.0.0.1:{http_port(1)}"
    foreign = [
        {"Origin": "http://evil.test"}, {"Origin": "null"}, {"Referer": "http://evil.test/page"},
        {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site", "Origin": own}]
    for headers in foreign:
        assert admin.ask("PUT", path, {}, headers)[0] == 403, headers
    assert admin.ask("GET", path)[0] == 404
    assert admin.ask("PUT", path, {}, {"Origin": own})[0] == 201
    assert admin.ask("DELETE", path, None, {"Sec-Fetch-Site": "same-origin"})[0] == 204


def test_inaccessible_virtual_host_looks_like_a_missing_one(ann, management):
    management().put(f"vhosts/{ann.name}", {})
    try:
        for path in ["vhosts/{}", "queues/{}", "exchanges/{}/amq.direct", "bindings/{}", "vhosts/{}/connections"]:
            assert ann.ask("GET", path.format(ann.name)) == ann.ask("GET", path.format("nowhere")), path
    finally:
        management().delete(f"vhosts/{ann.name}")


def test_dead_letter_exchange_needs_write_permission_on_first_declare(ann):
    admin, path = User("guest", "guest"), f"queues/%2F/{ann.name}"
    queue = {"durable": True, "arguments": {"x-dead-letter-exchange": "amq.fanout"}}
    assert ann.ask("PUT", path, queue)[0] == 401
    assert admin.ask("GET", path)[0] == 404
    # An application with fewer permissions may redeclare a queue that another user has created.
    assert admin.ask("PUT", path, queue)[0] == 201
    assert ann.ask("PUT", path, queue)[0] == 204
    assert ann.ask("PUT", path, {**queue, "arguments": {"x-dead-letter-exchange": "amq.topic"}})[0] == 400
    assert ann.ask("DELETE", path)[0] == 204


def test_get_without_read_permission_does_not_reveal_the_queue_type(ann):
    admin, path = User("guest", "guest"), f"queues/%2F/x{ann.name}"
    get_request = {"count": 1, "ackmode": "reject_requeue_true", "encoding": "auto"}
    arguments = {"x-queue-type": "quorum", "x-single-active-consumer": True}
    assert admin.ask("PUT", path, {"arguments": arguments})[0] == 201
    assert admin.ask("POST", path + "/get", get_request)[0] == 400
    assert ann.ask("POST", path + "/get", get_request)[0] == 401
    assert admin.ask("DELETE", path)[0] == 204


def test_user_sees_only_own_consumers(ann, connect):
    channel = connect().channel()
    channel.queue_declare(ann.name, durable=True)
    channel.basic_consume(ann.name, lambda *_: None, consumer_tag="private")
    own = connect(credentials=pika.PlainCredentials(ann.name, "p")).channel()
    own.basic_consume(ann.name, lambda *_: None, consumer_tag="mine")
    for path in ("consumers", "consumers/%2F"):
        status, consumers = ann.ask("GET", path)
        assert (status, [consumer["consumer_tag"] for consumer in consumers]) == (200, ["mine"])
        tags = [consumer["consumer_tag"] for consumer in User("guest", "guest").ask("GET", path)[1]]
        assert {"private", "mine"} <= set(tags)
    consumer_details = ann.ask("GET", f"queues/%2F/{ann.name}")[1]["consumer_details"]
    assert [consumer["consumer_tag"] for consumer in consumer_details] == ["mine"]
    channel.queue_delete(ann.name)


def test_overview_counts_only_what_its_user_may_see(ann, management, connect):
    admin = management()
    assert admin.put(f"vhosts/{ann.name}", {}) == 201
    assert admin.put(f"queues/{ann.name}/hidden", {}) == 201
    everything = User("guest", "guest").ask("GET", "overview")[1]
    own = connect(credentials=pika.PlainCredentials(ann.name, "p")).channel()
    own.confirm_delivery()
    own.exchange_declare(ann.name)
    own.queue_declare(ann.name, durable=True)
    own.queue_bind(ann.name, ann.name, "")
    own.basic_publish(ann.name, "", b"x")
    status, seen = ann.ask("GET", "overview")
    assert status == 200 and not {"node", "listeners", "churn_rates"} & seen.keys()
    assert seen["object_totals"]["connections"] == seen["object_totals"]["channels"] == 1
    queues = ann.ask("GET", "queues")[1]
    assert seen["object_totals"]["queues"] == len(queues)
    assert seen["queue_totals"]["messages"] == sum(queue["messages"] for queue in queues) >= 1
    assert seen["message_stats"]["publish"] >= 1
    name = everything["node"]
    for path in ("nodes", f"nodes/{name}", f"nodes/{name}/memory", f"nodes/{name}/recovery"):
        assert ann.ask("GET", path)[0] == 401, path
    assert admin.put(f"users/{ann.name}", {"password": "p", "tags": "monitoring"}) == 204
    assert ann.ask("GET", "overview")[1]["node"] == name
    assert ann.ask("GET", "nodes")[0] == 200
    admin.delete(f"vhosts/{ann.name}")
    own.queue_delete(ann.name)
    own.exchange_delete(ann.name)


def test_name_filters_use_pcre_and_always_terminate(ann, management):
    admin = management()
    admin.put(f"queues/%2F/{ann.name}.Dlq", {})
    search = "queues?page=1&use_regex=true&name="
    own = f"^{ann.name.upper()}"
    for pattern, found in {own: 1, own + r".*(?<!\.dlq)$": 0, own + r".*\bdlq\b": 1, "[" * 5_000: None}.items():
        status, answer = ann.ask("GET", search + urllib.parse.quote(pattern))
        assert (status, answer.get("filtered_count")) == ((200, found) if found is not None else (400, None)), pattern
    # With unlimited backtracking, each additional letter would double the time.
    admin.put(f"queues/%2F/{ann.name}-{'a' * 60}2", {})
    assert ann.ask("GET", search + urllib.parse.quote("^([a-z_-]+-?)+$"))[0] == 200
    deep = "[" * 1_400 + "a" + "]" * 1_400
    policy = {"pattern": deep, "definition": {"max-length": 9}}
    assert admin.ask("PUT", f"policies/%2F/{ann.name}", policy)[0] in (201, 400)
    admin.delete(f"policies/%2F/{ann.name}")
    for queue in (f"{ann.name}.Dlq", f"{ann.name}-{'a' * 60}2"):
        admin.delete(f"queues/%2F/{queue}")


def test_only_administrators_change_the_definitions_checksum(ann, management):
    assert management().put(f"users/{ann.name}", {"password": "p", "tags": "policymaker"}) == 204
    for method, body in (("PUT", {"value": "x"}), ("DELETE", None)):
        assert ann.ask(method, "global-parameters/internal_definitions_checksum", body)[0] == 401


def test_request_with_thousands_of_columns_succeeds(ann):
    assert ann.ask("GET", "exchanges?columns=" + ",".join(["name"] * 4_000))[0] == 200


def test_empty_password_is_always_refused(ann, management):
    assert management().put(f"users/{ann.name}", {"password": "", "tags": "administrator"}) == 204
    assert User(ann.name, "").ask("GET", "whoami")[0] == 401


ODD = ['"', '"\u0301', "\\", "\\\u0301", "\n", "\r\n", "\n\u0301", "é", "e\u0301", "{}=,"]
PAGES = ["metrics", "metrics/per-object", "metrics/detailed?family=queue_coarse_metrics"]


def samples(page, node):
    """Returns all samples that Prometheus would scrape from a page. Raises if the page cannot be parsed."""
    with open_page(f"http://127.0.0.1:{http_port(node)}/{page}") as answer:
        families = text_string_to_metric_families(answer.read().decode())
        return [sample for family in families for sample in family.samples]


def await_label(page, label, value):
    """Only a queue's leader reports its messages, and that may be any node. The first page has no such labels."""
    wait_for(lambda: any(
        value in {sample.labels.get(label) for sample in samples(page, node)} or page == "metrics" for node in NODES))


@pytest.mark.parametrize("odd", ODD)
def test_metrics_parse_with_special_characters_in_queue_names(ann, odd):
    requested_name = ann.name + odd + "end"
    path = "queues/%2F/" + urllib.parse.quote(requested_name, safe="")
    # Line breaks are stripped from queue names.
    queue = requested_name.replace("\r", "").replace("\n", "")
    assert ann.ask("PUT", path, {"durable": True})[0] == 201
    try:
        for page in PAGES:
            await_label(page, "queue", queue)
    finally:
        ann.ask("DELETE", path)


@pytest.mark.parametrize("odd", ODD)
def test_metrics_parse_with_special_characters_in_other_names(ann, connect, odd):
    """A virtual host, one of its users, an exchange and a queue all have the same name."""
    admin, name = User("guest", "guest"), ann.name[-40:] + odd + "end"
    quoted = urllib.parse.quote(name, safe="")
    assert admin.ask("PUT", f"vhosts/{quoted}", {})[0] == 201
    assert admin.ask("PUT", f"users/{quoted}", {"password": "p", "tags": "management"})[0] == 201
    rights = {"configure": ".*", "write": ".*", "read": ".*"}
    assert admin.ask("PUT", f"permissions/{quoted}/{quoted}", rights)[0] == 201
    try:
        channel = connect(virtual_host=name, credentials=pika.PlainCredentials(name, "p")).channel()
        channel.confirm_delivery()
        channel.exchange_declare(name, "fanout", durable=True)
        channel.queue_declare(name, durable=True)
        channel.queue_bind(name, name)
        channel.basic_publish(name, "", b"x")
        for page in PAGES:
            await_label(page, "vhost", name)
    finally:
        admin.ask("DELETE", f"vhosts/{quoted}")
        admin.ask("DELETE", f"users/{quoted}")
