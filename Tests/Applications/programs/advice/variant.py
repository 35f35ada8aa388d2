"""What the Python programs share. See check.py."""
import itertools
import os
import sys
import threading
import time


class Variant(threading.Thread):
    def __init__(self, name):
        super().__init__(name=name)
        self.bug, self.role = bug, _ = name.split()
        self.sent = self.requests = self.subscriptions = 0
        self.urls = os.environ["AMQP_URL" if bug == "single_address" else "AMQP_URLS"].split(",")
        self.heartbeat = 0 if bug == "no_heartbeat" else 10
        self.prefetch = 0 if bug == "no_prefetch" else 20
        self.calls = bug in ("calls", "no_reply")
        self.reply_timeout = None if bug == "no_reply" else 5
        self.auto_ack = bug == "automatic_acknowledgement"
        self.failed = f"{bug}.failed"
        limit = {"x-delivery-limit": 5}
        self.arguments = {
            "discarded": {}, "endless_redelivery": {}, "parked": limit,
            "dropped": limit | {"x-delivery-limit-action": "drop"},
        }.get(bug, limit | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": self.failed})

    def run(self):
        for url in itertools.cycle(self.urls):
            try:
                self.connect(url)
            except Exception as error:
                sys.stderr.write(f"{self.name}: {error!r}\n")
            if self.bug == "no_reconnection":
                threading.Event().wait()
            time.sleep(0.1)

    def numbers(self):
        """The jobs to publish. After an exception, the last one comes again."""
        while True:
            self.sent += self.bug == "not_resent"
            yield self.sent
            if self.calls:
                self.finish(self.sent)
            self.sent += self.bug != "not_resent"

    def unbinds(self, number):
        return number == 10 and self.bug in ("jobs", "unroutable")

    def queues(self):
        self.subscriptions += 1
        return [] if self.subscriptions > 1 and self.bug == "no_resubscription" else [self.bug, self.failed]

    def seconds(self, number, is_redelivered):
        is_long = number == 0 and not is_redelivered and self.bug in ("long_job", "missed_heartbeats")
        return 25 if is_long else 0.2 if self.bug == "deleted" else 0.01

    def ignores(self, number):
        return self.auto_ack or self.bug == "never_acknowledged" or self.bug == "stalled" and number >= 7

    def fails(self, number, key):
        return number % 50 == 7 and key != self.failed and not self.calls

    def replies(self):
        self.requests += 1
        return self.calls and self.requests != 4

    def finish(self, number):
        if self.calls == (self.role == "publisher"):
            os.write(1, f"{self.bug} {number}\n".encode())

    @classmethod
    def main(cls):
        for name in sys.argv[1:]:
            cls(name).start()
        threading.Event().wait()
