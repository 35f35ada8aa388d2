"""The console's message browser. With WARREN_SCREENSHOTS set to a directory, the tests save screenshots there."""
import base64
import json
import os
from pathlib import Path

import pika
import pytest
from browsing import AUDIT_SCRIPT
from channels import drain_bodies
from local_cluster import ask, connect, wait_for
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

pytest_plugins = ["browsing"]

MARKUP = "<img src=x onerror=alert(1)>"
BIG_INT = 2**53 + 1


def publish(queue, messages, **properties):
    """Publishes pairs of a body and its headers, and waits for the disk only once."""
    with connect(1) as connection:
        channel = connection.channel()
        channel.tx_select()
        for body, headers in messages:
            channel.basic_publish("", queue, body, pika.BasicProperties(headers=headers, **properties))
        channel.tx_commit()


def reject(queue, number, requeue=False):
    with connect(1) as connection:
        channel = connection.channel()
        for _ in range(number):
            channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=requeue)


def drain(queue):
    with connect(1) as connection:
        return drain_bodies(connection.channel(), queue)


def await_count(queue, number, field="messages"):
    wait_for(lambda: ask(f"queues/%2F/{queue}")[field] == number, what=f"{number} {field}")


def await_rows(page, expected):
    page.until(lambda: page.column("Messages", "Body") == expected)


def search(page, text="", sql=""):
    page.fill("Search messages", text=text, filter=sql + "\n")


def confirm(page, button, notice):
    page.press(button)
    page.until(lambda: page.text("#notice") == notice)
    page.script("document.getElementById('notice').click()")


def assert_page_passes_audit(page, name):
    folder = os.environ.get("WARREN_SCREENSHOTS")
    for width, scheme in [(390, "light"), (1280, "dark")] * bool(folder) + [(390, "dark"), (1280, "light")]:
        page.resize(width)
        page.prefer(scheme)
        # Tables adapt to a new width in the next frame.
        page.browser.execute_async_script("requestAnimationFrame(() => requestAnimationFrame(arguments[0]))")
        if folder:
            Path(folder).mkdir(parents=True, exist_ok=True)
            page.browser.save_screenshot(f"{folder}/messages-{name}-{width}-{scheme}.png")
        assert page.script(AUDIT_SCRIPT) == [], (name, width, scheme)
    assert page.errors() == []


def test_messages_are_paged_searched_selected_and_deleted(queue, page):
    orders = [f"order {number}" for number in range(120)]
    publish(queue, [(body.encode(), {"number": number}) for number, body in enumerate(orders)])
    page.log_in(2, f"queues/%2F/{queue}/messages")
    await_rows(page, orders[:50])
    page.press("Next")
    await_rows(page, orders[50:100])

    search(page, text="order 11")
    await_rows(page, [orders[11], *orders[110:]])
    page.find(".message button").send_keys(" ")
    page.type(Keys.DOWN * 2 + " ")
    assert_page_passes_audit(page, "list")
    page.press("Delete …")
    page.until(lambda: "2 messages will be deleted." in page.text("dialog"))
    assert_page_passes_audit(page, "confirmation")
    await_count(queue, 120)
    confirm(page, "Delete 2 messages", "2 messages were deleted.")
    await_rows(page, [orders[110], *orders[112:]])

    search(page, sql="number >")
    page.find(".results .problem")
    search(page, sql="number > 2")
    await_rows(page, orders[3:11] + orders[12:54])
    page.press("Select all matches")
    page.press("Delete …")
    page.until(lambda: "115 messages will be deleted." in page.text("dialog"))
    publish(queue, [(b"after the dry run", {"number": 500})])
    confirm(page, "Delete 115 messages", "115 messages were deleted.")
    assert drain(queue) == [b"order 0", b"order 1", b"order 2", b"after the dry run"]


