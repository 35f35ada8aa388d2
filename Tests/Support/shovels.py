"""Shared helpers for the tests of shovels."""
from peers import quote
from waiting import wait_for

LOCAL = "amqp://"


def numbered(start, stop, size=0):
    """Distinct bodies of at least `size` bytes."""
    return [(b"%08d" % number).ljust(size, b".") for number in range(start, stop)]


def bodies(broker, queue, count):
    return [body for _, _, body in broker.take(queue, count)]


def collect(broker, queue, expected):
    """Consumes until each expected body has arrived, and returns all received bodies, including duplicates."""
    missing, received = set(expected), []
    with broker.channel() as channel:
        for method, _, body in channel.consume(queue, auto_ack=True, inactivity_timeout=60):
            assert method is not None, f"{len(missing)} messages are missing, the first is {min(missing)[:8]}"
            received.append(body)
            missing.discard(body)
            if not missing:
                break
    return received


class Shovel:
    """A shovel in the virtual host `/` of Warren or RabbitMQ. An underscore in an option's name stands for a hyphen."""

    def __init__(self, broker, name, source=LOCAL, target=LOCAL, **options):
        self.broker, self.name = broker, name
        value = {"src-uri": source, "dest-uri": target, "reconnect-delay": 1}
        value |= {key.replace("_", "-"): option for key, option in options.items()}
        self.path = f"parameters/shovel/%2F/{quote(name)}"
        broker.put(self.path, {"value": value})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.broker.ask("DELETE", self.path)

    def status(self):
        return next((shovel for shovel in self.broker.get("shovels") if shovel["name"] == self.name), {})

    def wait_until(self, reason="", **members):
        """Returns the status once it has these members, and a reason that contains this text."""
        def matching():
            status = self.status()
            return members.items() <= status.items() and reason in status.get("reason", "") and status

        return wait_for(matching, 60, describe=self.status)

    def wait_until_deleted(self):
        wait_for(lambda: self.broker.ask("GET", self.path)[0] == 404, describe=self.status)

    def pause(self):
        self.broker.put(f"shovels/%2F/{quote(self.name)}/pause")
        return self.wait_until(state="paused")

    def resume(self):
        self.broker.put(f"shovels/%2F/{quote(self.name)}/resume")

    def buffers(self, source):
        """Returns the queues that the shovel has declared at its source."""
        return [queue for queue in source.get("queues") if queue["name"].startswith(f"shovel: {self.name}")]

    def pause_with_former_buffer(self, source, exchange, key):
        """Pauses the shovel, and replaces its queue with the expiring one that release 0.5.0 declares."""
        self.wait_until(state="running")
        self.pause()
        [buffer] = wait_for(lambda: self.buffers(source))
        assert "x-expires" not in buffer["arguments"]
        with source.channel() as channel:
            channel.queue_delete(buffer["name"])
            channel.queue_declare(buffer["name"], durable=True, arguments={"x-expires": 86_400_000})
            channel.queue_bind(buffer["name"], exchange, key)
