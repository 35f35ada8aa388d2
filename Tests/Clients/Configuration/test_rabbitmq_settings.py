"""RabbitMQ's advanced.config, configuration directory and image variables, and files that hold a password."""
import contextlib
import os
import socket
import subprocess

import pika
import pytest

from authority import Authority
from single import BINARY, free_port
from waiting import wait_for

LOGIN = "default_user = app\ndefault_pass = s3cret\n"
TERMS = '[{rabbit, [{default_user, <<"app">>}, {default_pass, <<"s3cret">>}]}].'
LDAP = "auth_backends.1 = ldap\nauth_ldap.servers.1 = 127.0.0.1\n"
QUERY = "[{rabbitmq_auth_backend_ldap, [{vhost_access_query, {constant, false}}]}]."


@pytest.fixture
def prepare(tmp_path):
    """Writes files as in the image, where `etc` stands for /etc/rabbitmq, and returns the options for `subprocess`."""
    def write(files, variables, directory="etc"):
        for name, text in {"warren.conf": "loopback_users.guest = false\n", **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_bytes(text if isinstance(text, bytes) else text.encode())
        environment = {name: value for name, value in os.environ.items() if not name.startswith("RABBITMQ_")}
        environment |= {f"RABBITMQ_{name}": str(value) for name, value in variables.items()}
        environment |= {"WARREN_RABBITMQ_DIR": directory, "WARREN_DATA_DIR": str(tmp_path / "data")}
        return {"cwd": tmp_path, "env": environment}

    return write


@pytest.fixture
def check(prepare):
    """Returns the effective settings, or None if a node would not start, and the warnings and errors."""
    def run(files, directory="etc", **variables):
        result = subprocess.run(
            [BINARY, "config", "check", "--config", "warren.conf"], capture_output=True, text=True, check=False,
            **prepare(files, variables, directory))
        assert result.returncode in (0, 1) and "s3cret" not in result.stdout + result.stderr, result.stderr
        settings = dict(line.rsplit("  # ", 1)[0].split(" = ", 1) for line in result.stdout.splitlines())
        return None if result.returncode else settings, result.stderr

    return run


def logs_in(port, user, password):
    try:
        credentials = pika.PlainCredentials(user, password)
        pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, credentials=credentials)).close()
        return True
    except pika.exceptions.AMQPConnectionError:
        return False


LOGINS = {
    "secrets": ({"u": "app\n", "p": "s3cret\r\n"}, {"DEFAULT_USER_FILE": "u", "DEFAULT_PASS_FILE": "p"}),
    "bitnami": ({"p": "s3cret\r".encode("utf-16")}, {"USERNAME": "app", "PASSWORD_FILE": "p"}),
    "misspelt": ({}, {"DEFAULT_USER": "app", "DEFAULT_PASSWORD": "s3cret"}),
    "config file": ({"my.conf": LOGIN}, {"CONFIG_FILE": "my"}),
    "config directory": ({"more/a.conf": LOGIN}, {"CONFIG_FILES": "more"}),
    "config pattern": ({"more/a.cfg": LOGIN}, {"CONFIG_FILES": "more/*.cfg"}),
    "advanced file": ({"my.config": TERMS}, {"ADVANCED_CONFIG_FILE": "my.config"}),
    "arguments": ({}, {"SERVER_ADDITIONAL_ERL_ARGS": '+S 2 -rabbit default_user <<"app">> default_pass "s3cret"'}),
    "rabbitmq.conf": ({"etc/rabbitmq.conf": LOGIN}, {}),
    "secret": ({"warren.conf": "default_user = app\ndefault_pass = old", "p": "s3cret"}, {"DEFAULT_PASS_FILE": "p"}),
    "own file": ({"warren.conf": LOGIN, "etc/rabbitmq.conf": "default_user = guest\ndefault_pass = guest"}, {}),
    "conf.d": ({"etc/rabbitmq.conf": "default_user = other", "etc/conf.d/a.conf": LOGIN}, {}),
    "advanced.config": ({"etc/rabbitmq.conf": "default_user = other", "etc/advanced.config": TERMS}, {}),
    "rabbitmq.config": ({"etc/rabbitmq.config": TERMS}, {}),
    "rabbitmq-env.conf": ({"etc/rabbitmq-env.conf": "DEFAULT_USER=app\nexport RABBITMQ_DEFAULT_PASS='s3cret' # a"}, {}),
    "reference": ({"warren.conf": "default_user = app\ndefault_pass = $(<p)", "p": "\ufeffs3cret\r\n\r\n"}, {}),
}


