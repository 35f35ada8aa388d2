"""The API, commands, metrics and definitions of shovels and federation. All links stay within the cluster."""
import json
import re
import subprocess
import urllib.parse
import uuid

import pytest
from api_users import User
from command_line import fine, listed, refused, warren
from conftest import Management
from local_cluster import NODES, amqp_port
from manual import sections
from prometheus_client.parser import text_string_to_metric_families
from single import BINARY, Node
from scraping import open_page

ALL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}
SECRET = "s3cr3t-password"


class VirtualHost:
    """A virtual host that is created for one test."""

    def __init__(self, api, name=None):
        self.api, self.name = api, name or "links-" + uuid.uuid4().hex[:8]
        self.uri = f"amqp:///{self.name}"
        assert api.put(f"vhosts/{self.name}", {}) == 201

    def value(self, **keys):
        return {"src-uri": self.uri, "src-queue": "a", "dest-uri": self.uri, "dest-queue": "b", **keys}

    def item(self, name, value, component="shovel", **others):
        return {"vhost": self.name, "component": component, "name": name, "value": value, **others}

    def path(self, name, component="shovel"):
        return f"parameters/{component}/{self.name}/{name}"

    def put(self, name, value, component="shovel", **others):
        return self.api.put(self.path(name, component), {"value": value, **others})

    def shovel(self, name, **expected):
        """Waits until the shovel's status has the `expected` fields, and returns the status."""
        return self.api.wait(lambda: next(
            (one for one in self.api.get(f"shovels/{self.name}")
             if one["name"] == name and expected.items() <= one.items()), None))

    def publish(self, queue, count):
        assert self.api.put(f"queues/{self.name}/{queue}", {"durable": True}) in (201, 204)
        message = {"routing_key": queue, "payload": "x", "payload_encoding": "string", "properties": {}}
        for _ in range(count):
            assert self.api.ask("POST", f"exchanges/{self.name}/amq.default/publish", message)[1] == {"routed": True}

    def keep(self, item):
        """Stores a parameter exactly as release 0.1.0 did when it imported one."""
        name = "internal_kept_parameter_" + "/".join(item[key] for key in ("component", "vhost", "name"))
        assert self.api.put("global-parameters/" + urllib.parse.quote(name, safe=""), {"value": item}) == 201

    def federate(self, **definition):
        assert self.api.put(f"exchanges/{self.name}/events", {"type": "fanout", "durable": True}) == 201
        if definition:
            assert self.api.put(f"policies/{self.name}/p", {"pattern": "^events$", "definition": definition}) == 201

    def link(self, **expected):
        return self.api.wait(lambda: next(
            (one for one in self.api.get(f"federation-links/{self.name}") if expected.items() <= one.items()), None))


@pytest.fixture
def new_vhost(management):
    created = []

    def make(name=None):
        created.append(VirtualHost(management(), name))
        return created[-1]

    yield make
    for one in created:
        management().delete(f"vhosts/{one.name}")


@pytest.fixture
def host(new_vhost):
    return new_vhost()


@pytest.fixture
def new_user(api, host):
    """Makes users who have permissions in `host` only."""
    names = []

    def make(tag):
        names.append(f"{host.name}-{tag}")
        assert api.put(f"users/{names[-1]}", {"password": "p", "tags": tag}) == 201
        assert api.put(f"permissions/{host.name}/{names[-1]}", ALL_PERMISSIONS) == 201
        return User(names[-1])

    yield make
    for name in names:
        api.delete(f"users/{name}")


def import_parameters(api, *parameters):
    """Imports parameters, and returns the notes about parameters that have no effect."""
    status, report = api.ask("POST", "definitions?skip-unsupported=false", {"parameters": parameters})
    assert status == 200 and report["skipped"] == [], report
    return report["kept"]


