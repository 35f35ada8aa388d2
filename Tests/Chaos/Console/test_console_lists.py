"""The console's lists: the URL determines filter, order and page, and live updates do not disturb user input."""
import json

from local_cluster import connect, exchange
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import Select
from traffic import PUBLISH_INTERVAL, Publisher

pytest_plugins = ["browsing"]

# Refreshes the page continuously, so that updates occur during every phase of a click. Clicks on the link are counted
# and do not navigate.
REFRESH_CONTINUOUSLY = """
const [link, done] = arguments
Object.assign(window, { clicks: 0, changes: 0, isCounting: true })
addEventListener("click", event => {
  if (isCounting && event.target.textContent === link) { clicks++; event.preventDefault() }
})
new MutationObserver(() => changes++)
  .observe(document.querySelector(".list"), { subtree: true, childList: true, characterData: true })
import("./console/live.js").then(async ({ refreshPage }) => {
  done()
  while (isCounting) await refreshPage()
})
"""


def test_filter_and_page_survive_back_navigation_and_reload(create_object, page):
    host = "console lists"
    create_object("vhosts/console%20lists")
    names = [f"mail-{number:02}" for number in range(55)]
    document = {
        "queues": [{"name": name, "durable": True} for name in [*names, "email"]],
        "bindings": [
            {"source": "amq.direct", "destination": "email", "destination_type": "queue", "routing_key": f"key-{n}"}
            for n in range(300)]}
    assert exchange(1, "definitions/console%20lists", json.dumps(document).encode())[0] == 204
    page.log_in(1, "queues")
    page.until(lambda: Select(page.find(".filter select")).select_by_value(host) or True)
    page.until(lambda: "1–50 of 56" in page.text(".pager"))
    page.click(By.CSS_SELECTOR, ".filter [type=checkbox]")
    page.find(".filter [type=search]").send_keys("^mail(")
    page.until(lambda: "Invalid regular expression." in page.text())
    page.type("-)")
    page.until(lambda: page.column("Queues", "Queue") == names[:50])
    page.press("Queue")
    page.until(lambda: page.column("Queues", "Queue") == names[:4:-1])
    page.press("Next")
    page.until(lambda: page.column("Queues", "Queue") == names[4::-1])
    page.click_link("mail-03")
    page.until(lambda: page.text("h1") == "mail-03")
    for step in (page.browser.back, page.reload):
        step()
        page.until(lambda: page.column("Queues", "Queue") == names[4::-1])
        assert page.find(".filter [type=search]").get_attribute("value") == "^mail(-)"
    page.go("queues?vhost=console+lists&q=email&page=7")
    assert page.column("Queues", "Queue") == ["email"]

    page.go("exchanges/console%20lists/amq.direct")
    assert "1–20 of 300" in page.text(".pager")
    page.find("[aria-label='Filter Bindings']").send_keys("key-29")
    page.press("Routing key")
    page.until(lambda: page.column("Bindings", "Routing key") == ["key-29"] + [f"key-{n}" for n in range(290, 300)])
    assert page.errors() == []


def test_connection_is_found_by_its_client_provided_name(cluster, page):
    with connect(2, client_properties={"connection_name": "Invoices"}), connect(3):
        page.log_in(1, "clients")
        page.type("/invoice")
        page.until(lambda: page.column("Connections", "Connection") == ["Invoices"])
        assert page.column("Connections", "Protocol") == ["AMQP 0-9-1"]
        page.until(lambda: page.column("Protocols", "Connections")[:1] == ["2"])


def test_no_click_and_no_selection_is_lost_under_load(queue, page):
    publisher = Publisher(2, queue, "p", PUBLISH_INTERVAL)
    page.log_in(1, f"queues?q={queue}")
    link = page.until(lambda: page.browser.find_element(By.LINK_TEXT, queue))
    page.browser.execute_async_script(REFRESH_CONTINUOUSLY, queue)

    def await_changes():
        before = page.script("return changes")
        page.until(lambda: page.script("return changes") > before + 1)

    for _ in range(10):
        actions = ActionChains(page.browser, duration=0).move_to_element(link)
        for _ in range(20):
            actions.click_and_hold().pause(0.02).release()
        actions.perform()
        await_changes()
    assert page.script("return clicks") == 200

    page.script("arguments[0].focus(); getSelection().selectAllChildren(arguments[0])", link)
    await_changes()
    assert page.script("return [String(getSelection()), document.activeElement]") == [queue, link]
    publisher.stop()


def test_reordered_rows_keep_focus_and_selection(cluster, page):
    page.open()
    assert page.browser.execute_async_script("""
        const [done] = arguments
        import("./console/dom.js").then(({ h, morph }) => {
          const list = document.body.appendChild(h("div"))
          const show = keys => morph(list, [...keys].map(key => h("p", { key }, h("a", { href: "#" }, key))))
          show("abcd")
          const held = list.querySelectorAll("a")[2]
          held.focus()
          getSelection().selectAllChildren(held)
          done(["cabd", "dbac", "xcy", "c"].map(keys => {
            show(keys)
            return [list.textContent, document.activeElement === held, String(getSelection())].join()
          }))
        })""") == [f"{keys},true,c" for keys in ("cabd", "dbac", "xcy", "c")]


def test_main_column_is_visible_on_a_phone(queue, page):
    page.resize(390)
    page.log_in(1, f"queues?q={queue}")
    assert page.text("th:nth-child(2)") == "Ready" and page.text("td") == queue
    assert page.is_in_viewport(page.find("td:nth-child(2)"))
    page.go("nodes")
    assert page.text("th:nth-child(2)") == "State" and page.is_in_viewport(page.find("td:nth-child(2)"))
