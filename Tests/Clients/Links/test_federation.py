"""Exchange and queue federation between Warren clusters, and with RabbitMQ on either side."""
import contextlib
import itertools

import pytest

from channels import numbered
from peers import WarrenCluster
from waiting import wait_for

_numbers = itertools.count(1)
FULL_AT_50 = {"x-max-length": 50, "x-overflow": "reject-publish"}


class VirtualHost:
    """A new virtual host with the topic exchange `x` and the queue `q`."""

    def __init__(self, broker, *keys, arguments=None, vhost=None):
        self.broker, self.vhost = broker, vhost or f"federation-{next(_numbers)}"
        broker.add_vhost(self.vhost)
        broker.declare("q", arguments, self.vhost)
        with self.channel() as channel:
            channel.exchange_declare("x", "topic", durable=True)
            for key in keys:
                channel.queue_bind("q", "x", key)

    def channel(self):
        return self.broker.channel(self.vhost)

    def uri(self, port=None):
        return self.broker.uri(self.vhost, port)

    def set_upstream(self, uri, name="up", **options):
        value = {"uri": uri, "reconnect-delay": 1, **{key.replace("_", "-"): one for key, one in options.items()}}
        self.broker.put(f"parameters/federation-upstream/{self.vhost}/{name}", {"value": value})

    def federate(self, kind, uri, **options):
        self.set_upstream(uri, **options)
        policy = {"pattern": "^[xq]$", "apply-to": kind, "definition": {"federation-upstream-set": "all"}}
        self.broker.put(f"policies/{self.vhost}/federate", policy)

    def links(self):
        return self.broker.get(f"federation-links/{self.vhost}")

    def await_links(self, condition):
        return wait_for(
            lambda: (links := self.links()) and all(map(condition, links)) and links, describe=self.links)

    def await_running(self):
        return self.await_links(lambda link: link["status"] == "running")

    def propagated(self):
        """Returns the routing keys that downstreams have bound here, each with its remaining hops."""
        bindings = self.broker.get(f"exchanges/{self.vhost}/x/bindings/source")
        return sorted(
            (one["routing_key"], one["arguments"]["x-bound-from"][0]["hops"])
            for one in bindings if one["destination_type"] == "exchange")

    def await_propagated(self, *expected):
        wait_for(lambda: self.propagated() == sorted(expected), describe=self.propagated)

    def link_objects(self, kind):
        return [one for one in self.broker.get(f"{kind}/{self.vhost}") if one["name"].startswith("federation: ")]

    def publish(self, bodies, key="k", **properties):
        self.broker.publish(key, bodies, "x", self.vhost, **properties)

    def depth(self, queue="q"):
        return self.broker.depth(queue, self.vhost)

    def take(self, count):
        return self.broker.take("q", count, self.vhost)

    def bodies_through(self, last):
        """Consumes up to and including the body `last`, and returns all bodies."""
        bodies = []
        with self.channel() as channel:
            channel.basic_qos(prefetch_count=20)
            for method, _, body in channel.consume("q", inactivity_timeout=30):
                assert method, f"{last} did not come after {bodies[-5:]}"
                channel.basic_ack(method.delivery_tag)
                bodies.append(body)
                if body == last:
                    break
        return bodies

    def collect(self, expected, after=None):
        """Consumes until all expected bodies have come. `after` maps a count of messages to an action."""
        bodies, missing = [], set(expected)
        with self.channel() as channel:
            channel.basic_qos(prefetch_count=20)
            for method, _, body in channel.consume("q", inactivity_timeout=30):
                assert method, f"{len(missing)} messages did not come"
                channel.basic_ack(method.delivery_tag)
                bodies.append(body)
                missing.discard(body)
                (after or {}).get(len(bodies), lambda: None)()
                if not missing:
                    break
        return bodies


@pytest.fixture(scope="module")
def clusters(tmp_path_factory):
    """Two single nodes that both have the default cluster name."""
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(WarrenCluster(tmp_path_factory.mktemp("federation"), name="warren"))[0]
            for _ in range(2)]


