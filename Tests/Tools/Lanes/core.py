"""`Tests/run core`: the tests of the main job.

They must pass on a demo build and without root, and may use no Python packages but those below.
"""
UNIT_TESTS = ["LogStoreTests", "RaftTests", "QuorumQueueTests"]
SEEDS = "13..15"
PLANTED_BUG = "ack-before-fsync"
CONFORMANCE = [f"Tests/Conformance/test_{name}.py" for name in [
    "connection", "consume", "dead_letters", "exchanges", "publish", "queue_arguments", "queues", "transactions",
    "transient_queues"]]
CHAOS_FILES = [
    "Tests/Chaos/Replication/test_chaos.py", "Tests/Chaos/Recovery/test_recovery.py",
    "Tests/Chaos/Recovery/test_rejoin.py"]
FILES = CONFORMANCE + CHAOS_FILES
PYTHON_PACKAGES = ["pika", "pytest", "pytest-xdist", "websocket-client"]