@pytest.mark.parametrize("case", LOGINS)
def test_configured_default_user_replaces_guest(prepare, case):
    port = free_port()
    settings = [
        f"listeners.tcp.default=127.0.0.1:{port}", "management.tcp.ip=127.0.0.1", f"management.tcp.port={free_port()}",
        f"cluster_formation.classic_config.nodes.1=warren@127.0.0.1:{free_port()}"]
    command = [BINARY, "server", "--config", "warren.conf", *(f"--set={setting}" for setting in settings)]
    with subprocess.Popen(command, **prepare(*LOGINS[case])) as server:
        try:
            wait_for(lambda: logs_in(port, "app", "s3cret") or logs_in(port, "guest", "guest"))
            assert not logs_in(port, "guest", "guest")
        finally:
            server.kill()


UNUSABLE = {
    "crl_check": ({"advanced.config": "[{rabbit, [{ssl_options, [{crl_check, true}]}]}]."}, {}, [True, False]),
    "verify_fun": (
        {"etc/advanced.config": "[{rabbit, [{ssl_options, [{verify_fun, {fun a:b/3, []}}]}]}]."}, {}, [True, False]),
    "advanced.config": ({"advanced.config": QUERY[:-3]}, {}, [False, False]),
    "DEFAULT_PASS_FILE": ({}, {"DEFAULT_PASS_FILE": "gone"}, [True, True]),
    "gone.json": ({"etc/rabbitmq.conf": "load_definitions = gone.json"}, {}, [True, True]),
    "etcd": ({"etc/rabbitmq.conf": "cluster_formation.peer_discovery_backend = etcd"}, {}, [True, True]),
    "closed to other machines": ({}, {"MANAGEMENT_SSL_CERTFILE": "gone"}, [True, True]),
}


@pytest.mark.parametrize("reason", UNUSABLE)
def test_node_with_data_starts_but_closes_the_listeners_that_an_unusable_setting_protects(
        prepare, check, tmp_path, reason):
    files, variables, expected = UNUSABLE[reason]
    tcp_port, secure, http = free_port(), free_port(), free_port()
    certificate, key = Authority(tmp_path).sign("server", "/CN=localhost")
    base_conf = "\n".join([
        f"listeners.tcp.1 = 127.0.0.1:{tcp_port}", f"listeners.ssl.1 = 127.0.0.1:{secure}",
        f"ssl_options.certfile = {certificate}", f"ssl_options.keyfile = {key}",
        "management.tcp.ip = 127.0.0.1", f"management.tcp.port = {http}",
        f"cluster_formation.classic_config.nodes.1 = warren@127.0.0.1:{free_port()}"])

    def ask(*words):
        command = [BINARY, *words, "--node", f"http://127.0.0.1:{http}"]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def is_open(port):
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    @contextlib.contextmanager
    def running(files, variables):
        options = prepare({"warren.conf": base_conf, **files}, variables)
        with subprocess.Popen([BINARY, "server", "--config", "warren.conf"], **options) as server:
            try:
                yield
            finally:
                server.kill()

    with running({}, {}):
        wait_for(lambda: logs_in(tcp_port, "guest", "guest"))
    with running(files, variables):
        wait_for(lambda: ask("vhost", "add", "written").returncode == 0)
        wait_for(lambda: [is_open(tcp_port), is_open(secure)] == expected)
        wait_for(lambda: (ask("check", "ready").returncode == 0) == any(expected))
        assert reason in " ".join(ask("status").stdout.split())
        assert ask("check", "config").returncode != 0
        assert [logs_in(tcp_port, "guest", "guest"), is_open(secure)] == expected
    assert check({"warren.conf": base_conf + "\nheartbeat = often"}, **variables)[0] is None


