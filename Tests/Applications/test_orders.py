"""An order service with a topic exchange, and where its orders go when it cannot ship them."""
import json

import pika

import orders
from waiting import wait_for


def failed(channel, shop, count):
    """Numbers and reasons of that many orders."""
    found = {}

    def take():
        method, properties, body = channel.basic_get(f"{shop}.failed", auto_ack=True)
        if method:
            death = properties.headers["x-death"][0]
            assert death["queue"] == f"{shop}.orders" and death["count"] == 1, death
            found[json.loads(body)["id"]] = death["reason"]
        return len(found) == count

    wait_for(take, what=f"{count} orders that failed")
    assert channel.basic_get(f"{shop}.failed") == (None, None, None)
    return found


def test_orders_are_shipped_or_known_to_have_failed(start, cluster, name):
    connection = pika.BlockingConnection(pika.URLParameters(cluster.urls[1]))
    channel = connection.channel()
    orders.declare(channel, name)
    channel.confirm_delivery()

    def order(number, amount=1, key="order.created.eu"):
        channel.basic_publish(name, key, json.dumps({"id": number, "amount": amount}),
                              pika.BasicProperties(delivery_mode=2))

    service = start("orders.py", cluster.urls[0], name)
    assert service.line() == "open"
    order(100, key="order.paid.eu")
    for number in range(20):
        order(number, amount=0 if number == 7 else 1)
    shipped = []
    while len(shipped) < 19:
        parcel = service.line().split()
        assert 1 <= len(parcel) <= 5, parcel
        shipped += map(int, parcel)
    assert sorted(shipped) == [number for number in range(20) if number != 7]
    assert failed(channel, name, 1) == {7: "rejected"}
    service.stop()

    for number in range(60):
        order(number)
    assert failed(channel, name, 60) == {number: "maxlen" if number < 10 else "expired" for number in range(60)}
