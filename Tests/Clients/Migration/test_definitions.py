"""RabbitMQ's definitions: taken in and written by the management API, the command line and a node that starts."""
import json
import pathlib
import subprocess
import urllib.error
import urllib.request

import pika
import pytest

from conftest import Management, take
from local_cluster import NODES, http_port
from single import BINARY

# What `rabbitmqadmin export` of RabbitMQ 3.10 writes, an item a line.
FILE = pathlib.Path(__file__).with_name("definitions-3.10.json")
PASSWORDS = {"orders": "for orders", "audit": "für Prüfer", "legacy": "since 2013"}


@pytest.fixture
def document():
    return json.loads(FILE.read_text())


@pytest.fixture
def api(management):
    """The management API of the first node; the file's virtual host, users and parameter go at the end."""
    api = management(1)
    yield api
    api.delete("vhosts/shop")
    for user in [*PASSWORDS, "metrics"]:
        api.delete(f"users/{user}")
    api.delete("global-parameters/cluster_name")


@pytest.fixture
def shop(api, document):
    """The file is there."""
    assert api.ask("POST", "definitions", document) == (204, None)
    return api


def items(document, section):
    """The items of the file's virtual host in an order that does not depend on the document's, and without what a
    later version adds to them."""
    found = [
        {key: value for key, value in item.items() if key not in ("type", "classic_defaults") or section != "queues"}
        for item in document[section] if item.get("vhost") == "shop" and "amq.gen-" not in json.dumps(item)]
    return sorted(found, key=lambda item: json.dumps(item, sort_keys=True))


