"""Definitions exported by several RabbitMQ versions, with federation, shovels and unsupported items.

The runnable links refer to virtual hosts that do not exist, so they never connect.
"""
import json
import pathlib
import subprocess

import pika
import pytest
from conftest import Management, take
from local_cluster import http_port
from single import BINARY

FILES = pathlib.Path(__file__).with_name("definitions")
# The errors for the unsupported items of `3.13.json`.
EXPECTED_REFUSALS = [
    "user 'audit': password_hash is not a base64-encoded salt and digest for our_bcrypt",
    "exchange 'selected' in vhost 'shop': unknown exchange type 'x-jms-topic'",
    "invalid arg 'x-max-priority' for queue 'invoices' in vhost 'shop'",
]


@pytest.fixture
def api(management):
    """The management API of the first node. The imported objects are deleted after the test."""
    api = management(1)
    yield api
    api.delete("vhosts/shop")
    for user in ["orders", "audit"]:
        api.delete(f"users/{user}")
    for name in ["cluster_name", "mqtt_port_to_vhost_mapping", "cluster_tags"]:
        api.delete(f"global-parameters/{name}")


def read_definitions(version):
    return json.loads((FILES / f"{version}.json").read_text())


def shop_items(document, section):
    return sorted((item for item in document.get(section, []) if item.get("vhost") == "shop"), key=json.dumps)


def by_name(items):
    return {item["name"]: item for item in items}


@pytest.mark.parametrize("version, key, exchange", [
    ("3.0", "order.1", "fed.events"), ("3.6", "", "by-customer"), ("3.8", "order.1", "events"),
    ("4.3", "order.1", "events")])
def test_definitions_survive_import_and_export(api, connect, version, key, exchange):
    document = read_definitions(version)
    assert api.ask("POST", "definitions", document) == (204, None)
    exported = api.get("definitions")
    for parameter in document["parameters"]:
        if parameter["component"] != "operator_policy":
            assert parameter in exported["parameters"]
    assert {policy["name"] for policy in shop_items(exported, "policies")} == {
        policy["name"] for policy in document["policies"]}
    credentials = pika.PlainCredentials("orders", "for orders")
    channel = connect(1, virtual_host="shop", credentials=credentials).channel()
    channel.confirm_delivery()
    channel.basic_publish(exchange, key, b"1", mandatory=True)
    assert [body for _, _, body in take(channel, "orders", 1)] == [b"1"]
    # Importing the export changes nothing, and it restores the virtual host after a deletion.
    assert api.ask("POST", "definitions", exported) == (204, None)
    assert api.get("definitions") == exported
    assert api.delete("vhosts/shop") == 204
    assert shop_items(api.get("definitions"), "parameters") == []
    assert api.ask("POST", "definitions", exported) == (204, None)
    assert api.get("definitions") == exported


def test_imported_shovel_can_be_listed_and_deleted(api):
    assert api.ask("POST", "definitions", read_definitions("4.3")) == (204, None)
    shovel, = api.get("parameters/shovel/shop")
    assert shovel == read_definitions("4.3")["parameters"][0] == api.get("parameters/shovel/shop/to-archive")
    assert shovel in api.get("parameters")
    assert not [item for item in api.get("global-parameters") if "kept" in item["name"]]
    assert api.ask("PUT", "parameters/shovel/shop/another", {"value": {}})[0] == 400
    assert api.delete("parameters/shovel/shop/to-archive") == 204
    assert api.delete("parameters/shovel/shop/to-archive") == 404
    assert api.get("parameters/shovel") == []


def test_unsupported_items_are_all_reported_and_skipped_on_request(api):
    document = read_definitions("3.13")
    status, refusal = api.ask("POST", "definitions", document)
    assert status == 400 and refusal["reason"].startswith("3 items cannot be imported: ")
    assert all(line in refusal["reason"] for line in EXPECTED_REFUSALS)
    assert refusal["reason"].endswith(". Use ?skip-unsupported=true to import everything else")
    assert api.ask("GET", "vhosts/shop")[0] == 404

    status, report = api.ask("POST", "definitions?skip-unsupported=true", document)
    assert status == 200 and not report.get("kept")
    assert all(line.startswith(start) for line, start in zip(report["skipped"], EXPECTED_REFUSALS, strict=False))
    assert [line.partition(": ")[2] for line in report["skipped"][3:]] == [
        "there is no exchange 'selected' in vhost 'shop'"]
    exported = api.get("definitions")
    queues = by_name(shop_items(exported, "queues"))
    assert set(queues) == {"orders", "invoices", "log"}
    assert queues["log"]["arguments"] == {"x-queue-type": "stream", "x-max-age": "7D"}
    assert queues["invoices"]["arguments"] == {"x-queue-type": "quorum", "x-delivery-limit": 7}
    assert [item["name"] for item in shop_items(exported, "exchanges")] == ["later"]
    assert by_name(exported["users"])["audit"]["password_hash"] == ""
    assert by_name(exported["vhosts"])["shop"]["tags"] == ["production"]
    # Another import keeps a password that was set after the first one.
    assert api.put("users/audit", {"password": "new", "tags": ""}) == 204
    password_hash = api.get("users/audit")["password_hash"]
    assert api.ask("POST", "definitions?skip-unsupported=true", document)[0] == 200
    assert api.get("users/audit")["password_hash"] == password_hash != ""


