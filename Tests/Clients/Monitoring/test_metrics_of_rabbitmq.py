"""An alert that was written for RabbitMQ finds its series, or the manual says what replaces it."""
import fnmatch
import pathlib
import re
import urllib.error

from conftest import Management
from local_cluster import NODES, http_port
from manual import sections
from scraping import scrape_port, total

SECTIONS = re.findall(r"(?m)^\[(.*)]\n([^[]*)", (pathlib.Path(__file__).parent / "rabbitmq-series.txt").read_text())
PAGES = {
    page: {name for heading, names in SECTIONS if page in heading.split() for name in names.split()}
    for heading, _ in SECTIONS for page in heading.split()}
# These have samples only while there is a federation link, or a consumer of a stream.
CONDITIONAL_SERIES = {
    "rabbitmq_federation_links", "rabbitmq_stream_consumer_max_offset_lag", "rabbitmq_stream_segments"}
ONLY_AS_TOTALS = ("rabbitmq_exchange_messages_", "rabbitmq_raft_bytes_written")


def served_names(page):
    try:
        return {name.replace("_detailed_", "_", 1) for name in scrape_port(http_port(1), page)[1]}
    except urllib.error.HTTPError as error:
        assert error.code in (400, 404)
        return set()


def test_every_series_is_served_on_its_page_or_listed_with_its_replacement(connect, name):
    channel = connect().channel()
    channel.queue_declare(name, durable=True)
    Management.wait(lambda: "rabbitmq_queue_messages" in served_names("metrics/per-object"))
    served = {page: served_names(page) for page in PAGES}
    channel.queue_delete(name)
    rows = re.findall(r"^\| (`.*?) \|", sections("reference/metrics")["Series that Warren lacks"], re.MULTILINE)
    patterns = re.findall(r"`(.*?)`", " ".join(rows))
    for page, names in PAGES.items():
        listed = {one for pattern in patterns for one in fnmatch.filter(names, pattern)}
        # The manual says which series have only a total.
        totals = set() if page == "metrics" else {one for one in names if one.startswith(ONLY_AS_TOTALS)}
        assert sorted(names - served[page] - listed - totals - CONDITIONAL_SERIES) == [], page
        assert sorted(served[page] & listed) == [], page


def test_deliveries_logins_and_client_totals_mean_what_they_mean_in_rabbitmq(node):
    server = node()
    with server.connect() as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("q", durable=True)
        for _ in range(10):
            channel.basic_publish("", "q", b"x" * 1000)
        channel.basic_qos(prefetch_count=7)
        channel.basic_consume("q", lambda *_: None)
        Management.wait(lambda: total(scrape_port(server.http)[0], "rabbitmq_channel_messages_unacked") == 7)
        assert total(scrape_port(server.http)[0], "rabbitmq_consumer_prefetch") == 7
        samples = scrape_port(server.http, "metrics/detailed?family=queue_metrics&family=queue_delivery_metrics")[0]
    delivered = "rabbitmq_detailed_queue_messages_delivered"
    assert (total(samples, f"{delivered}_total"), total(samples, f"{delivered}_ack_total")) == (0, 7)
    assert total(samples, "rabbitmq_detailed_queue_info", queue="q", membership="leader") == 1
    samples = scrape_port(server.http)[0]
    assert total(samples, "rabbitmq_auth_attempts_succeeded_total", protocol="amqp091") >= 2
    assert total(samples, "rabbitmq_connection_incoming_bytes_total") > 10_000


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