@pytest.mark.parametrize("address", ["192.0.2.1:5672", "[2001:db8::1]:5672", '"192.0.2.1:5672"'])
def test_an_address_of_another_machine_does_not_stop_a_node_with_data(check, address):
    settings, stderr = check({"data/store": "", "etc/rabbitmq.conf": f"listeners.tcp.1 = {address}"})
    assert settings and "is not an address of this machine; the node starts only because it has data" in stderr


def test_member_with_unusable_cluster_settings_does_not_form_a_new_cluster(prepare):
    http = free_port()
    base_conf = (
        f"listeners.tcp.1 = 127.0.0.1:{free_port()}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http}")
    cluster = "node.name = n1\ncluster.secret = s\n" + "".join(
        f"cluster_formation.classic_config.nodes.{n} = n{n}@127.0.0.1:{free_port()}\n" for n in (1, 2, 3))
    command = [BINARY, "server", "--config", "warren.conf"]
    with subprocess.Popen(
            command, **prepare({"warren.conf": base_conf, "etc/rabbitmq.conf": cluster}, {})) as server:
        try:
            alive = [BINARY, "check", "alive", f"--node=http://127.0.0.1:{http}"]
            wait_for(lambda: subprocess.run(alive, check=False).returncode == 0)
        finally:
            server.kill()
    options = prepare({"warren.conf": base_conf, "etc/rabbitmq.conf": cluster + "cluster.failure_timeout = 5s"}, {})
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False, **options)
    assert done.returncode == 1 and "cluster.failure_timeout = 5s" in done.stderr


def test_advanced_config_is_translated_to_settings(check):
    settings, stderr = check({"advanced.config": """
        [{rabbit, [
            {loopback_users, [<<"guest">>, <<"ops">>]}, {tcp_listeners, [{{127,0,0,1}, 5673}, {"::1", 5673}]},
            {auth_backends, [{rabbit_auth_backend_ldap, rabbit_auth_backend_internal}, rabbit_auth_backend_oauth2]},
            {auth_mechanisms, ['PLAIN']}, {default_permissions, [<<"c">>, <<"w">>, <<"r">>]}, {default_user_tags, []},
            {ssl_options, [{verify, verify_peer}, {versions, ['tlsv1.3']}]}, {consumer_timeout, undefined},
            {vm_memory_high_watermark, 0.5}, {disk_free_limit, 1_000_000}]},
         {rabbitmq_mqtt, [{allow_anonymous, false}, {tcp_listeners, []}]},
         {rabbitmq_management, [{listener, [{port, 15673}, {ip, "127.0.0.1"}]}]},
         {rabbitmq_auth_backend_oauth2, [
            {resource_server_id, <<"mq">>}, {scope_aliases, #{<<"a">> => [<<"b">>, <<"c">>]}},
            {key_config, [{jwks_url, "https://127.0.0.1/keys"}, {algorithms, [<<"RS256">>]}]}]},
         {rabbitmq_auth_backend_ldap, [{servers, ["127.0.0.1"]}, {other_bind, {"cn=a", "s3cret"}}]}]."""})
    expected = {
        "loopback_users.guest": "true", "loopback_users.ops": "true", "listeners.tcp.1": "127.0.0.1:5673",
        "listeners.tcp.2": "::1:5673", "auth_backends.1.authn": "ldap", "auth_backends.1.authz": "internal",
        "auth_backends.2": "oauth2", "auth_mechanisms.1": "PLAIN", "default_permissions.write": "w",
        "default_user_tags.administrator": "false", "ssl_options.verify": "verify_peer",
        "ssl_options.versions.1": "tlsv1.3", "consumer_timeout": "infinity", "vm_memory_high_watermark.relative": "0.5",
        "disk_free_limit.absolute": "1000000", "mqtt.allow_anonymous": "false", "mqtt.listeners.tcp": "none",
        "management.tcp.port": "15673", "management.tcp.ip": "127.0.0.1", "auth_oauth2.scope_aliases.a": "b c",
        "auth_oauth2.algorithms.1": "RS256", "auth_ldap.other_bind.user_dn": "cn=a"}
    assert settings and {key: settings.get(key) for key in expected} == expected, stderr
    assert "no effect" not in stderr