def warren(*arguments, **options):
    command = [BINARY, "definitions", *arguments, "--node", f"http://127.0.0.1:{http_port(1)}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, **options)


def test_a_file_of_rabbitmq_3_10_comes_in_whole(shop, document):
    written = shop.get("definitions")
    for section in ["permissions", "topic_permissions", "parameters", "queues", "exchanges", "bindings"]:
        assert items(written, section) == items(document, section)
    users = {user["name"]: user for user in written["users"]}
    assert all(users[user["name"]] == user for user in document["users"])
    # Every queue is replicated, so what was about mirrors says nothing; the policies still hide each other.
    policies = {policy["name"]: policy["definition"] for policy in written["policies"] if policy["vhost"] == "shop"}
    assert policies == {
        "ha-all": {}, "ha-invoices": {"dead-letter-exchange": "unrouted", "message-ttl": 86_400_000}}
    assert shop.get("queues/shop/invoices")["policy"] == "ha-invoices"
    leaders = {shop.wait(lambda: shop.get(f"queues/shop/{name}").get("leader"))
               for name in ["orders.new", "orders.eu", "invoices", "mail", "unrouted", "cache"]}
    assert len(leaders) > 1, "the nodes lead the queues in turn"


def test_users_log_in_with_their_old_passwords(shop, connect, management):
    for node in NODES:
        shop.wait(lambda: management(node).ask("GET", "permissions/shop/legacy")[0] == 200)
        for user, password in PASSWORDS.items():
            connect(node, virtual_host="shop", credentials=pika.PlainCredentials(user, password))
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        connect(1, virtual_host="shop", credentials=pika.PlainCredentials("legacy", "since 2014"))


def test_messages_go_where_the_file_says(shop, connect):
    credentials = pika.PlainCredentials("orders", PASSWORDS["orders"])
    channel = connect(1, virtual_host="shop", credentials=credentials).channel()
    channel.confirm_delivery()
    channel.basic_publish("orders", "new", b"1", pika.BasicProperties(headers={"country": "fr"}))
    channel.basic_publish("orders", "nowhere", b"2")
    for queue, body in [("orders.new", b"1"), ("orders.eu", b"1"), ("unrouted", b"2")]:
        assert [found for _, _, found in take(channel, queue, 1)] == [body]


def test_what_was_written_comes_in_and_is_written_again(node, document):
    api = Management(node().http)
    assert api.ask("POST", "definitions", document) == (204, None)
    first = api.get("definitions")
    assert api.ask("POST", "definitions", first) == (204, None)
    assert api.get("definitions") == first
    assert api.delete("vhosts/shop") == 204
    assert api.ask("POST", "definitions", first) == (204, None)
    assert api.get("definitions") == first


def test_one_virtual_host_is_copied_to_another(shop, name):
    written = shop.get("definitions/shop")
    assert "users" not in written and not any("vhost" in queue for queue in written["queues"])
    assert shop.ask("POST", f"definitions/{name}", written)[0] == 404
    assert shop.put(f"vhosts/{name}", {}) == 201
    try:
        assert shop.ask("POST", f"definitions/{name}", written) == (204, None)
        copy = shop.get(f"definitions/{name}")
        for section in ["parameters", "policies", "queues", "exchanges", "bindings"]:
            assert copy[section] == written[section]
    finally:
        shop.delete(f"vhosts/{name}")


def test_a_browser_sends_the_file_in_a_form(api):
    body = b"\r\n".join([
        b"--limit", b'Content-Disposition: form-data; name="file"; filename="definitions.json"',
        b"Content-Type: application/json", b"", FILE.read_bytes(), b"--limit--", b""])
    request = urllib.request.Request(api.address + "definitions", body, {
        "Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q=", "Content-Type": "multipart/form-data; boundary=limit"})
    with urllib.request.urlopen(request) as answer:
        assert answer.status == 204
    assert api.get("queues/shop/mail")["arguments"]["x-max-priority"] == 10


def test_a_bad_item_is_named_and_nothing_comes_in(api, document):
    document["queues"][-2]["arguments"] = {"x-expires": 0}
    assert api.ask("POST", "definitions", document) == (400, {
        "error": "bad_request",
        "reason": "invalid arg 'x-expires' for queue 'dashboard' in vhost 'shop': value 0 is below 1"})
    assert api.ask("GET", "vhosts/shop")[0] == 404


def test_what_refers_to_nothing_is_found_beforehand(api, name):
    status, refusal = api.ask("POST", "definitions", {
        "users": [{"name": name, "password": "x", "tags": ""}],
        "queues": [{"name": name, "vhost": "/", "durable": True, "arguments": {}}],
        "bindings": [{"source": "no-" + name, "vhost": "/", "destination": name, "destination_type": "queue",
                      "routing_key": "", "arguments": {}}]})
    assert status == 400 and f"there is no exchange 'no-{name}' in vhost '/'" in refusal["reason"]
    assert api.ask("GET", f"users/{name}")[0] == api.ask("GET", f"queues/%2F/{name}")[0] == 404


def test_only_administrators_see_and_send_definitions(shop):
    request = urllib.request.Request(shop.address + "definitions")
    request.add_header("Authorization", "Basic bGVnYWN5OnNpbmNlIDIwMTM=")
    with pytest.raises(urllib.error.HTTPError) as refused:
        urllib.request.urlopen(request)
    assert refused.value.code == 401


def test_the_command_line_writes_and_reads_files(api, tmp_path):
    done = warren("import", str(FILE))
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    path = tmp_path / "definitions.json"
    assert warren("export", str(path)).returncode == 0
    assert path.stat().st_mode & 0o777 == 0o600, "it holds hashes of passwords"
    assert json.loads(path.read_text()) == api.get("definitions")
    alone = warren("export", "--vhost", "shop")
    assert json.loads(alone.stdout) == api.get("definitions/shop")
    assert warren("import", "-", "--vhost", "shop", input=alone.stdout).returncode == 0
    refused = warren("import", "-", input='{"vhosts": 1}')
    assert (refused.returncode, refused.stderr) == (1, "warren: 'vhosts' must be a list\n")


def names(node, path):
    status, found = node.get(path)
    assert status == 200
    return {item["name"] for item in found}


def test_a_new_node_begins_with_its_definitions(node, tmp_path, document):
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps(document))
    # The default user is not made where the definitions let somebody in.
    first = node(f"load_definitions={path}", "default_user=nobody")
    assert names(first, "users") == {user["name"] for user in document["users"]}
    assert "orders.eu" in names(first, "queues/shop")
    first.stop()
    document["queues"].append({"name": "later", "vhost": "shop", "durable": True, "arguments": {}})
    path.write_text(json.dumps(document))
    second = node(f"load_definitions={path}")
    assert {"orders.eu", "later"} <= names(second, "queues/shop")


def test_unchanged_definitions_are_loaded_once(node):
    settings = [
        "definitions.import_backend=local_filesystem", f"definitions.local.path={FILE}",
        "definitions.skip_if_unchanged=true"]
    first = node(*settings)
    assert Management(first.http).delete("queues/shop/mail") == 204
    first.stop()
    second = node(*settings)
    assert "mail" not in names(second, "queues/shop")
    assert "definitions are unchanged" in second.text()


def test_a_node_with_bad_definitions_says_why_it_stops(node, tmp_path, document):
    document["queues"][0]["arguments"] = {"x-queue-type": "stone"}
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps(document))
    with pytest.raises(pika.exceptions.AMQPError):
        node(f"load_definitions={path}")
    assert (f"load_definitions = {path}: invalid arg 'x-queue-type' for queue 'orders.new' in vhost 'shop': "
            "invalid value 'stone'") in (tmp_path / "log").read_text()


@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_queues_keep_their_type(api, name, kind):
    """RabbitMQ names it beside the arguments, and not always among them."""
    queue = {"vhost": "/", "name": name, "type": kind, "durable": True, "auto_delete": False, "arguments": {}}
    assert api.ask("POST", "definitions", {"queues": [queue]}) == (204, None)
    try:
        assert api.ask("GET", f"queues/%2F/{name}")[1]["type"] == kind
    finally:
        api.delete(f"queues/%2F/{name}")
