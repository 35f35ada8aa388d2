"""The LDAP backend against a real slapd."""
import contextlib
import json
import select
import socket
import socketserver
import threading

import pika
import pytest

from authority import Authority
from channels import confirming, declare_operation, publish_operation
from http_requests import http_request
from slapd import BASE_DN, GROUPS, PEOPLE, SERVICE_DN, Slapd, dn, password
from waiting import wait_for

PATTERN = f"user_dn_pattern=uid=${{username}},{PEOPLE}"
LOOKUP = ("user_dn_pattern=${username}@example.com", "dn_lookup_attribute=mail", f"dn_lookup_base={BASE_DN}")
SPECIAL_NAME = "a*(b),c+d"


def account(key):
    return f"{key}.user_dn={SERVICE_DN}", f"{key}.password={password('service')}"


@pytest.fixture
def slapd(tmp_path):
    (tmp_path / "slapd").mkdir()
    with contextlib.closing(Slapd(tmp_path / "slapd")) as server:
        yield server


@pytest.fixture
def broker(node, slapd):
    """Starts a node that tries its internal users and then slapd. Afterwards, asserts that no password was logged."""
    started = []

    def start(*settings, chain=("auth_backends.2=ldap",)):
        base_settings = dict(
            setting.split("=", 1) for setting in ("servers.1=127.0.0.1", f"port={slapd.port}", *settings))
        keys = [f"auth_ldap.{key}={value}" for key, value in base_settings.items()]
        started.append(node("auth_backends.1=internal", *chain, *keys))
        return started[-1]

    yield start
    for server in started:
        assert "secret-of" not in server.text()


def connect(server, user, secret=None, vhost="/"):
    credentials = pika.PlainCredentials(user, password(user) if secret is None else secret)
    return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", server.amqp, vhost, credentials))


def logs_in(server, user, secret=None, vhost="/"):
    try:
        connect(server, user, secret, vhost).close()
        return True
    except (pika.exceptions.ProbableAuthenticationError, pika.exceptions.ProbableAccessDeniedError):
        return False


def is_allowed(server, user, operation):
    with connect(server, user) as connection:
        channel = confirming(connection)
        try:
            operation(channel)
            return True
        except pika.exceptions.ChannelClosedByBroker as refusal:
            assert refusal.reply_code == 403
            return False


def tags(server, user):
    """Returns None if the user may not use the HTTP API."""
    status, answer = http_request("GET", f"http://127.0.0.1:{server.http}/api/whoami", login=f"{user}:{password(user)}")
    assert status < 300 or status == 401
    return None if status == 401 else sorted(json.loads(answer)["tags"])


def wait_for_log(server, text):
    wait_for(lambda: text in server.text(), 10, describe=server.text)


def test_simple_bind_grants_all_permissions_but_no_tags(broker):
    server = broker(PATTERN)
    assert is_allowed(server, "alice", declare_operation("q")) and is_allowed(server, "alice", publish_operation("key"))
    assert tags(server, "alice") is None
    assert not logs_in(server, "alice", password("bob"))
    assert not logs_in(server, "nobody")


def test_an_empty_password_never_binds(broker, slapd):
    server = broker(PATTERN)
    assert not logs_in(server, "alice", "")
    assert logs_in(server, "bob")
    assert "uid=bob" in slapd.log.read_text() and "uid=alice" not in slapd.log.read_text()


def test_user_name_is_escaped_in_the_dn(broker):
    server = broker(PATTERN)
    assert logs_in(server, SPECIAL_NAME)
    assert not logs_in(server, "dave,ou=former", password("dave"))


@pytest.mark.parametrize("settings", [
    account("dn_lookup_bind"), ["dn_lookup_bind=anon"], [f"user_bind_pattern=uid=${{username}},{PEOPLE}"]],
    ids=["service", "anonymous", "after the bind"])
