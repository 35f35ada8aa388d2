"""Streams in `warren bench`, `Chaos/failover` and `Chaos/storm`."""
import pytest

from fault_scripts import measure
from local_cluster import NODES, OFFSET
from single import BINARY

AMQP = ",".join(f"amqp://127.0.0.1:{5671 + node + OFFSET}" for node in NODES)
STREAM = ",".join(f"127.0.0.1:{5551 + node + OFFSET}" for node in NODES)


@pytest.mark.parametrize("load", [["--seconds", 0.5, "--warmup", 0], ["--backlog", 2000]], ids=["live", "replay"])
@pytest.mark.parametrize("protocol, options", [
    ("amqp091", ["--queue-type", "stream"]), ("stream", ["--stream-protocol", STREAM])], ids=["amqp091", "stream"])
def test_every_benchmark_consumer_reads_all_messages(cluster, tmp_path, protocol, options, load):
    report = measure(
        tmp_path, BINARY, "bench", "--amqp", AMQP, "--queues", 2, "--consumers", 3, "--size", 100, *options, *load)
    assert (report["scenario"]["protocol"], report["scenario"]["queue_type"]) == (protocol, "stream")
    assert report["integrity"]["offsets"]["reads"] == 3 * report["integrity"]["confirmed"] > 0


def test_clients_of_a_stream_resume_after_its_leader_is_killed(cluster, tmp_path):
    report = measure(tmp_path, "Chaos/failover", "--target", "stream,stream-protocol", "--clients", "leader")
    assert [series["target"] for series in report["runs"]] == ["stream", "stream-protocol"]
    for series in report["runs"]:
        trial = series["trials"][0]
        assert trial["publisher_reconnects"] >= 1 and trial["consumer_reconnects"] >= 1
        assert trial["integrity"]["offsets"]["reads"] == 2 * trial["integrity"]["deliveries"] > 0


def test_a_storm_with_streams_passes(cluster, tmp_path):
    report = measure(
        tmp_path, "Chaos/storm", "--for", 5, "--seed", 2, "--faults", "kill,disconnect", "--streams", 2, "--queues", 1,
        "--metadata", 0, "--rate", 800)
    assert report["streams"] == 2 and report["offsets"]["reads"] > 0
