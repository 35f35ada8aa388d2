"""Guessed passwords, other sites' pages, and what the log must not tell."""
import base64
import json
import time
import urllib.error
import urllib.request

import pika
import pytest
from waiting import wait_for


def ask(server, path, password="guest", user="guest", method="GET", body=None, **headers):
    """Status and headers of an answer of the management API."""
    request = urllib.request.Request(
        f"http://127.0.0.1:{server.http}/api/{path}", None if body is None else json.dumps(body).encode(),
        method=method)
    request.add_header("Authorization", "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode())
    for name, value in headers.items():
        request.add_header(name.replace("_", "-"), value)
    try:
        with urllib.request.urlopen(request) as answer:
            return answer.status, answer.headers
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.headers


def amqp(server, user, password):
    return pika.BlockingConnection(pika.ConnectionParameters(
        "127.0.0.1", server.amqp, credentials=pika.PlainCredentials(user, password)))


def test_guessing_passwords_becomes_slow(node):
    server = node()
    assert ask(server, "users/ann", method="PUT", body={"password": "right", "tags": "management"})[0] == 201
    for _ in range(8):
        # A program that keeps to its wrong password guesses nothing.
        assert [ask(server, "whoami", "old", "ann")[0] for _ in range(20)] == [401] * 20
        for number in range(5):
            guessed = time.monotonic()
            assert ask(server, "whoami", f"wrong {number}", "ann")[0] == 401
        status, headers = ask(server, "whoami", "right", "ann")
        # The lockout lasts one second. A later login rightly succeeds, and resets the count.
        if status != 200 or time.monotonic() - guessed < 1:
            break
    assert status == 429 and headers["Retry-After"] == "1"
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        amqp(server, "ann", "right")
    assert ask(server, "whoami")[0] == 200
    deadline = time.monotonic() + 10
    while ask(server, "whoami", "right", "ann")[0] != 200:
        assert time.monotonic() < deadline
        time.sleep(0.1)


def test_pages_of_other_sites_change_nothing(node):
    server = node()
    assert ask(server, "vhosts/a", method="PUT", Sec_Fetch_Site="cross-site")[0] == 403
    assert ask(server, "vhosts/a")[0] == 404
    assert ask(server, "vhosts/a", method="PUT", Sec_Fetch_Site="same-origin")[0] == 201


def test_names_make_up_no_lines_in_the_log(node):
    server = node()
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        amqp(server, "ann\nforged", "x")
    # A thread of its own writes the log.
    deadline = time.monotonic() + 10
    while "forged" not in server.text() and time.monotonic() < deadline:
        time.sleep(0.01)
    log = server.text()
    assert "ann\\nforged" in log and "\nforged" not in log


def test_no_secret_is_in_the_log(node):
    server = node("log.level=debug", "cluster.secret=hush-cluster", "default_pass=guest")
    assert ask(server, "users/ann", method="PUT", body={"password": "hush-user", "tags": "management"})[0] == 201
    assert ask(server, "whoami", "hush-user", "ann")[0] == 200
    assert ask(server, "whoami", "hush-http", "ann")[0] == 401
    ask(server, "global-parameters/uri", method="PUT", body={"name": "uri", "value": "amqp://ann:hush-uri@host"})
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        amqp(server, "ann", "hush-amqp")
    server.connect().close()
    wait_for(lambda: "login refused" in server.text())
    assert "hush" not in server.text()


@pytest.mark.parametrize("rule, setting", [("min_password_length", "min_length=9"), ("password_regexp", "regexp=[0-9]")])
def test_a_new_password_must_meet_the_configured_rule(node, rule, setting):
    server = node(
        f"credential_validator.validation_backend=rabbit_credential_validator_{rule}", f"credential_validator.{setting}")
    weak = {"name": "ann", "password": "password", "tags": ""}
    for status, answer in (server.put("users/ann", weak), server.ask("POST", "definitions", {"users": [weak]})):
        assert status == 400 and "the password" in str(answer)
    assert server.get("users/ann")[0] == 404
    assert server.put("users/ann", {**weak, "password": "password1"})[0] == 201