def test_ldap_without_a_query_gets_a_warning(check):
    assert "every user of the directory" in check({"warren.conf": LDAP})[1]
    settings, stderr = check({"warren.conf": LDAP, "advanced.config": QUERY})
    assert (settings["auth_ldap.queries.vhost_access"], stderr) == ("{'constant', 'false'}", "")


def test_ldap_group_keys_take_precedence_over_advanced_config_queries(check):
    settings, stderr = check({"warren.conf": LDAP + "auth_ldap.groups.vhost = cn=a", "advanced.config": QUERY})
    assert "auth_ldap.queries.vhost_access" not in settings
    assert "auth_ldap.groups.vhost (warren.conf:3) takes precedence" in stderr


@pytest.mark.parametrize("terms", [
    QUERY.replace("access", "acess"), QUERY.replace("rabbitmq_", "rabbit_"), QUERY.replace("constant", "const"),
    QUERY[:-3], TERMS.replace('<<"s3', '<"s3'), TERMS.replace('<<"s3cret">>', '{encrypted, <<"s3cret">>}'),
    "[{rabbit, [{ssl_options, [{crl_check, true}]}]}].",
    "[{rabbit, [{ssl_options, [{verify_fun, {fun a:b/3, []}}]}]}].",
    "[{rabbit, [{tcp_listener, []}]}].", '[{rabbit, [{loopback_user, [<<"a">>]}]}].'])
def test_a_restriction_that_cannot_apply_stops_the_start(check, terms):
    settings, stderr = check({"warren.conf": LDAP, "advanced.config": terms})
    assert settings is None and "error: advanced.config" in stderr


@pytest.mark.parametrize("terms", [
    "[{rabbit, [{heartbeat, often}]}].", "[{rabbit, [{heartbeat, 1}]", "[{kernel, [{net_ticktime, 9}]}].", QUERY,
    "[{rabbit, [{credit_flow_default_credit, {400, 200}}]}].", "[{rabbitmq_shovel, [{shovels, [{one, []}]}]}]."])
def test_other_unusable_terms_get_a_warning(check, terms):
    settings, stderr = check({"advanced.config": terms})
    assert settings and "warning: advanced.config" in stderr and "no effect" in stderr


@pytest.mark.parametrize(("terms", "key"), [
    ("rabbit, [{loopback_users, []}]", "loopback_users.guest"),
    ('rabbit, [{load_definitions, "gone.json"}]', "load_definitions"),
    ("rabbit, [{auth_backends, [rabbit_auth_backend_ldap, rabbit_auth_backend_internal]}]", "auth_backends"),
    ('rabbit, [{ssl_listeners, [5671]}, {ssl_options, [{certfile, "gone"}, {keyfile, "gone"}]}]', "listeners.ssl"),
    ("rabbit, [{cluster_formation, [{peer_discovery_backend, rabbit_peer_discovery_k8s}]}]", "cluster_formation"),
    ("rabbitmq_mqtt, [{tcp_listeners, [1883]}]", "mqtt.listeners.tcp"),
    ('rabbitmq_mqtt, [{default_user, <<"admin">>}]', "mqtt.default_user")])
def test_leftover_advanced_config_neither_loosens_access_nor_stops_the_start(check, terms, key):
    settings, stderr = check({"warren.conf": "", "advanced.config": f"[{{{terms}}}]."})
    assert settings and not any(name.startswith(key) for name in settings), stderr
    assert f"warning: advanced.config: {key}" in stderr


@pytest.mark.parametrize("is_global", ["false", "true"])
def test_the_default_prefetch_count_is_read(check, is_global):
    terms = f"[{{rabbit, [{{default_consumer_prefetch, {{{is_global}, 1}}}}]}}]."
    for files, variables in [
            ({"etc/advanced.config": terms}, {}), ({"advanced.config": terms}, {}),
            ({}, {"SERVER_ADDITIONAL_ERL_ARGS": f"-rabbit default_consumer_prefetch {{{is_global},1}}"})]:
        empty = dict.fromkeys(["etc/advanced.config", "advanced.config"], "")
        settings, stderr = check(empty | files, **variables)
        assert settings["default_consumer_prefetch"] == "1" and "prefetch" not in stderr