def test_a_dn_lookup_must_find_exactly_one_entry(broker, settings):
    server = broker(*LOOKUP, *settings, f'queries.tags=[{{management, {{in_group, "{dn("team")}"}}}}]')
    assert tags(server, "bob") == tags(server, SPECIAL_NAME) == ["management"]
    assert not logs_in(server, "bob", password("alice"))
    for name in ("bo*", "*", "bob@example.com)(mail=*", "b\\6fb"):
        assert not logs_in(server, name, password("bob"))
    assert not logs_in(server, "carol")
    wait_for_log(server, "the DN lookup has found 2 entries")


def test_domain_prefix_is_split_from_the_user_name(broker):
    server = broker(f"user_bind_pattern=uid=${{ad_user}},ou=${{ad_domain}},{BASE_DN}")
    assert logs_in(server, "people\\alice", password("alice"))
    assert not logs_in(server, "groups\\alice", password("alice"))


@pytest.mark.parametrize("mode", ["use_ssl", "use_starttls"])
@pytest.mark.parametrize("case", ["trusted", "untrusted", "another name", "unverified"])
def test_tls_verifies_the_server(broker, slapd, tmp_path, monkeypatch, mode, case):
    # libldap's own configuration must not turn the verification off.
    monkeypatch.setenv("LDAPTLS_REQCERT", "never")
    Authority(tmp_path)
    ca_setting = f"ssl_options.cacertfile={slapd.authority}"
    settings = {
        "trusted": [ca_setting, "ssl_options.verify=verify_peer"], "unverified": ["ssl_options.verify=verify_none"],
        "untrusted": [f"ssl_options.cacertfile={tmp_path / 'ca.pem'}"],
        "another name": [ca_setting, "ssl_options.sni=other.example.com"]}[case]
    port = slapd.tls_port if mode == "use_ssl" else slapd.port
    server = broker(PATTERN, f"{mode}=true", f"port={port}", *settings)
    if case in ("trusted", "unverified"):
        assert logs_in(server, "alice") and not logs_in(server, "alice", "wrong")
        assert "TLS established" in slapd.log.read_text()
    else:
        assert not logs_in(server, "alice")
        assert "uid=alice" not in slapd.log.read_text()
        wait_for_log(server, "TLS failed")


@pytest.mark.parametrize("is_trusted", [True, False])
def test_a_server_beyond_loopback_gets_passwords_only_with_tls(broker, slapd, tmp_path, is_trusted):
    Authority(tmp_path)
    # This address reaches the local server, but is no loopback address.
    server = broker(
        PATTERN, "servers.1=0.0.0.0", "ssl_options.sni=127.0.0.1",
        f"ssl_options.cacertfile={slapd.authority if is_trusted else tmp_path / 'ca.pem'}")
    assert logs_in(server, "alice") == is_trusted
    if is_trusted:
        assert "TLS established" in slapd.log.read_text()
    else:
        assert "uid=alice" not in slapd.log.read_text()
        wait_for_log(server, "auth_ldap.use_starttls = false")


def test_group_settings_follow_nested_groups(broker):
    server = broker(
        PATTERN, f"group_lookup_base={GROUPS}", "groups.nested=true", f"groups.tags.administrator={dn('admins')}",
        f"groups.tags.management={dn('everybody')}", f"groups.vhost=cn=vhost-${{vhost}},{GROUPS}",
        f"groups.configure={dn('admins')}", f"groups.write.1={dn('admins')}", f"groups.write.2={dn('team')}")
    assert server.put("vhosts/private", {})[0] == 201
    assert (tags(server, "alice"), tags(server, "bob")) == (["administrator", "management"], ["management"])
    assert tags(server, "carol") is None
    assert logs_in(server, "alice", vhost="private") and not logs_in(server, "bob", vhost="private")
    assert logs_in(server, SPECIAL_NAME) and not logs_in(server, "carol")
    assert is_allowed(
        server, "alice", declare_operation("q")) and not is_allowed(server, "bob", declare_operation("other"))
    assert is_allowed(server, "bob", publish_operation("key"))
    assert not is_allowed(server, "alice", lambda channel: channel.basic_get("q"))


