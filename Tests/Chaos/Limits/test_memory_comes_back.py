"""A node returns memory to the system when its clients disconnect, even if it allocates nothing further."""
import pathlib

from leader_faults import pid_of
from local_cluster import ask, connect, run, wait_for


def resident(pid, kind="RssAnon"):
    """A field of /proc/PID/status in KiB. The default is the anonymous resident memory."""
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(kind))


def hold_memory(node):
    """Returns a connection with an uncommitted message, which is too small for the allocator to map separately."""
    connection = connect(node, heartbeat=0)
    channel = connection.channel()
    channel.tx_select()
    channel.basic_publish("", "held", b"x" * 100_000)
    channel.queue_declare("held", passive=True)
    return connection


def test_memory_is_released_as_each_batch_of_connections_closes(alone):
    # Read the PID without a script, because the first measurement must be taken in the node's first ten seconds.
    pid = pid_of(2)
    owner = connect(2, heartbeat=0)
    owner.channel().queue_declare("held", durable=True)
    # The node releases its program pages after startup. Wait for that, because reloading them also counts as growth.
    program_pages = resident(pid, "RssFile")
    wait_for(lambda: resident(pid, "RssFile") < 0.8 * program_pages, 60, "the end of the start")
    start = resident(pid)
    waves = [[hold_memory(2) for _ in range(50)] for _ in range(4)]
    # This one stays open, so that the freed memory is not at the top of the heap, which the allocator trims anyway.
    last = hold_memory(2)
    memory_growth = resident(pid) - start
    assert memory_growth > 15_000
    for connections, left in zip(waves, (0.9, 0.65, 0.4, 0.15), strict=True):
        for connection in connections:
            connection.close()
        wait_for(lambda left=left: resident(pid) < start + left * memory_growth, 60, f"{left} of {memory_growth} KiB")
    last.close()
    owner.close()


def test_any_node_reports_the_heap_usage_of_any_other(alone):
    names = {node["id"]: node["name"] for node in ask("nodes")}

    def in_use(node, asked):
        memory = ask(f"nodes/{names[node]}/memory", asked)["memory"]
        return memory["total"]["allocated"] - memory["allocated_unused"]

    owner = connect(2, heartbeat=0)
    owner.channel().queue_declare("held", durable=True)
    start, others = in_use(2, asked=2), in_use(1, asked=1)
    holders = [hold_memory(2) for _ in range(100)]
    assert in_use(2, asked=2) > start + 9_000_000
    assert in_use(2, asked=1) > start + 9_000_000
    assert in_use(1, asked=2) < others + 3_000_000
    for connection in [owner, *holders]:
        connection.close()
    wait_for(lambda: in_use(2, asked=2) < start + 3_000_000, what="a heap without the messages")

    run("Cluster/node", 3, "kill")
    memory = ask(f"nodes/{names[3]}/memory")["memory"]
    assert "allocated_unused" not in memory and list(memory["total"]) == ["rss"]
