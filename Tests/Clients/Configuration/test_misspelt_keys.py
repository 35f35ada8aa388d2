"""A misspelt key or variable that would restrict access stops the start."""
import random
import subprocess

import pytest
from single import BINARY

WEB = ["web_mqtt.", "web_stomp.", "web_amqp."]
TCP = ["", "mqtt.", "stomp.", "stream."]
TLS = ["ssl_options.", "management.ssl.", *(section + "ssl." for section in WEB)]


def in_sections(sections, *lines):
    return [section + line for section in sections for line in lines]


# Brackets mark a user-chosen name or number, which cannot be misspelt.
WITH_VARIABLES = [
    "mqtt.allow_anonymous = false", "anonymous_login_user = none", "anonymous_login_pass = secret",
    "amqp1_0.default_user = none", "stomp.implicit_connect = false", "web_stomp.use_http_auth = true",
    *in_sections(["", "mqtt.", "stomp."], "default_user = ann", "default_pass = secret"),
    *in_sections(["default_permissions."], "configure = ^a", "write = ^a", "read = ^a"),
    "default_user_tags.[administrator] = false", "loopback_users.[guest] = true", "auth_mechanisms.[1] = EXTERNAL",
    *in_sections(TCP[1:], "ssl_cert_login = true"), "mqtt.ssl_cert_client_id_from = distinguished_name",
    "ssl_cert_login_from = distinguished_name", "management.disable_basic_auth = true",
    "management.login_session_timeout = 5", "credential_validator.min_length = 9", "credential_validator.regexp = ^a",
    "credential_validator.validation_backend = rabbit_credential_validator_min_password_length",
    *in_sections(TCP, "listeners.tcp = none", "listeners.ssl = none"),
    *in_sections(TCP, "listeners.tcp.[1] = 127.0.0.1:1", "listeners.ssl.[1] = 127.0.0.1:2"),
    *in_sections(TCP + WEB, "proxy_protocol = true"),
    *in_sections([*WEB, "management."], "tcp.ip = 127.0.0.1", "ssl.ip = 127.0.0.1"),
    *in_sections(WEB, "tcp.listener = none", "ssl.listener = none", "allow_origins.[1] = https://app.example.com"),
    *in_sections(TLS, "verify = verify_peer", "fail_if_no_peer_cert = true", "cacertfile = other.pem", "depth = 1"),
    *in_sections(TLS, "versions.[1] = tlsv1.3", "ciphers.[1] = ECDHE-ECDSA-AES256-GCM-SHA384"),
    "enabled_plugins = rabbitmq_trust_store", "trust_store.directory = trusted", "trust_store.refresh_interval = 1",
    *in_sections(["amqp_client.", "amqp10_client."], "ssl_options.cacertfile = other.pem"),
    *in_sections(["prometheus."], "tcp.listener = none", "ssl.ip = 127.0.0.1", "ssl.fail_if_no_peer_cert = true"),
    "prometheus.tcp.ip = 127.0.0.1", "cluster.listen.ip = 127.0.0.1", "distribution.listener.interface = 127.0.0.1"]
BACKEND_KEYS = [
    "auth_backends.[1] = http", "auth_backends.[2].authz = internal", "http_dispatch.auth_backends.[1] = http",
    *in_sections(["auth_http.ssl_options.", "auth_ldap.ssl_options.", "auth_oauth2.https."], "cacertfile = other.pem"),
    *in_sections(["auth_http.ssl_options.", "auth_ldap.ssl_options."], "sni = backend", "verify = verify_peer"),
    "auth_ldap.use_ssl = true", "auth_ldap.use_starttls = true", "auth_ldap.queries.vhost_access = {constant, false}",
    *in_sections(["auth_ldap.groups."], "vhost = cn=a", "write = cn=a", "topic_read = cn=a"),
    "auth_oauth2.verify_aud = true", "auth_oauth2.require_exp = true", "auth_oauth2.algorithms.[1] = RS256"]
WITH_VARIABLES += BACKEND_KEYS
ONLY_IN_FILES = in_sections(WEB, "ssl.crl_check = true")

BASE = """
enabled_plugins = rabbitmq_web_mqtt, rabbitmq_web_stomp, rabbitmq_web_amqp, rabbitmq_stream
ssl_options.certfile = server.pem
ssl_options.keyfile = server.key
"""
BACKENDS = {
    "http": [f"auth_http.{kind}_path = http://127.0.0.1:1" for kind in ("user", "vhost", "resource", "topic")],
    "ldap": ["auth_ldap.servers.1 = 127.0.0.1"],
    "oauth2": ["auth_oauth2.resource_server_id = warren", "auth_oauth2.jwks_uri = https://127.0.0.1:1"]}