def test_queries_decide_tags_virtual_hosts_resources_and_topics(broker):
    server = broker(
        PATTERN, *account("other_bind"), f"group_lookup_base={GROUPS}",
        f'queries.tags=[{{administrator, {{in_group, "{dn("admins")}"}}}},'
        f' {{monitoring, {{in_group, "{dn("staff")}"}}}},'
        ' {management, {equals, {attribute, "${user_dn}", "mail"}, "bob@example.com"}}].',
        f'queries.vhost_access={{in_group_nested, "cn=vhost-${{vhost}},{GROUPS}", "member"}}.',
        'queries.resource_access={for, [{permission, configure, {match, "${name}", "^${username}-"}},'
        f' {{permission, write, {{exists, "{GROUPS}"}}}}]}}.',
        'queries.topic_access={match, {string, "${routing_key}"}, {string, "^${username}[.]"}}.')
    assert (tags(server, "alice"), tags(server, "bob")) == (["administrator", "monitoring"], ["management"])
    assert not logs_in(server, "carol")
    assert is_allowed(
        server, "bob", declare_operation("bob-q")) and not is_allowed(server, "bob", declare_operation("alice-q"))
    assert is_allowed(
        server, "bob", publish_operation("bob.key")) and not is_allowed(server, "bob", publish_operation("alice.key"))
    assert not is_allowed(server, "bob", lambda channel: channel.basic_get("bob-q"))
    assert is_allowed(server, SPECIAL_NAME, declare_operation(f"{SPECIAL_NAME}-q")) and not is_allowed(
        server, SPECIAL_NAME, declare_operation("b,cd-q"))


def test_ldap_authenticates_and_stored_permissions_authorize(broker):
    server = broker(PATTERN, chain=["auth_backends.2.authn=ldap", "auth_backends.2.authz=internal"])
    server.put("users/alice", {"password_hash": "", "tags": "monitoring"})
    server.put("permissions/%2F/alice", {"configure": "^mine", "write": "", "read": ""})
    assert is_allowed(
        server, "alice", declare_operation("mine")) and not is_allowed(server, "alice", declare_operation("other"))
    assert tags(server, "alice") == ["monitoring"]
    assert not logs_in(server, "alice", "wrong") and not logs_in(server, "bob")


def test_access_is_denied_until_a_stopped_ldap_server_restarts(broker, slapd):
    server = broker(PATTERN, f'queries.resource_access={{in_group, "{dn("admins")}"}}.')
    assert logs_in(server, "alice")
    # The restart breaks the pooled connection.
    slapd.close()
    slapd.start()
    channel = connect(server, "alice").channel()
    slapd.close()
    assert not logs_in(server, "alice")
    with pytest.raises((pika.exceptions.ChannelClosedByBroker, pika.exceptions.ConnectionClosedByBroker)):
        declare_operation("q")(channel)
    wait_for_log(server, "Connection refused")
    slapd.start()
    assert is_allowed(server, "alice", declare_operation("q"))


def test_servers_that_refuse_or_hang_are_skipped(broker, slapd):
    with socket.create_server(("127.0.0.3", slapd.tls_port)):
        server = broker(
            PATTERN, "servers.1=127.0.0.2", "servers.2=127.0.0.3", "servers.3=127.0.0.1", "use_ssl=true",
            f"port={slapd.tls_port}", f"ssl_options.cacertfile={slapd.authority}", "ssl_options.verify=verify_peer",
            "timeout=4000")
        assert logs_in(server, "alice")


def test_a_wrong_service_password_is_logged_as_the_cause(broker):
    server = broker(*LOOKUP, f"dn_lookup_bind.user_dn={SERVICE_DN}", "dn_lookup_bind.password=secret-of-nobody")
    assert not logs_in(server, "alice")
    wait_for_log(server, f"the bind as '{SERVICE_DN}' failed: Invalid credentials")


