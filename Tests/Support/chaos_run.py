"""Runs a command under `warren chaos run`, and reads the review."""
import json
import os
import pathlib
import subprocess
import sys
import tempfile

from single import BINARY


class Run:
    def __init__(self, directory, options, *command):
        self.directory = pathlib.Path(tempfile.mkdtemp(dir=directory))
        (self.directory / "warren").symlink_to(BINARY)
        path = f"{self.directory}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
        report = self.directory / "review.json"
        options = options.split() if isinstance(options, str) else options
        done = subprocess.run(
            [BINARY, "chaos", "run", "--json", report, *options, "--", *command], cwd=directory,
            env=os.environ | {"PATH": path, "TMPDIR": str(self.directory)}, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, timeout=280, check=False)
        self.status, self.output = done.returncode, done.stdout
        print(self.output[-12_000:])
        self.review = json.loads(report.read_text())
        self.clients = {client["name"]: client for client in self.review["clients"]}

    @property
    def findings(self):
        """The kinds of finding, for each client that has any. Those of no particular client are under None."""
        found = {name: client["findings"] for name, client in self.clients.items()}
        found[None] = self.review["other_findings"]
        return {name: [finding["kind"] for finding in findings] for name, findings in found.items() if findings}