@pytest.fixture(scope="module")
def check(tmp_path_factory):
    """Runs `config check`, and returns the settings in effect (None if a node would not start) and the warnings."""
    directory = tmp_path_factory.mktemp("keys")
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj",
         "/CN=localhost", "-keyout", "server.key", "-out", "server.pem"],
        cwd=directory, check=True, capture_output=True)
    (directory / "other.pem").symlink_to("server.pem")

    def run(*lines, **variables):
        (directory / "conf").write_text(BASE + "\n".join(lines))
        done = subprocess.run(
            [BINARY, "config", "check", "--config", "conf"], cwd=directory, env=variables, check=False,
            capture_output=True, text=True)
        assert done.returncode in (0, 1), done.stderr
        settings = {line.split("  # ")[0] for line in done.stdout.splitlines()}
        return None if done.returncode else settings, done.stderr

    return run


def context(line):
    """Returns the other settings without which a setting has no effect."""
    lines = [] if line.startswith("ssl_options.cacertfile") else ["ssl_options.cacertfile = server.pem"]
    if line.startswith("default_user ="):
        lines.append("default_pass = secret")
    if "fail_if_no_peer_cert" in line or "crl_check" in line:
        lines.append("ssl_options.verify = verify_peer")
    if "crl_check" in line:
        lines.append(line.replace("crl_check = true", "port = 3"))
    for name, settings in BACKENDS.items():
        if line.startswith(f"auth_{name}") or (name == "http" and "auth_backends" in line):
            lines += [f"auth_backends.2.authn = {name}", *settings]
    return lines


def misspellings(pattern):
    """Returns, for each character of a key, the key with that character changed, left out, doubled and swapped."""
    key = pattern.replace("[", "").replace("]", "")
    free = range(pattern.find("["), pattern.find("]") - 1)
    result = []
    for place, letter in enumerate(key):
        before, after = key[:place], key[place + 1:]
        changed = before + ("z" if letter == "x" else "x") + after
        if place + 1 in free or place - 1 in free:
            result += [] if place in free else [[changed]]
        elif place not in free:
            variants = [changed, before + after, before + 2 * letter + after, before + after[:1] + letter + after[1:]]
            result.append([variant for variant in variants if variant != key])
    return key, result


def variable_of(key):
    return "WARREN_" + key.upper().replace(".", "_")


def closed_listeners(warnings):
    return {line.rsplit("; ", 1)[1] for line in warnings.splitlines() if "stays closed" in line}


def is_duplicate_of_mqtt_key(line):
    """The default run tests a key that several protocols share only in MQTT's section, except for two such keys."""
    section, _, rest = line.partition(".")
    model = {"stomp": "mqtt", "stream": "mqtt", "web_stomp": "web_mqtt", "web_amqp": "web_mqtt"}.get(section)
    return f"{model}.{rest}" in WITH_VARIABLES + ONLY_IN_FILES and not rest.startswith(("ssl.verify", "proxy_protocol"))


@pytest.mark.parametrize("thorough", [False, pytest.param(True, marks=pytest.mark.long)], ids=["sample", "each letter"])
@pytest.mark.parametrize("line", [
    pytest.param(line, marks=[pytest.mark.long] if is_duplicate_of_mqtt_key(line) else [])
    for line in WITH_VARIABLES + ONLY_IN_FILES])
def test_key_with_one_typo_is_refused(check, line, thorough):
    pattern, value = line.split(" = ")
    key, typos = misspellings(pattern)
    others, rng = context(line), random.Random(line)
    correct, correct_warnings = check(*others, f"{key} = {value}")
    assert correct, correct_warnings
    assert f"{key} = {value}" not in others and (
        closed_listeners(correct_warnings) or any(one.startswith(key) for one in correct))

    # A mistake in the name of a section is an error anyway, so the sample is from the end of the key.
    for wrong in [rng.choice(place) for place in typos] if thorough else [rng.choice(typos[-6:])[0]]:
        settings, errors = check(*others, f"{wrong} = {value}")
        assert settings is None and wrong in errors or f"is read as {key}" in errors and settings == correct
        if line in WITH_VARIABLES:
            settings, errors = check(*others, **{variable_of(wrong): value})
            assert settings is None and f"{variable_of(wrong)} is misspelt; did you mean" in errors
            assert thorough or variable_of(key) in errors or "cacertfile" in key