def test_shovel_can_be_created_restarted_paused_resumed_and_deleted(api, host, management):
    host.publish("a", 3)
    assert host.put("s", host.value()) == 201
    status = host.shovel("s", forwarded=3, pending=0)
    assert status.items() >= {
        "type": "dynamic", "state": "running", "detailed_state": "running", "blocked_status": "running",
        "src_queue": "a", "dest_queue": "b", "src_uri": host.uri, "dest_protocol": "amqp091", "remaining": "unlimited",
        "guarantee": "exactly-once"}.items()
    assert status["last_progress"] > 0 and re.fullmatch(r"\d{4}-\d\d-\d\d [1-9]?\d:\d\d:\d\d", status["timestamp"])
    for node in NODES:
        # A listing lacks the status if the shovel's node answers late.
        api.wait(lambda node=node: status in management(node).get("shovels?current=true"))
    assert api.get(host.path("s")) == host.item("s", host.value())

    # Whichever node is asked, the node that runs the shovel restarts it.
    for node in NODES:
        assert management(node).delete(f"shovels/vhost/{host.name}/s/restart") == 204
        host.shovel("s", state="running", forwarded=0)
    assert api.put(f"shovels/{host.name}/s/pause", None) == 204
    host.shovel("s", state="paused")
    assert api.delete(f"shovels/vhost/{host.name}/s/restart") == 400
    assert host.put("s", host.value(**{"dest-queue": "c"})) == 204
    assert api.get(host.path("s"))["paused"] is True
    host.publish("a", 2)
    assert management(2).put(f"shovels/vhost/{host.name}/s/resume", None) == 204
    api.wait(lambda: api.ask("GET", f"queues/{host.name}/c")[1].get("messages") == 2)

    assert [api.delete(f"shovels/vhost/{host.name}/s") for _ in range(2)] == [204, 204]
    assert api.get(f"shovels/{host.name}") == []
    assert api.delete(host.path("s")) == api.put(f"shovels/{host.name}/s/pause", None) == 404
    assert api.delete(f"shovels/vhost/{host.name}/s/restart") == api.ask("GET", "shovels/nowhere")[0] == 404


def test_a_protected_shovel_is_deleted_only_as_a_parameter(api, host):
    assert host.put("s", host.value(internal=True), paused=True) == 201
    assert (api.delete(f"shovels/vhost/{host.name}/s"), api.delete(host.path("s"))) == (405, 204)


@pytest.mark.parametrize("name", ["vhost", "state"])
def test_virtual_host_name_may_equal_a_route_segment(api, new_vhost, name):
    host = new_vhost(name)
    assert host.put("pause", host.value(), paused=True) == 201
    host.shovel("pause", state="paused")
    assert api.put(f"shovels/{name}/pause/pause", None) == 204
    assert api.get(f"shovels/vhost/{name}/pause")["paused"] is True
    assert api.get(f"federation-links/{name}") == api.get(f"federation-links/{name}/state/down") == []


def test_invalid_definitions_are_refused(api, host):
    for component, value in [
            ("shovel", {}), ("shovel", host.value(colour="red")), ("shovel", host.value(**{"src-protocol": "amqp10"})),
            ("shovel", host.value(**{"dest-uri": f"http://u:{SECRET}@/"})), ("shovel", "text"),
            ("federation-upstream", {"max-hops": 1}), ("federation-upstream-set", [{}])]:
        status, refusal = api.ask("PUT", host.path("s", component), {"value": value})
        assert status == 400 and refusal["reason"].startswith("Validation failed") and SECRET not in refusal["reason"]
    assert host.put("s", host.value(), paused="perhaps") == host.put("s" * 256, host.value()) == 400
    assert api.put("parameters/shovel/nowhere/s", {"value": host.value()}) == 404
    assert [one for one in api.get("parameters") if one["vhost"] == host.name] == []


def test_credentials_appear_only_in_parameters_and_exports(api, host):
    wrong_uri = f"amqp://guest:{SECRET}@127.0.0.1:{amqp_port(1)}/{host.name}"
    assert host.put("s", host.value(**{"dest-uri": wrong_uri})) == 201
    assert host.put("u", {"uri": wrong_uri}, "federation-upstream") == 201
    host.federate(**{"federation-upstream": "u"})
    assert host.shovel("s", state="terminated", detailed_state="failed")["reason"]
    assert host.link(status="error")["error"]
    assert len(api.get(f"federation-links/{host.name}/state/down")) == 1
    for path in ["shovels", f"shovels/vhost/{host.name}/s", "federation-links", "federation-upstreams",
                 "global-parameters", "overview", "connections"]:
        assert SECRET not in json.dumps(api.get(path)), path
    assert SECRET not in fine("shovel", "show", "s", "--vhost", host.name) + fine("federation", "list")
    assert all(SECRET in json.dumps(api.get(path)) for path in ["parameters", f"definitions/{host.name}"])

    reserved_path = "global-parameters/internal_link_placement"
    assert [api.ask(method, reserved_path, {"value": 1})[0] for method in ("GET", "PUT", "DELETE")] == [404, 400, 404]
    assert "internal_link" not in json.dumps([api.get("global-parameters"), api.get("definitions")])