def test_a_leftover_file_keeps_the_configured_backends(check):
    keys = LDAP.replace("1 = ldap", "1.authn = ldap\nauth_backends.1.authz = internal")
    terms = "[{rabbit, [{auth_backends, [rabbit_auth_backend_ldap]}]}]."
    assert check({"warren.conf": keys, "advanced.config": terms})[0]["auth_backends.1.authz"] == "internal"


@pytest.mark.parametrize(("own", "directory", "variables"), [
    ("warren.conf", "", {"ADVANCED_CONFIG_FILE": "advanced.config"}),
    ("warren.conf", "", {"CONFIG_FILE": "etc/rabbitmq.conf"}), ("conf.d/a.conf", "etc", {}),
    ("warren.conf", "etc", {})])
@pytest.mark.parametrize("line", ["loopback_users.guest = false", "loopback_users = none"])
def test_a_leftover_file_does_not_lift_a_restriction(check, own, directory, variables, line):
    files = {
        own: "loopback_users.guest = true", "etc/rabbitmq.conf": line,
        **dict.fromkeys(["advanced.config", "etc/advanced.config"], "[{rabbit, [{loopback_users, []}]}].")}
    assert check(files, directory, **variables)[0]["loopback_users.guest"] == "true"


@pytest.mark.parametrize(("name", "text"), [
    ("rabbitmq.conf", "loopback_users.guest = true"),
    ("advanced.config", '[{rabbit, [{loopback_users, [<<"guest">>]}]}].')])
@pytest.mark.parametrize("own", ["loopback_users.guest = false", "loopback_users = none"])
def test_rabbitmq_files_can_restrict_the_guest_user_of_the_image(check, own, name, text):
    assert check({"warren.conf": own, f"etc/{name}": text})[0]["loopback_users.guest"] == "true"


@pytest.mark.parametrize(("own", "other"), [
    ("auth_mechanisms.1 = EXTERNAL", "auth_mechanisms.2 = PLAIN"),
    ("auth_backends.1 = internal", "auth_backends.2 = ldap"),
    ("listeners.tcp.local = 127.0.0.1:5672", "listeners.tcp.default = 5673")])
def test_rabbitmq_files_do_not_extend_a_list_from_warren_conf(check, own, other):
    settings, stderr = check({"warren.conf": own, "etc/rabbitmq.conf": other})
    assert settings and other.split()[0] not in settings and "takes precedence" in stderr


def test_leftover_ldap_variables_do_not_add_a_backend(check):
    assert "auth_backends.1" not in check({}, "", ENABLE_LDAP="yes", LDAP_SERVERS="127.0.0.1")[0]


def test_tls_and_plugin_variables_apply_only_in_the_image(check):
    settings, stderr = check({}, "", SSL_CERT_FILE="gone", PLUGINS="rabbitmq_mqtt")
    assert settings == check({}, "")[0] and stderr.count("has no effect") == 2


def test_an_address_in_a_variable_keeps_the_configured_ports(check):
    settings, _ = check({"warren.conf": "listeners.tcp.1 = 5672\nlisteners.tcp.2 = 5673"}, NODE_IP_ADDRESS="127.0.0.1")
    assert [settings.get(f"listeners.tcp.{n}") for n in (1, 2)] == ["127.0.0.1:5672", "127.0.0.1:5673"]


@pytest.mark.parametrize(("variables", "key", "value"), [
    ({"SERVER_ADDITIONAL_ERL_ARGS": "-rabbit consumer_timeout 86400000"}, "consumer_timeout", "86400000"),
    ({"SERVER_START_ARGS": """-rabbit loopback_users '[ <<"guest">> ]'"""}, "loopback_users.guest", "true"),
    ({"NODE_IP_ADDRESS": "127.0.0.1", "NODE_PORT": 5673}, "listeners.tcp.default", "127.0.0.1:5673"),
    ({}, "enabled_plugins", "rabbitmq_stomp"),
    ({"ENABLED_PLUGINS_FILE": "plugins"}, "enabled_plugins", "rabbitmq_mqtt"),
    ({"PLUGINS": "rabbitmq_stream"}, "enabled_plugins", "rabbitmq_stream"),
    ({"VM_MEMORY_HIGH_WATERMARK": "50%"}, "vm_memory_high_watermark.relative", "0.5"),
    ({"PASSWORD": "s3cret", "MANAGEMENT_ALLOW_WEB_ACCESS": "no"}, "loopback_users.user", "true"),
    ({"DEFAULT_PASS": "s3cret", "USERNAME": "client"}, "default_user", None),
    ({"USERNAME": "client"}, "default_user", None),
    ({"DEFAULT_PASSWORD": "s3cret"}, "default_pass", None),
    ({"ENABLE_LDAP": "yes", "LDAP_SERVERS": "127.0.0.1,127.0.0.2"}, "auth_ldap.servers.2", "127.0.0.2")])
