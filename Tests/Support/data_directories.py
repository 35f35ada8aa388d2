"""Finds, copies and restores the data directories of the local cluster's nodes."""
import re
import shutil
import time

from cluster_state import log_of
from local_cluster import CLUSTER, run, wait_for


def data(node):
    return CLUSTER / f"node-{node}" / "data"


def directory(node):
    return str(data(node))


def await_new_number(node):
    """Starts are numbered by the second, or by one more where it was taken: a copy of a directory can be given a number
    twice, and its process be taken for the one before."""
    last = int(re.findall(r"incarnation=inc(\d+)", log_of(node))[-1])
    wait_for(lambda: int(time.time()) > last, what="a number that no start has had")


def keep_copy(node):
    """Stops a node and copies its directory, for `put_back`."""
    run("Cluster/node", node, "stop")
    shutil.copytree(directory(node), directory(node) + ".copy")


def put_back(node):
    """The copy takes the place of the directory of a node that is down."""
    shutil.rmtree(directory(node))
    shutil.move(directory(node) + ".copy", directory(node))