@pytest.mark.parametrize("variable, value, setting", [
    ("WARREN_LOOPBACK_USERS_ADMIN", "true", "loopback_users.admin = true"),
    ("WARREN_LOOPBACK_USERS__ADMIN", "true", "loopback_users._admin = true"),
    ("WARREN_MQTT_LISTENERS_TCP_DEFAULT", "127.0.0.1:1", "mqtt.listeners.tcp.default = 127.0.0.1:1")])
def test_a_variable_may_name_an_element_of_a_list(check, variable, value, setting):
    settings, warnings = check(**{variable: value})
    assert setting in settings and not warnings


@pytest.mark.parametrize("variable, value, suggestion", [
    ("DEFAULT_PASSWORD", "secret", "WARREN_DEFAULT_PASS"), ("DEFAULT_USERNAME", "bob", "WARREN_DEFAULT_USER"),
    ("DEFAULT_PASS2", "secret", "WARREN_DEFAULT_PASS"), ("DEFAULT_USR", "app", "WARREN_DEFAULT_USER"),
    ("LOAD_DEFINITION", "app", "WARREN_LOAD_DEFINITIONS"), ("GUEST_ACESS", "loopback", "WARREN_GUEST_ACCESS"),
    ("stomp_default_user", "app", "WARREN_STOMP_DEFAULT_USER"),
    ("PROMETHEUS_AUTHENTICATION_ENABLD", "true", "WARREN_PROMETHEUS_AUTHENTICATION_ENABLED"),
    ("LOOPBACK_USERSS_ADMIN", "true", "WARREN_LOOPBACK_USERS_ADMIN"),
    ("LOOPBAK_USERS__ADMIN", "true", "WARREN_LOOPBACK_USERS__ADMIN"),
    ("LOOPBACK_USER_SAM", "true", "WARREN_LOOPBACK_USERS_SAM"),
    ("LOOPBACK_USERSÉVE", "true", "WARREN_LOOPBACK_USERS_ÉVE"),
    ("LOOPBACK_USERS_GUST", "true", "WARREN_LOOPBACK_USERS_GUEST"),
    ("AUTH_MECHANISMS10", "EXTERNAL", "WARREN_AUTH_MECHANISMS_10"),
    ("AUTH_BACKENDS11_AUTHZ", "internal", "WARREN_AUTH_BACKENDS_1_AUTHZ"),
    ("AUTH_LDAP_USE__SSL", "true", "WARREN_AUTH_LDAP_USE_SSL"),
    ("AUTH__LDAP__USE__SSL", "true", "WARREN_AUTH_LDAP_USE_SSL"),
    ("AUTH_LDAP_USER_DN_PATERN", "cn=${username}", "WARREN_AUTH_LDAP_USER_DN_PATTERN"),
    *((f"LISTENERS_{name}", "127.0.0.1:1", "WARREN_LISTENERS_TCP_LOCAL")
      for name in ["TC_PLOCAL", "TCPLOCAL", "TCPP_LOCAL", "TCP__LOCAL"]),
    ("ENABLED_PLUGINS", "rabbitmq_truststore", "rabbitmq_trust_store")])
def test_misspelt_variable_is_refused_with_a_suggestion(check, variable, value, suggestion):
    settings, errors = check(**{f"WARREN_{variable}": value})
    assert settings is None and suggestion in errors.partition("is misspelt; did you mean")[2]
    assert "secret" not in errors


def test_a_doubled_dot_in_a_key_of_a_backend_gets_one_warning(check):
    settings, warnings = check("auth_backends.1 = ldap", *BACKENDS["ldap"], "auth_ldap..use_ssl = true")
    assert "auth_ldap.use_ssl = true" in settings and warnings.count("is read as auth_ldap.use_ssl") == 1


def test_a_doubled_separator_does_not_drop_a_restriction(check):
    lines = ["auth_backends.1 = ldap", *BACKENDS["ldap"], "auth_ldap.use_ssl = true"]
    assert "did you mean auth_backends.1.authz?" in check(*lines, "auth_backends..1.autz = internal")[1]
    settings, _ = check(*lines, WARREN_AUTH_LDAP_USE__SSL="false", WARREN_AUTH_LDAP__SSL_OPTIONS_VERIFY="verify_none")
    assert "auth_ldap.use_ssl = true" in settings and "auth_ldap.ssl_options.verify = verify_none" not in settings


def test_variables_may_swap_the_ports_of_two_listeners(check):
    assert check(
        "listeners.tcp.a = 1", "listeners.tcp.b = 2", WARREN_LISTENERS_TCP_A="127.0.0.1:2",
        WARREN_LISTENERS_TCP_B="127.0.0.1:1") == check("listeners.tcp.a = 127.0.0.1:2", "listeners.tcp.b = 127.0.0.1:1")