def test_rabbitmq_variables_are_translated_to_settings(check, variables, key, value):
    files = {"plugins": "[rabbitmq_mqtt].", "etc/enabled_plugins": "[rabbitmq_stomp]."}
    settings, stderr = check(files, **variables)
    assert settings and settings.get(key) == value, stderr


def test_a_certificate_in_variables_closes_the_plain_listener(check, tmp_path):
    certificate, key = Authority(tmp_path).sign("server", "/CN=localhost")
    settings, _ = check({}, SSL_CERTFILE=certificate, SSL_KEYFILE=key, SSL_CACERTFILE="ca.pem")
    keys = ["listeners.tcp", "listeners.ssl.default", "ssl_options.fail_if_no_peer_cert"]
    assert [settings.get(key) for key in keys] == ["none", "5671", "true"]


def test_erlang_cookie_becomes_the_cluster_secret(check):
    nodes = "".join(f"cluster_formation.classic_config.nodes.{n} = n{n}@127.0.0.{n}\n" for n in (1, 2, 3))
    settings, stderr = check({"warren.conf": nodes + "node.name = n1"}, ERLANG_COOKIE="s3cret")
    assert settings and "cluster.secret" in settings, stderr


@pytest.mark.parametrize("variables", [
    {"DEFAULT_PASS_FILE": "missing"}, {"DEFAULT_PASS_FILE": "empty"}, {"HASHED_PASSWORD": "s3cret"},
    {"SERVER_ADDITIONAL_ERL_ARGS": "-rabbit default_pass <s3cret"}, {"CONF_ENV_FILE": "script"}])
def test_a_login_that_cannot_be_read_stops_the_start(check, variables):
    assert check({"empty": "\n", "script": "DEFAULT_PASS=$(cat p)"}, **variables)[0] is None


def test_unused_variables_get_a_warning_unless_they_describe_a_kubernetes_service(check):
    unused_variables = ["CONFIG_FILE", "DIST_PORT", "ERLANG_COOKIE", "LOGS", "USE_LONGNAME"]
    settings, stderr = check(
        {}, **dict.fromkeys(unused_variables, "1"), SERVICE_HOST="127.0.0.1", SERVICE_PORT_AMQP=5672,
        PORT_5672_TCP_PROTO="tcp", PORT="tcp://127.0.0.1:5672", NODE_PORT="tcp://127.0.0.1:5672", MNESIA_BASE="volume")
    assert settings and [
        line.split()[1] for line in stderr.splitlines()] == [f"RABBITMQ_{name}" for name in unused_variables]


def test_spaces_in_a_password_file_get_a_warning(check):
    assert "white space" in check({"p": "s3cret \n", "warren.conf": "default_pass = $(<p)"})[1]
    assert "white space" in check({}, DEFAULT_PASS_FILE="p")[1]


def test_a_password_from_standard_input_ends_at_any_line_break(node):
    server = node()
    for user, text, password in (("a", b"s3cret\r", "s3cret"), ("b", b"s3cret \n", "s3cret ")):
        command = [BINARY, "user", "add", user, "--node", f"http://127.0.0.1:{server.http}"]
        result = subprocess.run(command, input=text, capture_output=True, check=True)
        server.put(f"permissions/%2F/{user}", {"configure": "", "write": "", "read": ""})
        assert logs_in(server.amqp, user, password)
        assert (b"white space" in result.stderr) == password.endswith(" ")


