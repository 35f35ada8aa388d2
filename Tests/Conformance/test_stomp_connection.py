"""STOMP: logins, versions, heart-beats, permissions, and how connections appear in the HTTP API."""
import time

import pytest

from broker import path, wait_for


@pytest.fixture
def account(http, fresh):
    """Creates a user with a virtual host of the same name, and returns the headers that log in there."""
    name = fresh("account")

    def create(**permissions):
        http.put(path("vhosts", name))
        http.put(path("users", name), {"password": "secret", "tags": ""})
        http.put(path("permissions", name, name), {"configure": ".*", "write": ".*", "read": ".*", **permissions})
        return {"login": name, "passcode": "secret", "host": name}

    yield create
    http.request("DELETE", path("vhosts", name))
    http.request("DELETE", path("users", name))


@pytest.mark.parametrize("offered, chosen", [
    (None, "1.0"), ("1.0", "1.0"), ("1.1", "1.1"), ("1.2", "1.2"), ("1.0,1.1", "1.1"), ("1.2,1.0,1.1", "1.2"),
    ("1.1,2.0", "1.1")])
def test_the_highest_common_version_is_chosen(stomp, offered, chosen):
    connected = stomp(offered).connected
    assert connected["version"] == chosen
    assert connected["session"] and "/" in connected["server"]


def test_version_mismatch_error_lists_the_supported_versions(stomp_socket):
    error = stomp_socket().try_login("2.0")
    assert (error.command, error["message"], error["version"]) == ("ERROR", "Version mismatch", "1.0,1.1,1.2")


def test_the_stomp_command_logs_in_too(stomp):
    assert stomp(command="STOMP").version == "1.2"


def test_sessions_have_different_names(stomp):
    assert len({stomp(node=node).connected["session"] for node in (0, 0, 1, 2)}) == 4


def test_without_a_login_the_default_user_is_used(stomp, queue):
    stomp(login=None, passcode=None).publish(f"/amq/queue/{queue()}", b"x", user_id="guest")


@pytest.mark.parametrize("headers", [{"login": "nobody-at-all"}, {"host": "no-such-vhost"}], ids=["user", "vhost"])
def test_login_is_refused_for_an_unknown_user_or_vhost(stomp_socket, headers):
    client = stomp_socket()
    error = client.try_login(**headers)
    assert (error.command, error["message"]) == ("ERROR", "Bad CONNECT")
    assert client.ending() == []


def test_a_wrong_password_is_refused(stomp_socket, account):
    error = stomp_socket().try_login(**{**account(), "passcode": "wrong"})
    assert (error.command, error["message"]) == ("ERROR", "Bad CONNECT")


def test_a_virtual_host_without_permissions_is_refused(stomp_socket, account):
    assert stomp_socket().try_login(**{**account(), "host": "/"})["message"] == "Bad CONNECT"


def test_the_host_header_selects_the_virtual_host(stomp, account, http, broker, name):
    headers = account()
    stomp(**headers).publish(f"/queue/{name}", b"x")
    assert http.get(path("queues", headers["host"], name))["durable"]
    assert not broker.has(name)


def test_a_frame_before_the_login_is_refused(stomp_socket, broker, name):
    client = stomp_socket()
    client.send("SEND", destination=f"/queue/{name}")
    assert client.error()["message"] == "Illegal command"
    assert not broker.has(name)


def test_frames_may_follow_connect_without_waiting(stomp_socket, queue):
    client, destination = stomp_socket(), f"/amq/queue/{queue()}".encode()
    client.write(
        b"CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\0"
        b"SUBSCRIBE\nid:1\ndestination:%s\n\n\0SEND\ndestination:%s\n\nearly\0" % (destination, destination))
    assert client.frame().command == "CONNECTED"
    assert client.message().body == b"early"


def test_disconnect_is_answered_and_earlier_messages_are_kept(stomp, queue, broker):
    name, client = queue(), stomp()
    for _ in range(200):
        client.send("SEND", body=b"x", destination=f"/amq/queue/{name}")
    client.send("DISCONNECT", receipt="bye")
    assert [(frame.command, frame["receipt-id"]) for frame in client.ending()] == [("RECEIPT", "bye")]
    wait_for(lambda: broker.count(name) == 200)


