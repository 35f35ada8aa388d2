"""An alert that was written for RabbitMQ finds its series, or the manual says what replaces it."""
import fnmatch
import pathlib
import re

from conftest import Management
from local_cluster import NODES, http_port
from manual import sections
from scraping import scrape_port, total

SERIES = (pathlib.Path(__file__).parent / "rabbitmq-series.txt").read_text().splitlines()[1:]
# These have samples only while there is a federation link, or a consumer of a stream.
CONDITIONAL_SERIES = {
    "rabbitmq_federation_links", "rabbitmq_stream_consumer_max_offset_lag", "rabbitmq_stream_segments"}


def test_every_series_is_served_or_listed_with_its_replacement(connect, name):
    channel = connect().channel()
    channel.queue_declare(name, durable=True)
    served_names = Management.wait(lambda: next((
        found for node in NODES
        if "rabbitmq_queue_messages" in (found := scrape_port(http_port(node), "metrics/per-object")[1])), None))
    served_names = set(served_names).union(*(
        scrape_port(http_port(node), page)[1] for node in NODES for page in ("metrics", "metrics/per-object")))
    channel.queue_delete(name)
    rows = re.findall(r"^\| (`.*?) \|", sections("reference/metrics")["Series that Warren lacks"], re.MULTILINE)
    patterns = re.findall(r"`(.*?)`", " ".join(rows))
    listed_series = {one for pattern in patterns for one in fnmatch.filter(SERIES, pattern)}
    assert sorted(set(SERIES) - served_names - listed_series - CONDITIONAL_SERIES) == []
    assert sorted(served_names & listed_series) == []


def test_unroutable_messages_and_slow_consumers_appear_in_aggregated_and_per_object_metrics(connect, name):
    def sums(series):
        return [
            sum(total(scrape_port(http_port(node), page)[0], series) for node in NODES)
            for page in ("metrics", "metrics/per-object")]

    counters = [f"rabbitmq_channel_messages_unroutable_{fate}_total" for fate in ("dropped", "returned")]
    before = [sums(counter)[0] for counter in counters]
    channel = connect().channel()
    for is_mandatory in (False, True):
        channel.basic_publish("", f"{name}-nowhere", b"", mandatory=is_mandatory)
    for counter, earlier in zip(counters, before, strict=True):
        Management.wait(lambda counter=counter, earlier=earlier: sums(counter)[0] > earlier and sums(counter)[1] >= 1)

    channel.queue_declare(name, durable=True)
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(name, lambda *_: None)
    for _ in range(3):
        channel.basic_publish("", name, b"")
    Management.wait(lambda: sums("rabbitmq_queue_consumer_utilisation")[0] < len(NODES) - 0.1)
    channel.queue_delete(name)
