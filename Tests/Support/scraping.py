"""Reads a node's Prometheus metrics."""
import base64
import re
import urllib.request

SAMPLE = re.compile(r'([a-z_0-9]+)(?:\{(.*)\})? (\S+)')
GUEST = {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()}


def open_page(url):
    """Logs in only for the pages that need it, so that the totals can be read from a node without users."""
    headers = GUEST if "/metrics/" in url else {}
    return urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=20)


def scrape_port(port, path="metrics"):
    """Returns the samples by name and labels, and the type of each metric family."""
    with open_page(f"http://127.0.0.1:{port}/{path}") as answer:
        assert answer.headers["content-type"].startswith("text/plain; version=0.0.4")
        text = answer.read().decode()
    samples, types = {}, {}
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            _, _, name, kind = line.split()
            assert name not in types, f"{name} is there twice"
            types[name] = kind
        elif not line.startswith("#"):
            name, labels, value = SAMPLE.fullmatch(line).groups()
            labels = dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels or ""))
            key = name, frozenset(labels.items())
            assert key not in samples, f"{line} is there twice"
            samples[key] = float(value)
    return samples, types


def total(samples, name, **labels):
    return sum(value for (found, sample_labels), value in samples.items() if found == name
               and labels.items() <= set(sample_labels))