@pytest.mark.parametrize("wished, answered", [(None, "0,0"), ("0,0", "0,0"), ("500,2500", "2000,1000"),
                                              ("10000,0", "0,10000")])
def test_heart_beats_follow_the_client_request_in_whole_seconds(stomp, wished, answered):
    assert stomp(heart_beat=wished).connected["heart-beat"] == answered


def test_heart_beats_keep_a_connection_open_and_silence_closes_it(stomp):
    beating, silent = stomp(heart_beat="1000,1000"), stomp(heart_beat="1000,0")
    for _ in range(16):
        beating.write(b"\n")
        time.sleep(0.25)
    beating.request("BEGIN", transaction="still-open")
    assert beating.heart_beats >= 2
    assert {frame.command for frame in silent.ending()} <= {"ERROR"}


@pytest.mark.parametrize("missing, command, destination", [
    ("write", "SEND", "/topic/a"), ("write", "SEND", "/amq/queue/a"), ("configure", "SEND", "/queue/a"),
    ("read", "SUBSCRIBE", "/queue/a"), ("read", "SUBSCRIBE", "/topic/a"), ("configure", "SUBSCRIBE", "/topic/a")])
def test_a_missing_permission_closes_the_connection(stomp, account, missing, command, destination):
    client = stomp(**account(**{missing: "^$"}))
    client.send(command, destination=destination, id="1")
    assert client.ending()[0]["message"] == "access_refused"


@pytest.mark.parametrize("command", ["SEND", "SUBSCRIBE"])
def test_topic_permissions_apply(stomp, account, http, command):
    headers = account()
    http.put(path("topic-permissions", headers["host"], headers["login"]),
             {"exchange": "amq.topic", "write": "^open", "read": "^open"})
    client = stomp(**headers)
    client.request(command, destination="/topic/open.a", id="1")
    client.send(command, destination="/topic/secret.a", id="2")
    assert client.error()["message"] == "access_refused"


def test_user_id_of_another_user_is_refused(stomp, account):
    client = stomp(**account())
    client.send("SEND", destination="/topic/a", user_id="guest")
    assert client.error()["message"] == "precondition_failed"


def test_the_connection_limit_of_a_virtual_host_applies(stomp_socket, account, http):
    headers = account()
    http.put(path("vhost-limits", headers["host"], "max-connections"), {"value": 0})
    assert stomp_socket().try_login(**headers).command == "ERROR"


@pytest.mark.parametrize("version", ["1.0", "1.2"])
def test_a_connection_and_its_consumer_are_listed(stomp, account, http, version):
    headers = account()
    client = stomp(version, **headers).subscribe("/queue/listed", ack="client", prefetch_count=7)
    [connection] = wait_for(lambda: [
        each for each in http.get(path("vhosts", headers["host"], "connections")) if "protocol" in each])
    assert (connection["protocol"], connection["user"]) == (f"STOMP {version}", headers["login"])
    assert connection["peer_port"] == client.stream.getsockname()[1]
    [consumer] = wait_for(lambda: http.get(path("consumers", headers["host"])))
    assert (consumer["queue"]["name"], consumer["prefetch_count"], consumer["ack_required"]) == ("listed", 7, True)


def test_an_operator_closes_a_connection(stomp, account, http):
    headers = account()
    client = stomp(**headers)
    [connection] = wait_for(lambda: http.get(path("vhosts", headers["host"], "connections")))
    http.do("DELETE", path("connections", connection["name"]))
    assert [frame.command for frame in client.ending()] == ["ERROR"]


@pytest.mark.parametrize("protocol", ["stomp", "http/web-stomp"])
def test_the_listeners_are_listed_and_checked(http, stomp_socket, web_stomp, protocol):
    assert protocol in {listener["protocol"] for listener in http.get("overview")["listeners"]}
    assert http.get(path("health", "checks", "protocol-listener", protocol))["status"] == "ok"