def test_user_tags_have_the_access_that_the_manual_lists(api, host, new_vhost, new_user):
    other = new_vhost()
    for one in (host, other):
        assert one.put("s", host.value(), paused=True) == 201
        assert one.put("u", {"uri": host.uri}, "federation-upstream", paused=True) == 201
    shovel = {"value": host.value(), "paused": True}
    operations = {
        "see the status of links": [
            ("GET", "shovels/{}"), ("GET", "shovels/vhost/{}/s"), ("GET", "federation-links/{}")],
        "see upstreams without credentials": [("GET", "federation-upstreams/{}")],
        "see definitions with credentials": [("GET", "parameters/shovel/{}/s")],
        "set, pause, resume, restart and delete": [
            ("PUT", "parameters/shovel/{}/new", shovel), ("PUT", "shovels/{}/new/pause"),
            ("DELETE", "shovels/vhost/{}/new/restart"), ("PUT", "shovels/{}/new/resume"),
            ("DELETE", "shovels/vhost/{}/new"), ("PUT", "federation-upstreams/{}/u/pause"),
            ("PUT", "federation-upstreams/{}/u/resume")]}
    users = [new_user(tag) for tag in ("management", "policymaker", "monitoring", "administrator")]

    def access_scope(api_user, method, path, *body):
        own, foreign = (
            api_user.ask(method, path.format(one.name), *body)[0] not in (401, 404) for one in (host, other))
        return "all" if own and foreign else "permissions" if own else "?" if foreign else ""

    manual = sections("shovels")["Who may manage links"]
    for name, requests in operations.items():
        words = [{access_scope(api_user, *request) for request in requests} for api_user in users]
        assert " ".join(f"| {' | '.join([name, *('/'.join(word) for word in words)])} |".split()) in manual, words


def test_a_local_uri_needs_access_to_its_virtual_host(api, host, new_vhost, new_user):
    other, policymaker, administrator = new_vhost(), new_user("policymaker"), new_user("administrator")

    def put(who, uri):
        return who.ask("PUT", host.path("s"), {"value": host.value(**{"src-uri": uri}), "paused": True})[0]

    for uri in (other.uri, [host.uri, other.uri], "amqp://"):
        assert (put(policymaker, uri), put(administrator, uri)) == (400, 400)
    assert policymaker.ask("PUT", host.path("u", "federation-upstream"), {"value": {"uri": other.uri}})[0] == 400
    assert put(policymaker, f"amqp://guest@/{host.name}") == 400
    assert put(administrator, f"amqp://guest@/{host.name}") == 201
    assert put(policymaker, f"amqp://{policymaker.name}@/{host.name}") == 204
    assert put(policymaker, f"amqp://guest:guest@/{host.name}") == 400
    assert put(policymaker, f"amqp://{administrator.name}:secret@/{host.name}") == 204
    # Resuming a shovel does not bypass these rules.
    assert put(User("guest", "guest"), other.uri) == 204
    assert policymaker.ask("PUT", f"shovels/{host.name}/s/resume")[0] == 400


def test_a_federation_link_is_listed_paused_and_restarted(api, host, new_vhost, management):
    upstream = new_vhost()
    upstream.federate()
    assert host.put("u", {"uri": upstream.uri}, "federation-upstream") == 201
    host.federate(**{"federation-upstream": "u"})
    link = host.link(status="running")
    assert link.items() >= {
        "type": "exchange", "exchange": "events", "upstream": "u", "upstream_exchange": "events", "uri": upstream.uri,
        "vhost": host.name}.items()
    assert re.fullmatch("[0-9a-f]{8}", link["id"]) and api.get(f"federation-links/{host.name}/state/down") == []
    for node in NODES:
        assert management(node).delete(f"federation-links/vhost/{host.name}/{link['id']}/{link['node']}/restart") == 204
        host.link(status="running")
    assert api.delete(f"federation-links/vhost/{host.name}/none/{link['node']}/restart") == 404
    assert api.put(f"federation-upstreams/{host.name}/u/pause", None) == 204
    host.link(status="paused", id=link["id"])
    assert api.put(f"federation-upstreams/{host.name}/u/resume", None) == 204
    host.link(status="running")
    assert api.delete(host.path("u", "federation-upstream")) == 204
    assert api.get(f"federation-links/{host.name}") == []