def test_ipv4_wildcard_and_an_ipv6_address_can_share_a_port(check):
    settings, warnings = check("listeners.tcp.1 = 0.0.0.0:1", WARREN_LISTENERS_TCP_V6="[::1]:1")
    assert settings and "is used by another listener" not in warnings


def test_variables_configure_a_login_backend(check):
    lines = [
        "auth_backends.1.authn = ldap", "auth_backends.1.authz = internal", "auth_backends.2 = oauth2",
        "auth_ldap.servers.1 = 127.0.0.1", "auth_ldap.other_bind.user_dn = cn=a", "auth_ldap.other_bind.password = b",
        "auth_ldap.groups.tags.some_tag.1 = cn=c", *BACKENDS["oauth2"], "auth_oauth2.issuer = https://127.0.0.1:1",
        "management.oauth_enabled = true", "management.oauth_client_id = console"]
    pairs = [line.split(" = ") for line in lines]
    settings, warnings = check(**{variable_of(key): value for key, value in pairs})
    assert (settings, warnings) == check(*lines) and "auth_backends.2 = oauth2" in settings


def test_variables_override_and_extend_files(check):
    lines = [
        "auth_backends.1 = ldap", *BACKENDS["ldap"], "auth_ldap.use_ssl = false", "auth_ldap.other_bind.user_dn = cn=a",
        "loopback_users.guest = false"]
    settings, _ = check(
        *lines, WARREN_AUTH_LDAP_USE_SSL="true", WARREN_AUTH_LDAP_OTHER_BIND_PASSWORD="b",
        WARREN_LOOPBACK_USERS_GUEST="true", WARREN_RABBITMQ_DIR="etc", RABBITMQ_PLUGINS="rabbitmq_management")
    assert {"auth_ldap.use_ssl = true", "loopback_users.guest = true"} <= settings


@pytest.mark.parametrize("name, closes", [("STARTTLS", True), ("VHOST_ACCESS_QUERY", True), ("LOG", False)])
def test_an_unknown_variable_of_a_backend_in_use_closes_the_listeners(check, name, closes):
    unknown = {f"WARREN_AUTH_LDAP_{name}": "true"}
    variables = {"WARREN_AUTH_BACKENDS_1": "ldap", "WARREN_AUTH_LDAP_SERVERS_1": "127.0.0.1"}
    assert bool(closed_listeners(check("loopback_users.guest = true", **variables, **unknown)[1])) == closes
    assert bool(closed_listeners(check("auth_backends.1 = ldap", *BACKENDS["ldap"], **unknown)[1])) == closes
    assert not closed_listeners(check(*BACKENDS["ldap"], **unknown)[1])


def test_a_variable_sets_its_key_even_if_a_file_refers_to_it(check):
    lines = ["auth_backends.1 = oauth2", BACKENDS["oauth2"][0], "auth_oauth2.jwks_uri = $(WARREN_AUTH_OAUTH2_ISSUER)/k"]
    assert "auth_oauth2.issuer = https://127.0.0.1" in check(*lines, WARREN_AUTH_OAUTH2_ISSUER="https://127.0.0.1")[0]


def test_variable_for_authn_keeps_the_authz_backend_from_the_file(check, tmp_path):
    (tmp_path / "rabbitmq.conf").write_text("auth_backends.1.authn = ldap\nauth_backends.1.authz = internal")
    settings, _ = check(*BACKENDS["ldap"], WARREN_RABBITMQ_DIR=tmp_path, WARREN_AUTH_BACKENDS_1_AUTHN="ldap")
    assert "auth_backends.1.authz = internal" in settings


def test_variables_that_a_file_or_kubernetes_defines_are_not_settings(check):
    lines = ["auth_backends.1 = http", "auth_http.user_path = http://$(WARREN_AUTH_HTTP_HOST)/user"]
    assert check(*lines, WARREN_AUTH_HTTP_HOST="127.0.0.1:1", WARREN_AUTH_HTTP_SERVICE_HOST="127.0.0.1")[1] == ""


def test_rabbitmq_conf_does_not_extend_a_backend_chain_set_by_variables(check, tmp_path):
    (tmp_path / "rabbitmq.conf").write_text("auth_backends.1 = ldap\nauth_backends.2 = internal")
    settings, _ = check(
        WARREN_RABBITMQ_DIR=tmp_path, WARREN_AUTH_BACKENDS_1="ldap", WARREN_AUTH_LDAP_SERVERS_1="127.0.0.1")
    assert [line for line in settings if line.startswith("auth_backends")] == ["auth_backends.1 = ldap"]