def test_an_unreadable_password_file_admits_nobody(prepare):
    port, http = free_port(), free_port()
    options = prepare({"warren.conf": "\n".join([
        f"listeners.tcp.1 = 127.0.0.1:{port}", "management.tcp.ip = 127.0.0.1", f"management.tcp.port = {http}",
        f"cluster_formation.classic_config.nodes.1 = warren@127.0.0.1:{free_port()}"])}, {})
    options["env"]["WARREN_DEFAULT_PASS_FILE"] = "app"

    def check(what):
        return subprocess.run([BINARY, "check", what, f"--node=http://127.0.0.1:{http}"], check=False).returncode

    with subprocess.Popen([BINARY, "server", "--config", "warren.conf"], **options) as server:
        try:
            wait_for(lambda: check("ready") == 0)
            assert check("config") == 1
            assert not logs_in(port, "guest", "guest") and not logs_in(port, "app", "guest")
        finally:
            server.kill()


def test_a_command_takes_its_password_from_a_pipe(node):
    server = node()
    server.put("users/ann", {"password": "s3cret", "tags": "administrator"})
    command = [
        BINARY, "user", "list", f"--node=http://127.0.0.1:{server.http}", "--user=ann", "--password-file=-"]
    codes = [subprocess.run(command, input=text, check=False).returncode for text in (b"s3cret\r\n", b"wrong", b"")]
    assert codes == [0, 1, 64]


NODES = "cluster_formation.classic_config.nodes."
SEED, MEMBER = "rabbit@127.0.57.1", "rabbit@127.0.57.2"
PEERS = {
    "list": ({"etc/rabbitmq.conf": f"{NODES}1 = {SEED}"}, {}),
    "list from 0": ({"etc/conf.d/a.conf": f"{NODES}0 = {SEED}\r\n"}, {}),
    "terms": ({"etc/rabbitmq.config": f"[{{rabbit, [{{cluster_nodes, {{['{SEED}'], disc}}}}]}}]."}, {}),
    "arguments": ({}, {"SERVER_START_ARGS": f"-rabbit cluster_nodes {{['{SEED}'],disc}}"}),
    "bitnami": ({}, {"CLUSTER_NODE_NAME": SEED}),
    "bitnami's secret": ({"seed": SEED + "\n"}, {"CLUSTER_NODE_NAME_FILE": "seed"}),
    "variable": ({}, {"CLUSTER_NODES": f"'{SEED}'"}),
    "seed_node": ({"etc/rabbitmq.conf": f"cluster_formation.k8s.seed_node = {SEED}"}, {}),
}


@pytest.mark.parametrize("case", PEERS)
def test_member_that_knows_only_the_seed_prints_the_configuration_to_add(check, case):
    files, variables = PEERS[case]
    assert check(files, NODENAME=SEED, **variables)[0]
    settings, stderr = check(files, NODENAME=MEMBER, **variables)
    assert settings is None and f"{NODES}1 = {SEED}\n    {NODES}2 = {MEMBER}" in stderr
    lines = "\n".join(line for line in stderr.splitlines() if line.startswith("    "))
    assert check({"etc/conf.d/a.conf": lines}, NODENAME=MEMBER, ERLANG_COOKIE="s3cret", **variables)[0]


@pytest.mark.parametrize("terms", [
    "[{rabbit, [{cluster_formation, [{peer_discovery_backend, rabbit_peer_discovery_consul}]}]}].",
    f"[{{rabbit, [{{cluster_nodes, {{['{MEMBER}', '{SEED}'], disc}}}}]}}].",
    "[{autocluster, [{backend, etcd}]}].", '[{rabbitmq_clusterer, [{config, "cluster.config"}]}].',
    f"[{{rabbit, [{{cluster_nodes, {{['{SEED}'], disc}}]}}]."])
def test_terms_that_ask_for_a_cluster_stop_a_first_start(check, terms):
    assert check({"etc/advanced.config": terms})[0] is None


def test_node_list_numbered_from_0_and_a_cookie_file_configure_a_cluster(check, monkeypatch, tmp_path):
    text = f"{NODES}0 = {SEED}\n{NODES}1 = {MEMBER}"
    monkeypatch.setenv("HOME", str(tmp_path))
    settings, _ = check({"etc/rabbitmq.conf": text, ".erlang.cookie": "s3cret\n"}, NODENAME=MEMBER)
    assert [settings[f"{NODES}1"], settings[f"{NODES}2"]] == [SEED, MEMBER] and "cluster.secret" in settings


