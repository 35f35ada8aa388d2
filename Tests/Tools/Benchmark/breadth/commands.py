"""The commands and the pages of the console that work on a backlog. RabbitMQ has none of them."""
from typing import Any

from pika import spec

from .scenarios import scenario
from .stage import Stage, expect


def search(stage: Stage, text: str) -> list[dict[str, Any]]:
    """Repeats the request as the console does, until the whole queue has been searched."""
    path = f"queues/%2F/q/messages?text={text}&truncate=200"
    found = (page := stage.node.get(path))["messages"]
    while page.get("next") is not None:
        found += (page := stage.node.get(f"{path}&after={page['next']}&end={page['end']}"))["messages"]
    return found


@scenario(1_000, {
    "console-queue": "the page of a queue of N messages, per page", "console-search": "search their bodies",
    "cli-export": "`warren queue export`", "cli-import": "`warren queue import`", "cli-move": "`warren queue move`",
    "cli-backup": "`warren backup`", "cli-restore": "`warren restore`"}, warren_only=True)
def stored_messages(stage: Stage, size: int) -> None:
    client, own = stage.amqp(), "queues/%2F/q"
    bodies = client.fill("q", size)
    *_, replicas, bindings = stage.read(
        "console-queue", own, f"{own}/why", "queues/quorum/%2F/q/status", f"{own}/bindings", items=1)
    expect((len(replicas), len(bindings)), (3, 1))
    found = stage.repeat("console-search", lambda: search(stage, bodies[-1][:13].decode()))
    expect([message["payload"].encode() for message in found], bodies[-1:])
    export, backup = (stage.driver.directory / name for name in ("export.jsonl", "backup"))
    for file in export, backup:
        stage.stack.callback(file.unlink, missing_ok=True)
    for queue in "copy", "moved":
        client.declare(queue)
    for operation, *words in [("cli-export", "queue", "export", "q", export),
                              ("cli-import", "queue", "import", "copy", export),
                              ("cli-move", "queue", "move", "copy", "--to", "moved", "--all")]:
        with stage.timed(operation):
            stage.command(*words)
    expect(client.counts("copy"), (0, 0))
    client.ask(spec.Queue.Delete(0, "q"))
    with stage.timed("cli-backup"):
        stage.command("backup", backup)
    client.ask(spec.Queue.Delete(0, "moved"))
    with stage.timed("cli-restore"):
        stage.command("restore", backup)
    # These have passed through all the commands.
    expect(client.take("moved"), bodies)
