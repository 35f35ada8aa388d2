"""The page of `warren local ui` in a browser."""
from browsing import Page
from local_cluster import OFFSET
from selenium.webdriver.common.by import By

ADDRESS = f"http://127.0.0.1:{15670 + OFFSET}/"


class LocalPage(Page):
    def visit(self):
        self.browser.get(ADDRESS)
        self.find("main:not([aria-busy])")

    def operate(self, label):
        """Presses a control as soon as it is available."""
        self.click(By.CSS_SELECTOR, f"button[aria-label='{label}']:not([aria-disabled], [aria-busy])")

    def choose(self, label):
        self.operate(label)
        self.find(f"[aria-label='{label}'][aria-pressed=true]")

    def nodes(self):
        """The role, term and commit index that the page shows for each node."""
        node_rows = self.script("return [...document.querySelectorAll('[data-node]')].map(row => ({...row.dataset}))")
        return {row["node"]: row for row in node_rows}

    def leader(self):
        return self.find("[data-node][data-role=leader]").get_attribute("data-node")

    def count(self, name):
        return int(self.text(f"[data-count={name}]").replace(",", ""))

    def await_confirms(self, count=20):
        target_count = self.count("confirmed") + count
        self.until(lambda: self.count("confirmed") >= target_count)

    def await_guide(self, status):
        guide = self.find("#guide:not([data-status=working])")
        assert guide.get_attribute("data-status") == status, self.text()
        return guide.text

    def begin(self, scenario):
        self.press(scenario)
        self.await_guide("ready")

    def step(self, title, status="ready"):
        """Performs a scenario's step, and returns the guide's text with its findings."""
        self.press(title)
        return self.await_guide(status)