def test_import_starts_new_links_and_keeps_the_paused_state_of_existing_ones(api, host):
    new, paused_item = host.item("new", host.value()), host.item("paused", host.value(), paused=True)
    arguments = {"x-queue-type": "quorum", "x-max-length": 7}
    queues = [{"vhost": host.name, "name": name, "arguments": arguments} for name in "ab"]
    assert api.ask("POST", "definitions", {"parameters": [new, paused_item, new], "queues": queues}) == (204, None)
    host.shovel("new", state="running")
    assert [queue["arguments"] for queue in api.get(f"queues/{host.name}")] == [arguments] * 2
    assert import_parameters(api, {**new, "paused": True}, host.item("paused", host.value())) == []
    assert api.get(f"parameters/shovel/{host.name}") == [new, paused_item]
    assert all(one in api.get("definitions")["parameters"] for one in (new, paused_item))

    assert len(import_parameters(api, host.item("new", {}))) == 2
    assert api.get(host.path("new")) == new
    note, = import_parameters(api, host.item("invalid", {}))
    assert "has no effect" in note and "cannot run" in host.shovel("invalid", state="paused")["reason"]
    assert api.put(f"shovels/{host.name}/invalid/resume", None) == 400


def test_links_stored_by_an_earlier_release_stay_paused_until_resumed(api, host, new_vhost):
    upstream = new_vhost()
    upstream.federate()
    host.federate(**{"federation-upstream-set": "europe"})
    host.publish("a", 2)
    old = [host.item("old", host.value()), host.item("unwanted", host.value()),
           host.item("paris", {"uri": upstream.uri}, "federation-upstream"),
           host.item("europe", [{"upstream": "paris"}], "federation-upstream-set")]
    for item in old:
        host.keep(item)
    assert len(import_parameters(api, *old)) == 3
    assert "resume it" in host.shovel("old", state="paused", node="")["reason"]
    assert [one["state"] for one in api.get(f"federation-upstreams/{host.name}")] == ["paused"]
    assert api.get(f"federation-links/{host.name}") == []
    assert {**old[0], "paused": True} in api.get("definitions")["parameters"]
    text = " ".join(warren("status")[1].split())
    assert "2 shovels are paused" in text and "1 federation upstream is paused" in text
    assert "warren shovel resume" in text and "warren federation resume" in text
    assert api.get(f"queues/{host.name}/a")["consumers"] == 0

    fine("shovel", "delete", "unwanted", "--vhost", host.name)
    fine("shovel", "resume", "old", "--vhost", host.name)
    fine("federation", "resume", "paris", "--vhost", host.name)
    host.shovel("old", forwarded=2)
    host.link(status="running", upstream="paris")
    assert "unstarted_links" not in api.get("overview")
    fine("shovel", "delete", "old", "--vhost", host.name)
    assert api.get(f"shovels/{host.name}") == []


def test_boot_definitions_start_links_and_a_restore_pauses_them(node, tmp_path):
    shovel = {"vhost": "/", "component": "shovel", "name": "s",
              "value": {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}}
    (tmp_path / "boot.json").write_text(json.dumps({"vhosts": [{"name": "/"}], "parameters": [shovel]}))
    first = Management(node(f"load_definitions={tmp_path / 'boot.json'}").http)
    first.wait(lambda: [one["state"] for one in first.get("shovels")] == ["running"])

    def run(command, api):
        done = subprocess.run(
            [BINARY, command, tmp_path / "backup", "--node", api.address.removesuffix("/api/")],
            capture_output=True, text=True, timeout=60, check=True)
        return done.stderr

    run("backup", first)
    (tmp_path / "second").mkdir()
    started = Node(tmp_path / "second")
    try:
        second = Management(started.http)
        assert "restored as paused: 1" in run("restore", second)
        assert second.get("parameters") == [{**shovel, "paused": True}]
    finally:
        started.stop()


