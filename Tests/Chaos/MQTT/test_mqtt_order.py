"""An MQTT 3 client resends unacknowledged messages, so no message after a refused one may be stored."""
import contextlib

import pytest
from cluster_state import after, log_of
from local_cluster import OFFSET, connect, run
from login_service import ALICE, BACKEND_CHAIN, LoginService
from mqtt_wire import MQTT, V311
from traffic import count, declare


@pytest.mark.long
def test_no_message_is_stored_after_a_refused_one(new_cluster):
    with LoginService() as service:
        settings = (*BACKEND_CHAIN, *service.settings, "mqtt.disconnect_on_unauthorized=false")
        new_cluster(3, settings=dict(line.split("=", 1) for line in settings))
        declare(3, "slow", arguments={"x-quorum-initial-group-size": 1})
        declare(1, "readings")
        with connect(1) as connection:
            for queue in ("slow", "readings"):
                connection.channel().queue_bind(queue, "amq.topic")
        with contextlib.closing(MQTT.open(1883 + OFFSET)) as client:
            client.connect("device", version=V311, **ALICE)
            for topic in ("slow", "readings"):
                client.publish(topic)
            run("Cluster/node", 3, "stop")
            service.fault, log_offset = (503, ""), len(log_of(1))
            # The connection stays open after the refusal, until the first of these is acknowledged.
            for topic in ("slow", "unchecked", "readings"):
                client.send(topic)
            after(1, log_offset, "message refused")
            run("Cluster/node", 3, "start")
            client.ending()
        assert count(1, "readings") == 1
