"""Reads a node's Prometheus metrics."""
import re
import urllib.request

SAMPLE = re.compile(r'([a-z_0-9]+)(?:\{(.*)\})? (\S+)')


def scrape_port(port, path="metrics"):
    """Returns the samples by name and labels, and the type of each metric family."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}", timeout=10) as answer:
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
