"""Runs `warren measure` as a process that a test controls, and an independent client beside it."""
import contextlib
import datetime
import itertools
import json
import signal
import subprocess
import threading
import time

from local_cluster import ask
from single import BINARY
from waiting import wait_for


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


def measurement_queues():
    """Those in the local cluster, the measured one first."""
    return sorted((queue for queue in ask("queues") if queue["name"].startswith("warren.measure.")),
                  key=lambda queue: queue["name"])


class ReferencePublisher(threading.Thread):
    """Publishes to a queue with one confirm at a time, and records the time of each confirm."""

    def __init__(self, connect, queue):
        super().__init__(daemon=True)
        self.connect, self.queue, self.confirms, self.is_over = connect, queue, [], threading.Event()
        self.start()

    def run(self):
        with self.connect() as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            while not self.is_over.wait(0.002):
                channel.basic_publish("", self.queue, b"witness")
                self.confirms.append(time.time())

    def await_confirms(self):
        count = len(self.confirms)
        wait_for(lambda: len(self.confirms) > count + 200, 120)

    def begin(self):
        """Call just before the fault."""
        self.await_confirms()
        del self.confirms[:-1]

    def longest_gap_ms(self):
        self.await_confirms()
        self.is_over.set()
        self.join()
        return 1000 * max(later - earlier for earlier, later in itertools.pairwise(self.confirms))

    def longest_outage_ms(self, results, member):
        """The lowest and the highest time that `measure` gives for the period in which this client was watching."""
        start = datetime.datetime.fromisoformat(results["began"]).timestamp()
        outages = [outage for outage in results["outages"]
                   if self.confirms[0] - 0.05 < start + outage["at_ms"] / 1000 < self.confirms[-1]]
        return (max((outage[member] or 0 for outage in outages if not outage["at_most"]), default=0),
                max((outage[member] or 0 for outage in outages), default=0))