@pytest.mark.parametrize("line", [": ${RABBITMQ_DEFAULT_PASS:=word}", "read NODE_IP_ADDRESS <address"])
def test_a_script_that_computes_a_restriction_stops_a_first_start(check, line):
    assert check({"etc/rabbitmq-env.conf": line})[0] is None


def test_single_entry_node_list_in_warren_conf_refers_to_this_node(check):
    assert check({"warren.conf": f"{NODES}1 = warren@127.0.0.1:25673"}, NODENAME="rabbit@localhost")[0]


def test_ordinary_files_and_variables_are_accepted(check, tmp_path):
    files = {
        "etc/rabbitmq.conf": "log.file = rabbit.log",
        "etc/rabbitmq-env.conf": "NODENAME=rabbit@$(hostname --ip-address)"}
    settings, _ = check(files, LOG_BASE=tmp_path, DEFAULT_VHOST="", DEFAULT_USER="", NODENAME="", CLUSTER_NODE_NAME="")
    assert settings["log.dir"] == str(tmp_path) and not {"default_vhost", "default_user"} & set(settings)
    settings, stderr = check(files, LOG_BASE=tmp_path / "missing")
    assert settings and "not writable" in stderr


@pytest.fixture
def start_proxied_node(prepare, tmp_path):
    """Runs a node that expects the PROXY protocol. Yields a function that tests a `guest` login from an address."""
    port = free_port()
    base_conf = "\n".join([
        "guest_access = subnet", "stomp.proxy_protocol = true", f"stomp.listeners.tcp.1 = 127.0.0.1:{port}",
        f"listeners.tcp.1 = 127.0.0.1:{free_port()}", "management.tcp.ip = 127.0.0.1",
        f"management.tcp.port = {free_port()}", f"{NODES}1 = warren@127.0.0.1:{free_port()}"])

    def admits_guest(address):
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(f"PROXY TCP4 {address} 127.0.0.1 1 2\r\nCONNECT\nlogin:guest\npasscode:guest\n\n\0".encode())
            return client.recv(100).startswith(b"CONNECTED")

    @contextlib.contextmanager
    def running(text, **variables):
        files = {"warren.conf": base_conf, "etc/rabbitmq.conf": text, "shop.json": '{"vhosts": [{"name": "/"}]}'}
        command = [BINARY, "server", "--config", "warren.conf"]
        with (tmp_path / "log").open("w") as log:
            server = subprocess.Popen(command, stderr=log, **prepare(files, variables))
        try:
            wait_for(lambda: "Server startup complete" in (tmp_path / "log").read_text())
            yield admits_guest
        finally:
            server.terminate()
            server.wait()

    return running


def test_definitions_without_a_login_keep_guest_local(start_proxied_node, tmp_path):
    for text in ("load_definitions = shop.json", ""):
        with start_proxied_node(text) as admits_guest:
            assert not admits_guest("192.0.2.1")
            wait_for(lambda: "default_user = guest" in (tmp_path / "log").read_text())
    with start_proxied_node("load_definitions = shop.json\ndefault_user = guest") as admits_guest:
        assert admits_guest("192.0.2.1")


def test_a_node_with_data_keeps_its_guest_and_starts_without_its_seed(start_proxied_node, tmp_path):
    chosen = "default_pass = guest\n"
    with start_proxied_node(chosen) as admits_guest:
        assert admits_guest("192.0.2.1")
    with start_proxied_node(
            f"{chosen}{NODES}0 = other@127.0.0.1:{free_port()}\ncluster.secret = a long enough secret") as admits_guest:
        assert admits_guest("192.0.2.1")
    with start_proxied_node(
            f"{chosen}load_definitions = shop.json", CLUSTER_NODE_NAME="rabbit@192.0.2.1") as admits_guest:
        assert admits_guest("192.0.2.1")
    assert "runs as a cluster of its own" in (tmp_path / "log").read_text()