def test_shovel_create_command_accepts_an_amqp10_address(host):
    vhost_option = ("--vhost", host.name)
    host.publish("a", 1)
    fine("shovel", "create", "s", *vhost_option, "--src-address", "/queues/a", "--dest-queue", "b")
    host.shovel("s", forwarded=1, src_protocol="amqp10", src_address="/queues/a")
    assert "/queues/a at amqp:///" in fine("shovel", "list", *vhost_option)


def test_shovel_and_federation_commands_manage_links(api, host, new_vhost, tmp_path):
    vhost_option = ("--vhost", host.name)
    host.publish("a", 1)
    fine("shovel", "create", "s", *vhost_option, "--src-queue", "a", "--dest-queue", "b", "--dest-uri-file", "-",
         "--prefetch-count", "5", "--definition", '{"ack-mode": "on-publish"}', "--paused", typed=host.uri + "\n")
    assert api.get(host.path("s")) == host.item(
        "s", host.value(**{"src-prefetch-count": 5, "ack-mode": "on-publish"}), paused=True)
    fine("shovel", "resume", "s", *vhost_option)
    host.shovel("s", forwarded=1)
    assert re.search(r"(?m)^s .* running .* exactly-once +1 +0 +\d+ s ago$", fine("shovel", "list", *vhost_option))
    assert listed("shovel", "show", "s", *vhost_option)["definition"]["src-prefetch-count"] == 5
    for command in ("restart", "pause", "delete"):
        fine("shovel", command, "s", *vhost_option)
    for command in ("show", "restart", "pause", "resume", "delete"):
        assert refused("shovel", command, "s", *vhost_option) == f"there is no shovel 's' in virtual host '{host.name}'"
    assert "src-queue" in refused("shovel", "declare", "s", *vhost_option)
    assert "cannot be read" in refused("federation", "set", "u", *vhost_option, "--uri-file", str(tmp_path / "missing"))

    upstream = new_vhost()
    upstream.federate()
    (tmp_path / "uri").write_text(upstream.uri + "\n")
    fine("federation", "set", "u", *vhost_option, "--uri-file", str(tmp_path / "uri"), "--max-hops", "2")
    assert listed("federation", "list", *vhost_option) == [
        {"vhost": host.name, "name": "u", "state": "active", "value": {"uri": upstream.uri, "max-hops": 2}}]
    host.federate(**{"federation-upstream": "u"})
    link = host.link(status="running")
    assert re.search(rf"(?m)^{link['id']} .* exchange +events +u +running", fine("federation", "status", *vhost_option))
    fine("federation", "restart", link["id"])
    for command in ("pause", "resume", "delete"):
        fine("federation", command, "u", *vhost_option)
    assert refused("federation", "restart", link["id"]).startswith("there is no federation link with the ID")


def test_link_metrics_are_served_by_the_node_that_runs_the_link(api, host):
    host.publish("a", 2)
    assert host.put("s", host.value()) == 201
    runner = host.shovel("s", forwarded=2, pending=0)["node"]
    address = next(one["management_address"] for one in api.get("nodes") if one["name"] == runner)

    def values(page, **labels):
        with open_page(f"http://{address}/{page}") as answer:
            families = text_string_to_metric_families(answer.read().decode())
        return {sample.name: sample.value for family in families for sample in family.samples
                if labels.items() <= sample.labels.items()}

    assert values("metrics", status="running")["rabbitmq_shovel_dynamic"] >= 1
    assert values("metrics", state="running")["warren_links"] >= 1
    assert values("metrics", vhost=host.name) == {}
    for page in ("metrics/per-object", f"metrics/detailed?family=link_metrics&vhost={host.name}"):
        found = values(page, vhost=host.name, kind="shovel", name="s")
        assert found.pop("warren_link_last_progress_timestamp_seconds") > 0
        assert found == {
            "warren_link_state": 1, "warren_link_forwarded_messages_total": 2, "warren_link_pending_messages": 0}