def warren(*arguments, **options):
    command = [BINARY, "definitions", "import", "--node", f"http://127.0.0.1:{http_port(1)}", *arguments]
    return subprocess.run(command, capture_output=True, timeout=60, check=False, **options)


def test_import_command_reports_ineffective_and_skipped_items(api):
    done = warren(str(FILES / "4.3.json"))
    vhost, = done.stderr.decode().splitlines()
    assert (done.returncode, vhost) == (0, "warren: vhost 'shop': protected_from_deletion has no effect in Warren")
    assert api.delete("vhosts/shop") == 204
    assert warren(str(FILES / "3.13.json")).returncode == 1
    done = warren(str(FILES / "3.13.json"), "--skip-unsupported")
    lines = done.stderr.decode().splitlines()
    assert done.returncode == 0 and len(lines) == 4
    assert all(line.startswith("warren: skipped: ") for line in lines)


@pytest.mark.parametrize("change, is_piped, reason", [
    (lambda text: text.encode("utf-16"), True, "is not UTF-8"),
    (lambda text: text.encode("utf-16-le"), False, "is neither UTF-8 nor UTF-16 with a byte order mark"),
    (lambda text: b"```json\n" + text.encode() + b"```\n", False, "line 1, column 1: unexpected '`'"),
    (lambda text: text.replace("]\n}", "],\n}").encode(), False, "expected a"),
    (lambda text: text.replace('"queues"', '"Queues"').encode(), False, "did you mean 'queues'?"),
], ids=["piped utf-16", "no mark", "fence", "comma", "capitals"])
def test_import_refuses_other_encodings_and_syntax(api, tmp_path, change, is_piped, reason):
    file = tmp_path / "definitions.json"
    file.write_bytes(change((FILES / "3.0.json").read_text()))
    done = warren("-", input=file.read_bytes()) if is_piped else warren(str(file))
    assert done.returncode == 1 and reason in done.stderr.decode()


@pytest.mark.parametrize("encoding, is_piped", [("utf-8-sig", True), ("utf-8-sig", False), ("utf-16", False)])
def test_import_reads_what_notepad_and_powershell_save(api, tmp_path, encoding, is_piped):
    file = tmp_path / "definitions.json"
    file.write_text((FILES / "3.0.json").read_text(), encoding, newline="\r\n")
    assert (warren("-", input=file.read_bytes()) if is_piped else warren(str(file))).returncode == 0
    queue, = api.get("queues/shop")
    assert queue["durable"] is True and queue["arguments"]["x-message-ttl"] == 60_000


def test_invalid_json_is_reported_with_line_and_column(api):
    done = warren("-", input=b'{\n  "queues": [NaN]\n}')
    assert (done.returncode, done.stderr) == (
        1, b"warren: the definitions are not valid JSON: line 2, column 14: 'NaN' is not a JSON value\n")


@pytest.mark.parametrize("text, reason", [
    (b'{"a": "' + b"x" * (64 << 20) + b'"}', "definitions must not be larger than 67108864 bytes"),
    (b'{"a": ' + b"[" * 1_000_000, "line 1, column 70: objects and lists are nested more than 64 levels deep")],
    ids=["long", "deep"])
def test_oversized_or_deeply_nested_definitions_are_refused(api, text, reason):
    done = warren("-", input=text)
    assert done.returncode == 1 and reason in done.stderr.decode()


def test_item_without_a_name_is_reported_by_its_position(api):
    status, refusal = api.ask("POST", "definitions", {"queues": [{"name": "a", "vhost": "/"}, {"vhost": "/"}]})
    assert status == 400 and "queue '' in vhost '/' (number 2 of queues): 'name' must be a string" in refusal["reason"]


def test_unsupported_items_stop_the_start_unless_skip_unsupported_is_set(node, tmp_path):
    document, path = read_definitions("3.13"), tmp_path / "definitions.json"
    document["users"].insert(0, {"name": "guest", "password": "guest", "tags": "administrator"})
    document["vhosts"].append({"name": "/"})
    document["permissions"].insert(0, {"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"})
    path.write_text(json.dumps(document))
    with pytest.raises(pika.exceptions.AMQPError):
        node(f"load_definitions={path}")
    log = (tmp_path / "log").read_text()
    assert f"load_definitions = {path}: 3 items cannot be imported: " in log and all(
        line in log for line in EXPECTED_REFUSALS)
    started = node(f"load_definitions={path}", "definitions.skip_unsupported=true")
    assert "skipped: " + EXPECTED_REFUSALS[0] in started.text()
    assert {queue["name"] for queue in Management(started.http).get("queues/shop")} == {"orders", "invoices", "log"}
