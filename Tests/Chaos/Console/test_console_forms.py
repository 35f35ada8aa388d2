"""The console's forms show their result in the viewport, offer the valid choices, and keep unchanged values."""
import json

from selenium.webdriver.common.keys import Keys

from local_cluster import ask, connect, exchange

pytest_plugins = ["browsing"]


def test_policy_form_validates_keys_and_an_edit_keeps_the_other_keys(cluster, page):
    policy_path = "policies/%2F/console-form"
    page.resize(390)
    page.log_in(1, "policies")
    page.fill("Policy", name="console-form", pattern="^nothing$")
    page.press("Add to Settings", "Policy")
    page.type("max-lenght\t10")
    assert page.send("Policy") == "Unknown setting for this kind of policy: max-lenght."
    page.press("Remove this entry", "Policy")
    page.press("max-length", "Policy")
    page.type("ten")
    assert page.send("Policy") == "max-length must be a number."
    page.press("max-length", "Policy")
    page.type(Keys.BACKSPACE * 3 + "10")
    assert page.send("Policy").startswith("Policy console-form was saved.")

    page.press("overflow", "Policy")
    page.type("reject-publish")
    assert page.send("Policy", name="console-form", pattern="^nothing$").startswith("Policy console-form was saved.")
    assert ask(policy_path, 1)["definition"] == {"max-length": 10, "overflow": "reject-publish"}
    page.press("Edit policy console-form")
    page.press("Remove this entry", "Policy")
    assert page.send("Policy").startswith("Policy console-form was saved.")
    assert ask(policy_path, 1)["definition"] == {"overflow": "reject-publish"}

    page.press("Delete policy console-form", confirms=True)
    page.until(lambda: page.text("#notice") == "The policy was deleted.")
    assert page.is_in_viewport(page.find("#notice"))


def test_a_headers_exchange_is_bound_and_published_to(queue, create_object, page):
    create_object(f"exchanges/%2F/{queue}", {"type": "headers"})
    page.log_in(1, f"exchanges?q={queue}")
    page.click_link(queue)
    page.until(lambda: page.text("h1") == queue)
    page.press("x-match", "New binding")
    page.type("all")
    page.press("Add to Arguments", "New binding")
    page.type("size\t3\tn")
    assert page.send("New binding", destination=queue) == f"{queue} is now bound to {queue}."
    page.until(lambda: page.column("Bindings", "Arguments") == ['size: 3 x-match: "all"'])

    assert "not routed to any queue" in page.send("Publish", payload="{}")
    page.press("Add to Headers", "Publish")
    page.type("size\t3\tn")
    form_values = {
        "content_type": "application/json", "content_encoding": "identity", "priority": 4, "expiration": "600000",
        "message_id": "m", "correlation_id": "c", "reply_to": "r", "timestamp": 1700000000, "type": "t",
        "user_id": "guest", "app_id": "a", "cluster_id": "i"}
    for name, value in form_values.items():
        page.press(name, "Publish")
        page.type(str(value))
    assert page.send("Publish") == "The message was published."
    with connect(1) as connection:
        _, properties, body = connection.channel().basic_get(queue, auto_ack=True)
    assert ({name: getattr(properties, name) for name in form_values}, properties.headers["size"], body) == (
        form_values, 3, b"{}")

    page.press(f"Unbind {queue} from {queue}", confirms=True)
    page.until(lambda: page.rows("Bindings") == [])


def test_definitions_are_exported_previewed_and_imported(create_object, page, tmp_path):
    host = "console-definitions"
    create_object(f"vhosts/{host}")
    create_object(f"permissions/{host}/guest", {"configure": ".*", "write": ".*", "read": ".*"})
    create_object(f"queues/{host}/old", {"arguments": {"x-max-length": 5}})
    create_object(f"exchanges/{host}/same", {"type": "topic"})
    create_object(f"policies/{host}/cap", {"pattern": "^none", "definition": {"max-length": 5}})
    page.browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    page.log_in(1, "definitions")
    file = tmp_path / page.send("Export").removeprefix("Exported to ").removesuffix(".")
    page.until(lambda: file.exists() and file.stat().st_size)
    document = json.loads(file.read_text())
    assert document == ask("definitions", 1)
    page.fill("Import", file=str(file))
    page.until(lambda: page.text(".verdict").startswith("The import adds 0 and changes 0;"))

    document = ask(f"definitions/{host}", 1)
    document["policies"][0]["definition"]["max-length"] = 7
    document["queues"][0]["arguments"]["x-max-length"] = 6
    document["queues"].append({"name": "new", "durable": True})
    document["bindings"].append(
        {"source": "same", "destination": "new", "destination_type": "queue", "routing_key": "#"})
    changed_file = tmp_path / "changed.json"
    changed_file.write_text(json.dumps(document), "utf-16")
    page.fill("Import", file=str(changed_file), vhost=host)
    page.until(lambda: {row["Object"]: row["Effect"] for row in page.rows("Changes")} == {
        "policy cap": "will be updated", "queue new": "will be added",
        "binding same to new with key #": "will be added", "queue old": "differs, but will not be changed"})
    assert 'definition: {"max-length":5} → {"max-length":7}' in page.column("Changes", "Difference")
    assert exchange(1, f"queues/{host}/new")[0] == 404
    assert page.send("Import") == "changed.json was imported."
    assert ask(f"policies/{host}/cap", 1)["definition"] == {"max-length": 7}
    assert ask(f"queues/{host}/old", 1)["arguments"]["x-max-length"] == 5
    assert [one["source"] for one in ask(f"queues/{host}/new/bindings", 1)] == ["", "same"]
    assert page.errors() == []
