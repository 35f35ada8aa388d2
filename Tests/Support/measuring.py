"""Runs `warren measure` as a process that a test controls."""
import contextlib
import json
import signal
import subprocess

from single import BINARY


class Measurement:
    def __init__(self, process, directory):
        self.process, self.directory = process, directory
        self.output = process.stdout.readline()
        assert self.output.startswith("Measuring "), self.output + process.stdout.read()

    def await_line(self, text):
        for line in self.process.stdout:
            self.output += line
            if text in line:
                return
        raise AssertionError(f"no line has {text!r}:\n{self.output}")

    def finish(self, interrupts=True):
        """Returns the exit status and the JSON."""
        if interrupts:
            self.process.send_signal(signal.SIGINT)
        self.output += self.process.stdout.read()
        return self.process.wait(120), json.loads((self.directory / "run.json").read_text())

    def page(self):
        return (self.directory / "run.html").read_text()


@contextlib.contextmanager
def measuring(directory, *arguments, env=None):
    """Yields once the backlog is confirmed."""
    command = [BINARY, "measure", "--json", directory / "run.json", "--report", directory / "run.html", *arguments]
    with subprocess.Popen(
            list(map(str, command)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, env=env) as process:
        try:
            yield Measurement(process, directory)
        finally:
            process.kill()