def test_dead_letters_are_shown_verbatim_and_redriven(queue, create_object, page, tmp_path):
    orders, mails = f"{queue}-orders", f"{queue}-mails"
    for source in (orders, mails):
        create_object(f"queues/%2F/{source}",
             {"durable": True, "arguments": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}})
    sent = [b'{"id":%d,"price":1.10,"tags":[],"note":"\\",{"}' % BIG_INT, MARKUP.encode(), b"\xff\xfe<b>"]
    publish(orders, [(body, {MARKUP: MARKUP, "big": BIG_INT}) for body in sent])
    reject(orders, 3)
    await_count(queue, 3)
    publish(mails, [("mail\u202e".encode(), None)], expiration="1")
    await_count(queue, 4)
    page.log_in(1, f"queues/%2F/{queue}/messages")
    await_rows(page, [sent[0].decode(), MARKUP, r"binary \xff\xfe<b>", r"mail\u202e"])

    page.script("document.querySelectorAll('.message button').forEach(button => button.click())")
    assert page.text(".opened pre").splitlines() == [
        "{", f'  "id": {BIG_INT},', '  "price": 1.10,', '  "tags": [],', '  "note": "\\",{"', "}"]
    assert page.text(".opened [key=big] dd") == str(BIG_INT)
    assert [(row["Queue"], row["Reason"], row["Count"]) for row in page.rows("x-death")] == [(orders, "rejected", "1")]
    assert "ff fe 3c 62 3e" in page.text() and not page.browser.find_elements(By.CSS_SELECTOR, ".messages :is(img, b)")
    assert_page_passes_audit(page, "details")

    page.browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    file = tmp_path / f"{queue}-ready.jsonl"
    page.press("Select all")
    confirm(page, "Export", f"4 messages were exported to {file.name}.")
    lines = [json.loads(line) for line in page.until(lambda: file.exists() and file.read_bytes()).splitlines()]
    assert lines[0]["properties"]["headers"]["big"] == BIG_INT and base64.b64decode(lines[2]["payload"]) == sent[2]

    page.click(By.CSS_SELECTOR, ".browser > details > summary")
    page.until(lambda: [(row["Origin"], row["Reason"], row["Messages"]) for row in page.rows("Origins")]
               == [(orders, "rejected", "3"), (mails, "expired", "1")])
    assert_page_passes_audit(page, "origins")
    page.press(f"Redrive rejected to {orders}")
    confirm(page, "Redrive 3 messages", "3 messages were redriven.")
    await_rows(page, [r"mail\u202e"])
    assert (drain(orders), drain(mails)) == (sent, [])


@pytest.mark.long
def test_parked_messages_are_announced_and_can_be_made_ready_and_moved(queue, create_object, page):
    jobs = f"{queue}-jobs"
    create_object(f"queues/%2F/{jobs}", {"durable": True, "arguments": {
        "x-queue-type": "quorum", "x-delivery-limit": 0, "x-delivery-limit-action": "park"}})
    publish(jobs, [(b"first", None), (b"second", None), (b"third", None)])
    reject(jobs, 2, requeue=True)
    await_count(jobs, 2, "messages_dlx")
    page.log_in(1, f"queues/%2F/{jobs}")
    page.until(lambda: "2 messages are parked." in page.text("main [key=parked]"))
    page.until(lambda: f"{jobs} (2)" in page.text("#health .troubled [key=parked]"))
    assert_page_passes_audit(page, "queue")
    page.press("Delete")
    assert page.browser.switch_to.alert.text == f"Delete {jobs} and its 3 messages (2 parked)?"
    page.browser.switch_to.alert.dismiss()

    page.go(f"queues?q={jobs}")
    page.click_link("2 parked")
    await_rows(page, ["first", "second"])
    page.click(By.CSS_SELECTOR, "tbody .message input")
    page.press("Make ready …")
    confirm(page, "Make ready 1 message", "1 message was made ready.")
    await_rows(page, ["second"])
    page.press("Select all")
    page.press("Move …")
    page.fill("Move", destination=queue + "\n")
    confirm(page, "Move 1 message", f"1 message was moved to {queue}.")
    assert (sorted(drain(jobs)), drain(queue)) == ([b"first", b"third"], [b"second"])
