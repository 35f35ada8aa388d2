"""A browser for the web console, for the tests that name this module in `pytest_plugins`."""
import json
import shutil

import pytest
from local_cluster import NODES, OFFSET, exchange, run
from selenium import webdriver
from selenium.common import exceptions
from selenium.webdriver.common.by import By
from selenium.webdriver.support.ui import Select, WebDriverWait

TIMEOUT = 60
# Exceptions that can occur while a page is being rendered.
TRANSIENT_ERRORS = (
    exceptions.NoSuchElementException, exceptions.StaleElementReferenceException,
    exceptions.ElementClickInterceptedException)

TABLE_ROWS_SCRIPT = """
const table = document.querySelector(`[aria-label="${arguments[0]}"] table`)
const titles = [...table?.tHead.rows[0].cells ?? []].map(cell => cell.textContent)
return [...table?.tBodies[0].rows ?? []].filter(row => row.cells.length === titles.length)
  .map(row => Object.fromEntries(titles.map((title, place) => [title, row.cells[place].innerText.trim()])))
"""
IN_VIEWPORT_SCRIPT = """
const box = arguments[0].getBoundingClientRect(), screen = document.documentElement
return box.top >= 0 && box.left >= 0 && box.bottom <= screen.clientHeight && box.right <= screen.clientWidth
"""
# Basic accessibility and layout checks: names of controls, headings, unique IDs, contrast and overflow.
AUDIT_SCRIPT = r"""
const problems = []
const name = e => (e.getAttribute("aria-label") || e.labels?.[0]?.textContent || e.textContent || "").trim()
for (const e of document.querySelectorAll("a, button, input, select, textarea, [role=img], [role=region]"))
  if (!name(e)) problems.push("no name: " + e.outerHTML.slice(0, 100))
if (document.querySelectorAll("h1").length !== 1) problems.push("not one h1")
const ids = [...document.querySelectorAll("[id]")].map(e => e.id)
if (new Set(ids).size !== ids.length) problems.push("ids are not unique")
const parse = text => text.match(/[\d.]+/g).map(Number)
const shade = ([r, g, b]) => {
  const [x, y, z] = [r, g, b].map(v => (v /= 255) <= 0.03928 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4)
  return 0.2126 * x + 0.7152 * y + 0.0722 * z
}
const ground = e => {
  for (; e; e = e.parentElement) {
    const color = parse(getComputedStyle(e).backgroundColor)
    if (color.length < 4 || color[3] > 0) return color
  }
  return [255, 255, 255]
}
for (const e of document.querySelectorAll("body *")) {
  const hasText = [...e.childNodes].some(n => n.nodeType === 3 && n.data.trim())
  if (!hasText || e.closest("svg, noscript") || e.disabled || !e.checkVisibility()) continue
  const [a, b] = [shade(parse(getComputedStyle(e).color)), shade(ground(e))].sort((x, y) => y - x)
  if ((a + 0.05) / (b + 0.05) < 4.5) problems.push("contrast: " + e.outerHTML.slice(0, 100))
}
if (document.documentElement.scrollWidth > innerWidth) problems.push("wider than the screen")
for (const e of document.querySelectorAll(".scroll:has(> table)"))
  if (e.scrollWidth > e.clientWidth) problems.push("a column is cut off: " + e.ariaLabel)
for (const e of document.querySelectorAll("nav a"))
  if (e.getBoundingClientRect().right > innerWidth) problems.push("out of sight: " + e.textContent)
return problems
"""


