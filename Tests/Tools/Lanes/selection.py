"""Selects the jobs of a run with `--minutes`: the gate, then the jobs whose subject has changed, then the others."""
import functools
import hashlib
import os
import re
import uuid
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from .commands import git
from .jobs import Job
from .options import ROOT
from .process_tests import ProcessTests
from .simulation import PlantedBug

# The gate always runs. It has the unit tests, the costs, the seeds, scenarios and models, the files that take at most
# GATE_SECONDS, and the jobs in GATE, which guard confirmed messages, stored data and the measurements.
GATE_SECONDS = 12
GATE = """
    conformance-* clients-contract clients-confirmed_messages clients-mqtt clients-shovels chaos-chaos chaos-recovery
    chaos-rejoin chaos-exactly_once chaos-epochs chaos-stored_data chaos-pauses chaos-restores chaos-identity
    chaos-disks chaos-backup chaos-network chaos-replica_changes chaos-shards chaos-event_loops
    chaos-failover chaos-measure""".split()

# Maps patterns of source files to the folders that test them, in Tests/Clients and in Tests/Chaos.
FOLDERS_BY_SOURCE = {
    "Sources/*/AMQP/* Sources/*/AMQPClient/*": "AMQP",
    "Sources/*/AMQPServer/* Sources/Broker/* Sources/Server/NodeRuntime/*": "AMQP Limits Protocols Queues",
    "Sources/*/AMQP10*": "AMQP10",
    "Sources/*/MQTT*": "MQTT",
    "Sources/*/STOMP*": "Protocols",
    "Sources/*/Stream*": "Streams",
    "Sources/Formats/Messages/*": "Protocols Queues",
    "Sources/Broker/Authentication/* Sources/Base/Networking/*": "Authentication Network",
    "Sources/Clustering/Discovery/*": "Network",
    "Sources/Broker/Links/*": "Links",
    "Sources/Machines/Queue* Sources/Machines/QuorumQueue/* Sources/Clustering/QueueHost/*": "Queues Storage",
    "Sources/Machines/Raft/* Sources/Clustering/Replication/* Sources/Clustering/PeerLink/*":
        "Network Recovery Replication",
    "Sources/Clustering/LogStore/*": "Storage Upgrades",
    "Sources/Server/Management/* Sources/Clients/ManagementClient/* Sources/Programs/warren/Administration/*":
        "Management Monitoring",
    "Sources/Server/History/* Cluster/monitoring/*": "Monitoring",
    "Sources/Server/History/* Sources/Server/CConsoleFiles/*": "Console",
    "Sources/Server/Settings/* Sources/Programs/warren/Serving/*": "Configuration",
    "Sources/Clients/LocalCluster/* Sources/Programs/warren/Local/* Chaos/* Cluster/local.sh "
    "Sources/Clients/ChaosRun/* Sources/Clients/ClientObserver/*": "LocalCluster",
    "Sources/Clients/FaultProbes/* Sources/Clients/Bench/* Sources/Programs/warren/Measuring/*": "Measuring",
    "Sources/Clients/Migration/*": "Migration",
    "Sources/Programs/warren/Storage/*": "Recovery",
    "Sources/Programs/warren/Deployment/* Cluster/package Cluster/packaging/*": "Deployment",
    "docs/* README.md": "Manual",
    "Package.swift Cluster/build* Cluster/common.sh Tests/run Tests/Tools/Lanes/* .ci/* .gitattributes": "Tooling",
}
# Maps patterns of source files to patterns of further jobs: planted bugs, applications, and files of another subject.
JOBS_BY_SOURCE = {
    "Sources/Machines/Raft/* Sources/Clustering/Replication/* Sources/Clustering/PeerLink/*": "planted-* *-storm",
    "Sources/Machines/Qu* Sources/Clustering/QueueHost/*": "planted-* *-large_transactions *-retries",
    "Sources/Clustering/LogStore/* Sources/Programs/Simulat* Tests/Tools/planted-*": "planted-*",
    "Sources/*/AMQPServer/* Sources/Broker/* Sources/Server/NodeRuntime/*": "applications-* *-gateways",
    "Sources/Clients/ChaosRun/* Sources/Clients/ClientObserver/*": "*review *-account *-advice",
    "Sources/*/AMQP10*": "*amqp10*",
    "Sources/*/Stream*": "*stream*",
    "Sources/Server/CConsoleFiles/*": "*-local_ui_*",
    "Sources/Server/Settings/*": "*_settings",
    "docs/* README.md": "*-manual_*",
}
RECENT_HOURS = 4


@dataclass
class Change:
    commit: str
    base: str
    files: list[str]


def current_change() -> Change:
    """What has changed since the commit $CHANGED_SINCE, or else in the last hours of the history."""
    if not (commit := git("rev-parse", "HEAD")):
        return Change(uuid.uuid4().hex, "", [])
    since = os.environ.get("CHANGED_SINCE")
    if not (base := since and git("rev-parse", "--verify", "--quiet", f"{since}^{{commit}}")):
        if since:
            # After a first or forced push, CHANGED_SINCE names a commit that the clone lacks.
            print(f"CHANGED_SINCE={since} is not a commit, so the last {RECENT_HOURS} hours count as changed")
        time = int(git("log", "-1", "--format=%ct")) - RECENT_HOURS * 3600
        base = git("rev-list", "-1", "--first-parent", f"--before=@{time}", "HEAD") or commit
    return Change(commit, base, git("diff", "--name-only", "--no-renames", base).splitlines())


def matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def is_in_gate(job: Job) -> bool:
    if isinstance(job, ProcessTests):
        return job.seconds <= GATE_SECONDS or matches(job.name, GATE)
    return not isinstance(job, PlantedBug)


def affected(tests_by_source: dict[str, str], change: Change) -> list[str]:
    return [
        name for sources, tests in tests_by_source.items()
        if any(matches(file, sources.split()) for file in change.files) for name in tests.split()]


def rank_jobs(jobs: list[Job], change: Change) -> tuple[list[Job], list[Job]]:
    """Returns the jobs whose subject has changed, and the others, each in the order that the commit selects.

    Edited files of tests go before all others. A module of Tests/Support is a subject of the files that import it.
    """
    folders, patterns = affected(FOLDERS_BY_SOURCE, change), affected(JOBS_BY_SOURCE, change)

    def sort_key(job: Job) -> tuple[int, bytes]:
        files = job.paths if isinstance(job, ProcessTests) else []
        is_affected = matches(job.name, patterns) or any(
            Path(file).parent.name in folders or imported_support_files(file) & set(change.files) for file in files)
        rank = 0 if set(files) & set(change.files) else 1 if is_affected else 2
        return rank, hashlib.sha256((change.commit + job.name).encode()).digest()

    keyed = sorted(((sort_key(job), job) for job in jobs), key=lambda pair: pair[0])
    return [job for (rank, _), job in keyed if rank < 2], [job for (rank, _), job in keyed if rank == 2]


def interleave(changed: list[Job], others: list[Job]) -> list[Job]:
    """Interleaves one of `others` with every three of `changed`, so that large changes cannot starve the others."""
    order: list[Job] = []
    for number, job in enumerate(others):
        order += [job, *changed[3 * number:3 * number + 3]]
    return order + changed[3 * len(others):]


@functools.cache
def imported_support_files(file: str) -> set[str]:
    return {f"Tests/Support/{name}.py" for name in re.findall(r"(?m)^(?:from|import) (\w+)", (ROOT / file).read_text())}
