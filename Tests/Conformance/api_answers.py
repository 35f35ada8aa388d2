"""Reduces responses of the management API to comparable JSON members, and compares those of two brokers."""
import fnmatch
import re

from api_scenario import HOST

# Members whose values depend on the machine, the time or other clients. Only their types are compared.
VARYING_MEMBERS = re.compile(r"""(^|\.)(
    rate|avg|avg_rate|timestamp|sample|reason|node|leader|members|online|cluster_state|password_hash|\w*port|\w*host|
    connected_at|idle_since|(recv|send)_(oct|cnt|pend)|\w*_version|\w*cluster_name|product_name|memory|reductions|
    consumer_capacity|consumer_utilisation|garbage_collection|pid|
    channel_max|Node\ Name)($|[.\[])""", re.VERBOSE)
# Routes whose responses describe the whole broker or depend on the time. Only their members' types are compared.
TYPE_ONLY_ROUTES = re.compile(
    r"GET (overview|nodes|cluster-name|version|feature-flags|deprecated|extensions|health/.*listener|.*/status$"
    r"|.*_age=)")
# The members that identify an item of a list.
IDENTITIES = [("consumer_tag",), ("source", "destination", "routing_key"), ("user", "vhost", "exchange"),
              ("user", "vhost"), ("name",), ("vhost",), ("user",)]


def is_foreign(item):
    """Whether an item of a list belongs to another test, or to the broker's defaults."""
    if not isinstance(item, dict):
        return False
    vhost = item.get("vhost") or item.get("queue", {}).get("vhost")
    if vhost:
        return vhost not in (HOST, "quorum")
    return not str(item.get("name") or item.get("user")).startswith("compared")


def json_type(value):
    return {bool: "boolean", int: "number", float: "number", str: "text", list: "list", dict: "object"}.get(
        type(value), "null")


def flatten_members(name, answer, aliases):
    """Maps the path of each member of an answer to its value, or to `<type>` where the value varies."""
    status, body = answer
    found = {"status": status}
    is_type_only = TYPE_ONLY_ROUTES.match(name)
    is_shared = "HOST" not in name and "CONNECTION" not in name

    def with_aliases(text):
        for real, alias in aliases.items():
            text = text.replace(real, alias)
        return text

    def visit(place, value):
        varies = is_type_only or VARYING_MEMBERS.search(re.sub(r"\[.*?\]", "[]", place).replace("vhost", "virtual"))
        if isinstance(value, dict) and not place.endswith("cluster_state"):
            found[place] = "<object>"
            for member, inner in value.items():
                visit(f"{place}.{member}", inner)
        elif isinstance(value, list) and place.endswith("samples"):
            found[place] = f"<{len(value)} samples>"
        elif isinstance(value, list) and varies:
            found[place] = "<list>"
            for item in value[:1]:
                visit(place + "[]", item)
        elif isinstance(value, list) and (not value or isinstance(value[0], dict)):
            found[place] = "<list>"
            is_top = is_shared and place.count(".") <= ("definitions" in name)
            items = [item for item in value if not (is_top and is_foreign(item))]
            found[place + ".length"] = len(items)
            for number, item in enumerate(items):
                keys = next((keys for keys in IDENTITIES if all(key in item for key in keys)), ())
                keys = ("name",) if " -> " in item.get("name", "") else keys
                visit(f"{place}[{with_aliases(' '.join(item[key] for key in keys)) or number}]", item)
        else:
            found[place] = (
                f"<{json_type(value)}>" if varies else with_aliases(value) if isinstance(value, str) else value)

    if body != "":
        visit("body", body)
    return found


def differences(expected, actual):
    """Yields each difference as request, member path without item names, and both values. Ignores added members."""
    for name, wanted in expected.items():
        got = actual[name]
        if wanted["status"] != got["status"]:
            yield name, "status", wanted["status"], got["status"]
            continue
        reported = []
        for place, value in wanted.items():
            if got.get(place, "<missing>") != value and not place.startswith(tuple(reported)):
                reported += [place + ".", place + "["]
                yield name, re.sub(r"\[.*?\]", "[]", place), value, got.get(place, "<missing>")


def read_list(file):
    """Returns the reviewed differences, each as its heading in the manual, a request pattern and a member pattern."""
    entries, heading = [], None
    for line in file.read_text().splitlines():
        if line.startswith("## "):
            heading = line[3:]
        elif line.strip() and not line.startswith("#"):
            requests, patterns = line.split(" : ")
            entries += [(heading, requests, pattern) for pattern in patterns.split()]
    return entries


def covers(entry, name, place):
    _, requests, pattern = entry
    last = place.replace("[]", "").replace(" ", "_")
    return re.match(requests, name) and (fnmatch.fnmatch(last, pattern) or fnmatch.fnmatch(last, "*." + pattern))