@pytest.fixture
def new_vhost():
    """Returns a factory of `VirtualHost`s, and deletes their virtual hosts afterwards."""
    sites = []

    def make(*arguments, **options):
        sites.append(VirtualHost(*arguments, **options))
        return sites[-1]

    yield make
    for one in reversed(sites):
        if one.broker.process:
            one.broker.delete(f"vhosts/{one.vhost}")


@pytest.fixture(params=["from-rabbitmq", "to-rabbitmq", "between-warrens"])
def brokers(request, clusters):
    """The upstream and the downstream broker."""
    if request.param == "between-warrens":
        return clusters
    pair = [request.getfixturevalue("rabbitmq"), clusters[0]]
    return pair if request.param == "from-rabbitmq" else pair[::-1]


def test_federated_exchange_propagates_bindings_and_survives_a_disconnect_and_a_full_queue(
        brokers, clusters, new_vhost, proxy):
    up, down = new_vhost(brokers[0]), new_vhost(brokers[1], "k", arguments=FULL_AT_50)
    link_proxy = proxy(up.broker.amqp)
    down.federate("exchanges", up.uri(link_proxy.port), prefetch_count=10)
    down.await_running()
    up.await_propagated(("k", 1))
    with down.channel() as channel:
        channel.queue_bind("q", "x", "new.#")
        up.await_propagated(("k", 1), ("new.#", 1))
        up.publish([b"unbound"], "other")
        up.publish([b"first"], "new.1", user_id="guest", headers={"a": 1})
        (method, properties, body), = down.take(1)
        channel.queue_unbind("q", "x", "new.#")
    up.await_propagated(("k", 1))
    hop, = properties.headers["x-received-from"]
    assert (method.exchange, method.routing_key, body, properties.user_id) == ("x", "new.1", b"first", None)
    assert (hop["exchange"], hop["vhost"], hop["redelivered"], properties.headers["a"]) == ("x", up.vhost, False, 1)
    assert "guest" not in hop["uri"]

    up.publish(numbered(0, 100))
    wait_for(lambda: down.depth() >= 50)
    link_proxy.cut()
    up.publish(numbered(100, 200))
    link_proxy.restore()
    bodies = down.collect(numbered(0, 200))
    if brokers == clusters:
        assert bodies == numbered(0, 200)
    wait_for(lambda: len(up.link_objects("exchanges")) == 1)


def test_federated_queue_pulls_for_its_consumers_and_survives_a_disconnect_and_a_full_queue(
        brokers, clusters, new_vhost, proxy):
    up, down = new_vhost(brokers[0], "k"), new_vhost(brokers[1], arguments=FULL_AT_50)
    link_proxy = proxy(up.broker.amqp)
    up.publish([b"first"])
    down.federate("queues", up.uri(link_proxy.port), prefetch_count=100)
    down.await_running()
    assert (up.depth(), down.depth()) == (1, 0)
    (method, properties, _), = down.take(1)
    hop, = properties.headers["x-received-from"]
    assert (method.exchange, method.routing_key, hop["queue"], hop["visit-count"]) == ("", "q", "q", 1)
    assert (properties.headers["x-original-exchange"], properties.headers["x-original-routing-key"]) == ("x", "k")

    up.publish(numbered(0, 400))
    bodies = down.collect(numbered(0, 400), {10: lambda: (link_proxy.cut(), link_proxy.restore())})
    if brokers == clusters:
        assert bodies == numbered(0, 400)