def test_only_a_node_that_uses_ldap_needs_the_library(broker, node, tmp_path, monkeypatch):
    # These empty files hide the system's library from the loader.
    for name in ("libldap.so.2", "libldap-2.5.so.0", "libldap_r-2.4.so.2"):
        (tmp_path / name).touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path), prepend=":")
    with pytest.raises(pika.exceptions.AMQPError):
        broker(PATTERN)
    assert "needs OpenLDAP's library libldap" in (tmp_path / "log").read_text()
    assert node().get("overview")[0] == 200


def test_a_name_with_stray_spaces_is_refused(broker):
    server = broker(PATTERN)
    assert [logs_in(server, name, password("alice")) for name in ("alice", "alice ", " alice")] == [True, False, False]


def test_a_misspelled_group_is_named_in_the_log(broker):
    server = broker(PATTERN, f"groups.vhost=cn=typo,{GROUPS}", f"groups.tags.monitoring=cn=other-typo,{GROUPS}")
    assert not logs_in(server, "alice")
    for name in ("typo", "other-typo"):
        wait_for(lambda name=name: f"the group 'cn={name},{GROUPS}' does not exist" in server.text())


def test_the_queries_of_advanced_config_apply(broker, tmp_path, monkeypatch):
    (tmp_path / "advanced.config").write_text(f"""
        [{{rabbitmq_auth_backend_ldap, [
            {{vhost_access_query, {{'or', [{{in_group, "{dn("admins")}"}}, {{in_group, "{dn("team")}"}}]}}}},
            {{resource_access_query, {{match, "${{name}}", "^(amq|${{username}})\\\\."}}}},  % A comment.
            {{topic_access_query, {{equals, "${{routing_key}}", "open"}}}},
            {{tag_queries, [{{monitoring, {{in_group, "{dn("admins")}"}}}}]}}]}}].""")
    monkeypatch.setenv("WARREN_RABBITMQ_DIR", str(tmp_path))
    server = broker(PATTERN)
    assert not logs_in(server, "carol")
    assert is_allowed(
        server, "bob", declare_operation("bob.q")) and not is_allowed(server, "bob", declare_operation("bob-q"))
    assert is_allowed(
        server, "bob", publish_operation("open")) and not is_allowed(server, "bob", publish_operation("other"))
    assert (tags(server, "alice"), tags(server, "bob")) == (["monitoring"], None)


def test_negated_query_on_a_missing_entry_denies_access(broker):
    query = f"""{{'not', {{equals, "${{user_dn}}", {{attribute, "{dn("typo")}", "member"}}}}}}"""
    server = broker(PATTERN, f"queries.vhost_access={query}")
    assert not logs_in(server, "alice")
    wait_for_log(server, f"'{dn('typo')}' does not exist")


def test_a_changed_password_causes_one_rejected_bind(broker, slapd):
    server = broker(PATTERN, f"groups.write={dn('admins')}")
    channels = [connect(server, name, password("alice")).channel() for name in ["alice", "Alice"] * 4]
    slapd.change_password("alice", "secret-of-today")
    for channel in channels:
        channel.basic_publish("amq.direct", "key", b"")
    wait_for(lambda: sum("amq.direct" in line for line in server.text().splitlines()) >= 8, 30, describe=server.text)
    with connect(server, "alice", "secret-of-today") as connection:
        channel = confirming(connection)
        publish_operation("key")(channel)
    assert slapd.rejected_binds() == 1
    # A login shows that the password is valid again, as after an account was unlocked.
    slapd.change_password("alice", password("alice"))
    assert is_allowed(server, "alice", publish_operation("key"))


def test_a_silently_dropped_connection_is_replaced(broker, slapd):
    known = set()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            known.add(self)
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", slapd.port)) as upstream:
                other = {self.request: upstream, upstream: self.request}
                while data := (source := select.select(list(other), [], [])[0][0]).recv(65536):
                    if self in known:
                        other[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            server = broker(PATTERN, f"port={relay.server_address[1]}")
            assert logs_in(server, "alice")
            known.clear()
            assert all(logs_in(server, "alice") for _ in range(5))
            assert len(known) < 5, "working connections are reused"
        finally:
            relay.shutdown()