def test_a_backend_that_variables_leave_incomplete_is_refused(check):
    settings, errors = check(WARREN_AUTH_BACKENDS_1="ldap")
    assert settings is None and "auth_ldap.servers.1 is not set" in errors


def test_an_invalid_variable_of_a_backend_that_restricts_nothing_gets_a_warning(check):
    settings, warnings = check("auth_backends.1 = ldap", *BACKENDS["ldap"], WARREN_AUTH_LDAP_PORT="odd")
    assert settings and "WARREN_AUTH_LDAP_PORT has no effect" in warnings


def test_default_user_can_be_read_from_files(check, tmp_path):
    file = tmp_path / "secret"
    file.write_text("ann\n")
    settings, warnings = check(WARREN_DEFAULT_USER_FILE=file, WARREN_DEFAULT_PASS_FILE=file)
    assert {"default_user = ann", "default_pass = ********"} <= settings and not warnings


@pytest.mark.parametrize("name", [
    "CREDENTIAL_VALIDATOR_VALIDATION_BACKEND", "SSL_OPTIONS_DEPTH", "MANAGEMENT_LOGIN_SESSION_TIMEOUT",
    "PROMETHEUS_TCP_IP"])
def test_an_invalid_value_that_released_versions_ignore_gets_a_warning(check, name):
    settings, warnings = check(**{f"WARREN_{name}": "odd"})
    assert settings and "expected " in warnings


def test_a_misspelt_variable_may_repeat_the_value_of_its_key(check):
    assert check("default_pass = right", WARREN_DEFAULT_PASSWORD="right")[0]
    assert check("default_pass = right", WARREN_DEFAULT_PASSWORD="other")[0] is None


def test_misspelt_keys_that_restrict_nothing_get_a_warning(check):
    settings, warnings = check(
        "mqtt.allow_anonymus = true", "web_mqtt.alow_origins.1 = *", "stomp.listners.tcp.1 = 1", "mqtt.prefech = 1",
        WARREN_LOOPBACK_USERS_GUST="false", WARREN_DEFAULT_PATH="/", WARREN_DEFAULT_USER_TAGS="administrator",
        WARREN_MQTT_HOST="broker", WARREN_MANAGEMENT_PORT="tcp://127.0.0.1:15672")
    assert settings == check()[0] and not closed_listeners(warnings)
    assert "did you mean 'mqtt.prefetch'?" in warnings


def test_a_misspelt_key_is_recognized_if_it_refers_to_a_variable(check):
    for variables in [{"NAME": "true"}, {}]:
        assert "did you mean stomp.proxy_protocol?" in check("stomp.proxy_protocl = $(NAME)", **variables)[1]
    assert check("default_pass = $(WARREN_DEFAULT_PASSWORD)", WARREN_DEFAULT_PASSWORD="secret")[1] == ""


def test_an_unsupported_trust_store_closes_the_tls_listeners(check):
    settings, warnings = check(
        "listeners.ssl.1 = 2", "enabled_plugins = [rabbitmq_trust_store].", "trust_store.providers.1 = http")
    assert settings and "AMQPS" in warnings


def test_a_plugin_that_warren_lacks_gets_a_warning(check):
    _, warnings = check("enabled_plugins = rabbitmq_management, rabbitmq_message_deduplication, rabbitmq_prometheus")
    assert warnings.count("\n") == 1 and "the plugin rabbitmq_message_deduplication has no effect" in warnings


def test_enabled_plugins_accepts_the_erlang_list_syntax(check):
    # The port clash shows that MQTT is enabled. Without the trust store plugin, its directory would cause a warning.
    _, warnings = check(
        "enabled_plugins = [rabbitmq_mqtt,rabbitmq_trust_store].", "trust_store.directory = t",
        "listeners.tcp.1 = 1883")
    assert warnings == "warning: port 1883 is used by another listener; the MQTT listener stays closed\n"


@pytest.mark.parametrize("comment", ["%", "#", "//"])
def test_a_comment_enables_no_plugin(check, comment):
    _, warnings = check(WARREN_ENABLED_PLUGINS=f"[rabbitmq_mqtt]. {comment} rabbitmq_unheard_of")
    assert "unheard_of" not in warnings
    assert "unheard_of" in check(WARREN_ENABLED_PLUGINS="[rabbitmq_mqtt, rabbitmq_unheard_of].")[1]