def test_upstream_queue_is_deleted_with_the_link_unless_cleanup_mode_is_never(clusters, new_vhost):
    up, down = new_vhost(clusters[0]), new_vhost(clusters[1], "k")
    down.federate("exchanges", up.uri(), trust_user_id=True)
    down.await_running()
    queue, = up.link_objects("queues")
    assert queue["arguments"] == {"x-internal-purpose": "federation", "x-queue-type": "quorum"}
    down.broker.put(f"federation-upstreams/{down.vhost}/up/pause")
    wait_for(lambda: up.link_objects("queues")[0].get("consumers") == 0)
    up.publish([b"waited"], user_id="guest")
    # Changing the upstream's arguments does not replace the queue.
    down.set_upstream(up.uri(), trust_user_id=True, queue_type="classic", max_hops=2)
    down.broker.put(f"federation-upstreams/{down.vhost}/up/resume")
    (_, properties, body), = down.take(1)
    assert (body, properties.user_id) == (b"waited", "guest")
    up.await_propagated(("k", 2))
    down.broker.delete(f"policies/{down.vhost}/federate")
    wait_for(lambda: not up.link_objects("queues") and not up.link_objects("exchanges"))

    down.federate("exchanges", up.uri(), resource_cleanup_mode="never")
    down.await_running()
    down.broker.delete(f"parameters/federation-upstream/{down.vhost}/up")
    wait_for(lambda: not [one for one in up.broker.get("connections") if one["vhost"] == up.vhost])
    up.publish([b"kept"])
    down.set_upstream(up.uri())
    assert down.bodies_through(b"kept") == [b"kept"]


def test_deleting_an_upstream_that_never_ran_does_not_connect_to_it(clusters, new_vhost, proxy):
    """A restored copy of a cluster has such upstreams, and their queues belong to the original."""
    up, down = new_vhost(clusters[0]), new_vhost(clusters[1], "k")
    link_proxy = proxy(up.broker.amqp)
    path = f"parameters/federation-upstream/{down.vhost}/up"
    down.broker.put(path, {"value": {"uri": up.uri(link_proxy.port)}, "paused": True})
    down.federate("exchanges", up.uri(link_proxy.port))
    down.await_links(lambda link: link["node"] and link["status"] == "paused")
    down.broker.delete(path)
    # The new link starts only when the old one is completely gone.
    down.set_upstream(up.uri())
    down.await_running()
    assert link_proxy.accepted == 0


def test_messages_and_bindings_stop_at_the_hop_limit(clusters, new_vhost):
    chain = [new_vhost(clusters[0], f"k{number}") for number in range(4)]
    for up, down in itertools.pairwise(chain):
        down.federate("exchanges", f"amqp:///{up.vhost}", max_hops=2)
    chain[0].await_propagated(("k1", 2), ("k2", 1))
    with chain[3].channel() as channel:
        channel.queue_bind("q", "x", "k2")
    chain[1].await_propagated(("k2", 1), ("k2", 2), ("k3", 1))
    chain[2].await_propagated(("k2", 2), ("k3", 2))
    chain[0].publish([b"two hops"], "k2")
    (_, properties, _), = chain[2].take(1)
    assert [hop["vhost"] for hop in properties.headers["x-received-from"]] == [chain[1].vhost, chain[0].vhost]
    chain[2].publish([b"one hop"], "k2")
    assert chain[3].bodies_through(b"one hop") == [b"one hop"]


@pytest.mark.parametrize("with_rabbitmq", [pytest.param(False, marks=pytest.mark.long), True])
def test_ring_of_federated_exchanges_delivers_one_copy_to_each_site(with_rabbitmq, clusters, new_vhost, request):
    ring = [new_vhost(clusters[0], "k"), new_vhost(clusters[1], "k")]
    ring.append(new_vhost(request.getfixturevalue("rabbitmq") if with_rabbitmq else clusters[0], "k"))
    for number, down in enumerate(ring):
        down.federate("exchanges", ring[number - 1].uri(), max_hops=10)
    for one in ring:
        one.await_propagated(("k", 10), ("k", 9))
    for origin in ring:
        origin.publish([b"first"])
        for one in ring:
            assert one.bodies_through(b"first") == [b"first"]
        # A duplicate of the first message would arrive before this one, which follows the same path.
        ring[ring.index(origin) - 1].publish([b"second"])
        for one in ring:
            assert one.bodies_through(b"second") == [b"second"]


