"""The console's charts use the nodes' metrics history, so they survive a page reload and a node restart."""
import re
import time

from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys

from channels import confirming
from local_cluster import NODES, ask, connect, exchange, run, wait_for

pytest_plugins = ["browsing"]

CHART = "figure[key=Queued]"
# Steps through the chart from right to left with the arrow key, and returns the ready messages by time of day.
READ_CHART = """
const plot = document.querySelector(arguments[0] + " .plot"), found = {}
for (let step = 0; plot && step < 120; step++) {
  plot.dispatchEvent(new KeyboardEvent("keydown", { key: "ArrowLeft" }))
  const [time, ready] = [...plot.querySelector(".tip").children].map(line => line.textContent)
  if (ready !== "Ready –") found[time.slice(-8)] = ready
}
plot?.dispatchEvent(new KeyboardEvent("keydown", { key: "Escape" }))
return found
"""


def times_with(ready, queue, node):
    details = ask(f"queues/%2F/{queue}?lengths_age=600&lengths_incr=5", node)["messages_ready_details"]
    return {one["timestamp"] for one in details.get("samples", []) if one["sample"] == ready}


def has_policy_mark(name, node):
    return any(f"policy '{name}' was set" in mark["text"] for mark in ask("warren/marks", node))


def test_a_policy_that_is_set_right_after_a_start_is_marked(create_object):
    # Nodes take samples at multiples of five seconds. The policy has to be set before the first sample.
    wait_for(lambda: time.time() % 5 < 2)
    run("Cluster/up", "--fresh")
    create_object("policies/%2F/early", {"pattern": "^early$", "definition": {"max-length": 100}})
    wait_for(lambda: all(has_policy_mark("early", node) for node in NODES), what="a policy mark on every node")


def test_a_chart_survives_the_restart_of_the_node_that_serves_it(queue, create_object, page):
    with connect(2) as connection:
        channel = confirming(connection)
        for _ in range(37):
            channel.basic_publish("", queue, b"x")
    create_object(f"policies/%2F/{queue}", {"pattern": f"^{queue}$", "definition": {"max-length": 100}})
    page.log_in(1, f"queues/%2F/{queue}")
    common_times = page.until(lambda: set.intersection(*(times_with(37, queue, node) for node in NODES)))
    expected_readings = {
        (time.strftime("%H:%M:%S", time.localtime(millis / 1000)), "Ready 37") for millis in common_times}
    page.until(lambda: expected_readings <= page.script(READ_CHART, CHART).items())
    page.until(lambda: "Ready 37" in page.text(CHART + " .legend"))

    assert page.text(CHART + " figcaption") == "Queued messages"
    texts = "return [...document.querySelectorAll(arguments[0])].map(text => text.textContent)"
    assert page.script(texts, CHART + " .levels text") == ["0", "10", "20", "30", "40"]
    times = page.script(texts, CHART + " .times text")
    assert len(times) >= 4 and all(re.fullmatch(r"\d\d:\d\d", text) for text in times)
    plot = page.find(CHART + " .plot")
    ActionChains(page.browser, duration=0).move_to_element(plot).perform()
    page.until(lambda: "Ready" in page.text(CHART + " .tip") and page.find(CHART + " line.pointer"))
    ActionChains(page.browser, duration=0).move_to_element(page.find("h1")).perform()
    plot.send_keys(Keys.ESCAPE)

    # Each node records the policy's mark at its next sample, and node 1 fetches the marks only once, from either peer.
    page.until(lambda: all(has_policy_mark(queue, node) for node in NODES))
    run("Cluster/node", 1, "kill")
    run("Cluster/node", 1, "start")
    page.reload()
    page.until(lambda: expected_readings <= page.script(READ_CHART, CHART).items())
    page.until(lambda: page.find(CHART + " .happening.restart") and page.find(".marks .policy"))
    assert page.errors() == []


def test_marks_that_are_close_together_are_drawn_as_one(cluster, page):
    page.open()
    assert page.browser.execute_async_script("""
        const [done] = arguments
        import("./console/chart.js").then(({ drawChart }) => {
          const marks = [[100, "election"], [110, "restart"], [120, "election"], [800, "policy"]]
            .map(([timestamp, kind]) => ({ timestamp, kind, text: kind }))
          const chart = drawChart({ title: "t", unit: "ms", lines: [], from: 0, to: 1000, step: 10, tick: 500, marks })
          done([...chart.querySelectorAll(".happening")].map(mark => [mark.classList[1], mark.textContent]))
        })""") == [["restart", "3"], ["policy", ""]]


def test_confirm_latency_is_charted_from_the_history(queue, page):
    with connect(2) as connection:
        channel = confirming(connection)

        def has_percentile():
            for _ in range(100):
                channel.basic_publish("", queue, b"x")
            return any("confirm_p99_microseconds" in one for one in ask("warren/latency?node=warren-2@127.0.0.2", 1))

        page.until(has_percentile)
    page.log_in()
    for chart, line in (("Confirm", 0), ("Confirm", 1), ("Commit", 0)):
        assert page.find(f"figure[key='{chart} latency'] path.series-{line}").get_attribute("d")
    assert exchange(1, "warren/latency?age=soon")[0] == 400
    assert exchange(1, "warren/latency?node=nobody")[0] == 404


def test_charts_show_a_past_range(cluster, page):
    page.log_in(1, "nodes/warren-1@127.0.0.1")
    page.press("1 min")
    line = "figure[key=Memory] path.line"

    def positions():
        """The x positions of the line's points, in per cent of the chart's width."""
        return [float(x) for x in re.findall(r"[ML](\S+) ", page.find(line).get_attribute("d") or "")]

    page.until(lambda: page.find(".times text").text.count(":") == 2 and min(positions(), default=100) < 45)
    page.press("Earlier")
    page.until(lambda: page.text(".past").startswith("Showing "))
    assert positions() and all(0 <= x <= 100 for x in positions())
    initial_view = page.text(".past"), positions()
    page.press("Earlier")
    page.until(lambda: page.text(".past") != initial_view[0])
    page.press("Later")
    page.until(lambda: (page.text(".past"), positions()) == initial_view)
    page.press("Now")
    page.until(lambda: not page.text(".past"))
    page.press("10 min")
    assert page.errors() == []


def test_time_range_persists_across_pages_and_reloads(cluster, page):
    page.log_in()
    page.press("1 min")
    page.go("nodes/warren-2@127.0.0.2")
    page.reload()
    assert page.text(".ranges [aria-pressed=true]") == "1 min"
    page.until(lambda: re.search(r"Used [\d.]+ [MG]iB", page.text("figure[key=Memory] .legend")))
    assert re.fullmatch(r"\d\d:\d\d:\d\d", page.find("figure[key=Memory] .times text").text)
    for name in ("1 h", "8 h", "1 day", "10 min"):
        page.press(name)
    assert page.errors() == []
