"""Lists of the management API: the same on every node, in pages, sorted, narrowed to columns."""
import urllib.parse

import pytest

from local_cluster import NODES


@pytest.fixture
def queues(connect, name):
    channel = connect().channel()
    names = [f"{name}-{number}" for number in range(5)]
    for number, queue in enumerate(names):
        channel.queue_declare(queue, durable=True)
        channel.confirm_delivery()
        for _ in range(number):
            channel.basic_publish("", queue, b"")
    yield names
    for queue in names:
        channel.queue_delete(queue)


def test_pages_of_queues(management, name, queues):
    api = management(2)
    query = f"queues?page=2&page_size=2&name={name}"
    page = api.get(query + "&current=true")
    assert [queue["name"] for queue in page["items"]] == queues[2:4]
    assert (page["page_count"], page["filtered_count"], page["item_count"], page["page_size"]) == (3, 5, 2, 2)
    assert page["total_count"] >= 5
    assert api.ask("GET", query.replace("page=2", "page=4"))[0] == 400
    pattern = urllib.parse.quote(f"^{name}-[13]$")
    found = api.get(f"queues/%2F?page=1&use_regex=true&pagination=false&name={pattern}")
    assert [queue["name"] for queue in found["items"]] == [queues[1], queues[3]]


def test_sorted_by_what_queues_hold(management, name, queues):
    # What the replica of another node has applied is a moment old.
    wanted = [{"name": queue, "messages": number} for number, queue in enumerate(queues)][::-1]
    for node in NODES:
        query = f"queues?page=1&name={name}&sort=messages&sort_reverse=true&columns=name,messages"
        management(node).wait(lambda: management(node).get(query)["items"] == wanted)


def test_lists_of_other_things(management, name):
    api = management(1)
    exchanges = api.get("exchanges/%2F?sort=name&sort_reverse=true&columns=name,type")
    assert {"name": "amq.topic", "type": "topic"} in exchanges
    assert [one["name"] for one in exchanges] == sorted((one["name"] for one in exchanges), reverse=True)


def test_every_node_tells_of_all_clients(management, connect, name):
    connections = [connect(node, client_properties={"connection_name": f"{name}-{node}"}) for node in NODES]
    channel = connections[2].channel()
    channel.queue_declare(name, durable=True)
    channel.basic_consume(name, lambda *_: None, consumer_tag=name)
    for node in NODES:
        api = management(node)

        def ours():
            found = {one["user_provided_name"]: one for one in api.get("connections") if "user_provided_name" in one}
            return [found.get(f"{name}-{node}") for node in NODES]

        found = api.wait(lambda: all(found := ours()) and found)
        assert len({connection["node"] for connection in found}) == 3
        assert all(connection["recv_oct"] > 0 and connection["connected_at"] > 0 for connection in found)
        consumers = api.wait(lambda: [one for one in api.get("consumers") if one["consumer_tag"] == name])
        assert [one["queue"]["name"] for one in consumers] == [name]
        api.wait(lambda: api.get("overview")["object_totals"]["connections"] >= 3)
    # Any node closes them, too.
    closing = urllib.parse.quote(found[0]["name"], safe="")
    assert management(3).delete(f"connections/{closing}") == 204
    management(2).wait(lambda: ours()[0] is None)
    channel.queue_delete(name)


def test_nodes_tell_of_themselves(management):
    for node in NODES:
        api = management(node)

        def answered():
            """One that is late is listed without what only it knows."""
            nodes = api.get("nodes")
            return nodes if all(one.get("fd_used") for one in nodes) else None

        found = api.wait(answered)
        assert all(one["fd_used"] > 0 and one["uptime"] > 0 and one["being_drained"] is False for one in found)
        assert all(len(one["cluster_links"]) == 2 for one in found)
        assert all(link["silence_microseconds"] < 5_000_000 for one in found for link in one["cluster_links"])