def test_clusters_with_the_same_name_are_distinguished(clusters, warren_cluster):
    chain = [warren_cluster(name="warren")[0] for _ in range(2)] + [clusters[0]]
    sites = [VirtualHost(broker, "k", vhost="same") for broker in chain]
    for up, down in itertools.pairwise(sites):
        down.federate("exchanges", up.uri(), max_hops=2)
    sites[2].set_upstream(sites[0].uri(), "direct")
    sites[0].await_propagated(("k", 1), ("k", 1), ("k", 2))
    assert len(sites[0].link_objects("queues")) == 2
    sites[0].publish([b"both ways"])
    assert sorted(len(properties.headers["x-received-from"]) for _, properties, _ in sites[2].take(2)) == [1, 2]
    clusters[0].delete("vhosts/same")


def test_mutually_federated_queues_move_messages_only_towards_a_consumer(clusters, new_vhost):
    one, other = new_vhost(clusters[0], "k"), new_vhost(clusters[1], "k")
    one.federate("queues", other.uri())
    other.federate("queues", one.uri())
    with other.channel() as channel:
        # A consumer with negative priority is treated like a link, and creates no demand.
        channel.basic_consume("q", lambda *_: None, arguments={"x-priority": -5})
        one.publish(numbered(0, 100))
        for each in (one, other):
            each.await_links(lambda link: link["detailed_state"] == "standby")
        assert one.depth() == 100
    taken = other.take(100)
    assert [body for _, _, body in taken] == numbered(0, 100)
    assert {(len(hops := properties.headers["x-received-from"]), hops[0]["visit-count"])
            for _, properties, _ in taken} == {(1, 1)}
    other.await_links(lambda link: link["detailed_state"] == "standby")
    other.publish([b"back"])
    assert one.bodies_through(b"back") == [b"back"]


@pytest.mark.parametrize("kind", ["exchanges", "queues"])
def test_killing_the_node_of_a_link_loses_and_duplicates_no_message(kind, clusters, new_vhost, warren_cluster):
    cluster = warren_cluster(3)
    wait_for(lambda: all(flag["state"] == "enabled" for flag in cluster[0].get("feature-flags")))
    up, down = new_vhost(clusters[0], *["k"] * (kind == "queues")), VirtualHost(cluster[0], "k", arguments=FULL_AT_50)
    down.federate(kind, up.uri(), prefetch_count=40)
    link, = down.await_running()
    victim = cluster.named(link["node"])
    down.broker = next(node for node in cluster.nodes if node is not victim)
    up.publish(numbered(0, 1500))
    assert down.collect(numbered(0, 1500), {300: victim.kill}) == numbered(0, 1500)
    up.publish([b"last"])
    assert down.bodies_through(b"last") == [b"last"]


def test_a_renamed_cluster_keeps_its_upstream_queue(clusters, warren_cluster, new_vhost):
    up, down = new_vhost(clusters[0]), new_vhost(warren_cluster()[0], "k")
    down.federate("exchanges", up.uri())
    down.await_running()
    down.broker.put(f"federation-upstreams/{down.vhost}/up/pause")
    down.await_links(lambda link: link["status"] == "paused")
    up.publish(numbered(0, 5))
    down.broker.put("cluster-name", {"name": "renamed"})
    down.broker.put(f"federation-upstreams/{down.vhost}/up/resume")
    down.await_running()
    up.publish([b"last"])
    assert down.bodies_through(b"last") == [*numbered(0, 5), b"last"]
    assert len(up.link_objects("queues")) == 1


def test_late_request_from_an_old_connection_does_not_unbind_the_upstream_queue(clusters, new_vhost):
    up, down = new_vhost(clusters[0]), new_vhost(clusters[1], "k")
    down.federate("exchanges", up.uri())
    down.await_running()
    (first,) = up.link_objects("exchanges")
    for _ in range(2):
        down.broker.put(f"federation-upstreams/{down.vhost}/up/pause")
        down.await_links(lambda link: link["status"] == "paused")
        down.broker.put(f"federation-upstreams/{down.vhost}/up/resume")
        down.await_running()
    # Replay the cleanup request that the link's second connection sent.
    with up.channel() as channel:
        channel.exchange_delete(first["name"])
    up.publish([b"last"])
    assert down.bodies_through(b"last") == [b"last"]
    assert len(up.link_objects("exchanges")) == 1