class Page:
    """Operates the console and reads its pages, as a user does."""

    def __init__(self, browser):
        self.browser = browser
        self.script = browser.execute_script

    @staticmethod
    def address(node):
        return f"http://127.0.0.1:{15671 + node + OFFSET}/"

    def until(self, condition):
        try:
            return WebDriverWait(self.browser, TIMEOUT, 0.05, TRANSIENT_ERRORS).until(lambda _: condition())
        except exceptions.TimeoutException:
            pytest.fail(f"it did not come true; {self.browser.current_url} has:\n{self.text('body')}\n{self.errors()}")

    def resize(self, width):
        metrics = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": False}
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def prefer(self, scheme):
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})

    def open(self, node=1, name=""):
        self.browser.get(f"{self.address(node)}#/{name}")

    def log_in(self, node=1, name="", user="guest", password="guest"):
        self.open(node, name)
        self.find("[name=name]").send_keys(user)
        self.find("[name=password]").send_keys(password + "\n")
        self.await_loaded()

    def await_loaded(self):
        """Waits until the user is logged in and all parts of the page have loaded."""
        self.until(lambda: self.script(
            "return document.querySelector('nav a') && !document.querySelector('[aria-busy]')"))

    def go(self, name):
        self.browser.execute_async_script(
            """const [hash, done] = arguments
            if (location.hash === hash) return done()
            addEventListener("hashchange", () => done(), { once: true })
            location.hash = hash""", "#/" + name)
        self.await_loaded()

    def reload(self):
        self.browser.refresh()
        self.await_loaded()

    def find(self, selector):
        return self.until(lambda: self.browser.find_element(By.CSS_SELECTOR, selector))

    def text(self, selector="main"):
        return self.script("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def rows(self, table):
        """Returns each row as a dictionary from column titles to cell texts."""
        return self.script(TABLE_ROWS_SCRIPT, table)

    def column(self, table, title):
        return [row[title] for row in self.rows(table)]

    def is_in_viewport(self, element):
        return self.script(IN_VIEWPORT_SCRIPT, element)

    def errors(self):
        """Returns script and content security policy errors. Failed API requests are left out: the page shows them."""
        return [entry for entry in self.browser.get_log("browser") if entry["source"] != "network"]

    def type(self, keys):
        webdriver.ActionChains(self.browser).send_keys(keys).perform()

    def click(self, by, what):
        """Clicks an element, and retries if content that loaded meanwhile has moved it away from the pointer."""
        self.script("window.clicked = null; addEventListener('click', event => clicked = event.composedPath(), true)")

        def try_click():
            element = self.browser.find_element(by, what)
            self.script("window.aimedAt = arguments[0]", element)
            element.click()
            return self.has_dialog() or self.script("return window.clicked?.includes(aimedAt)")

        self.until(try_click)

    def has_dialog(self):
        try:
            return bool(self.browser.switch_to.alert)
        except exceptions.NoAlertPresentException:
            return False

    def click_link(self, text):
        self.click(By.LINK_TEXT, text)

    def expand(self, form):
        """Opens the collapsed section that a form is in, if there is one."""
        section = f"details:not([open]):has(form[aria-label='{form}']) > summary"
        if self.browser.find_elements(By.CSS_SELECTOR, section):
            self.click(By.CSS_SELECTOR, section)

    def press(self, label, form=None, confirms=False):
        if form:
            self.expand(form)
        within = f"//form[@aria-label='{form}']" if form else ""
        self.click(By.XPATH, f"{within}//button[normalize-space()='{label}' or @aria-label='{label}']")
        if confirms:
            self.browser.switch_to.alert.accept()

    def fill(self, form, **values):
        self.find(f"form[aria-label='{form}']")
        self.expand(form)
        for name, value in values.items():
            field = self.find(f"form[aria-label='{form}'] [name={name}]")
            if field.tag_name == "select":
                self.until(lambda field=field, value=value: Select(field).select_by_value(value) or True)
            else:
                field.clear()
                field.send_keys(value)

    def send(self, form, **values):
        """Fills in the fields, submits the form, and returns its result text, which must be in the viewport."""
        self.fill(form, **values)
        self.click(By.CSS_SELECTOR, f"form[aria-label='{form}'] button.main")
        answer = self.find(f"form[aria-label='{form}']:not([aria-busy]) output:not(:empty)")
        self.until(lambda: self.is_in_viewport(answer))
        return answer.text


def chromium(*arguments, logs=False):
    """Yields a headless browser for a fixture, and quits it afterwards."""
    options = webdriver.ChromeOptions()
    # Without --disable-gpu, a machine that has no graphics card emulates one.
    for option in ("--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", *arguments):
        options.add_argument(option)
    if logs:
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    options.binary_location = shutil.which("chromium")
    driver = webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver")))
    yield driver
    driver.quit()


@pytest.fixture(scope="session")
def browser():
    if not shutil.which("chromium"):
        pytest.skip("there is no chromium")
    yield from chromium("--window-size=1280,900", logs=True)


@pytest.fixture
def page(browser):
    """A new tab without a login or stored preferences."""
    first = browser.current_window_handle
    browser.switch_to.new_window("tab")
    page = Page(browser)
    page.errors()
    for node in NODES:
        origin = {"origin": page.address(node).rstrip("/"), "storageTypes": "local_storage"}
        browser.execute_cdp_cmd("Storage.clearDataForOrigin", origin)
    yield page
    for tab in set(browser.window_handles) - {first}:
        browser.switch_to.window(tab)
        browser.close()
    browser.switch_to.window(first)


@pytest.fixture
def create_object(cluster):
    """Yields a function that creates an object with a PUT request to the API. The object is deleted after the test."""
    paths = []

    def create_object(path, body=None):
        status, answer = exchange(1, path, json.dumps(body or {}).encode(), "PUT")
        assert status // 100 == 2, answer
        paths.append(path)

    yield create_object
    run("Cluster/up")
    for path in reversed(paths):
        exchange(1, path, method="DELETE")
