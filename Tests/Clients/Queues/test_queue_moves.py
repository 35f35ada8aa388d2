"""Messages go from one queue to another when an operator says so."""
from waiting import wait_for


def test_messages_move_to_another_queue(management, connect, name):
    channel = connect().channel()
    channel.confirm_delivery()
    for queue in (name, name + "-2"):
        channel.queue_declare(queue, durable=True)
    for number in range(20):
        channel.basic_publish("", name, b"%d" % number)
    api = management(1)
    path = f"queues/%2F/{name}/messages/move"

    def move_all():
        body, moved = {"destination": name + "-2"}, 0
        while not moved or body["after"]:
            status, step = api.ask("POST", path, body)
            assert status == 200, step
            body |= {"after": step.get("next"), "end": step["end"]}
            moved += step["messages"]
        return moved

    assert move_all() == 20
    assert [channel.basic_get(name + "-2", auto_ack=True)[2] for _ in range(20)] == [b"%d" % n for n in range(20)]

    unconfirmed = channel.connection.channel()
    for _ in range(5_000):
        unconfirmed.basic_publish("", name, b"x")
    wait_for(lambda: channel.queue_declare(name, passive=True).method.message_count == 5_000, 60, "the backlog")
    assert move_all() == 5_000
    channel.queue_purge(name + "-2")

    channel.basic_publish("", name, b"stays")
    status, refusal = api.ask("POST", path, {"destination": name + "-3"})
    assert (status, refusal["reason"]) == (400, f"there is no queue '{name}-3'")
    assert api.ask("POST", path, {"destination": name})[0] == 400
    assert channel.basic_get(name, auto_ack=True)[2] == b"stays"
    for queue in (name, name + "-2"):
        channel.queue_delete(queue)
