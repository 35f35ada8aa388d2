"""Selects the jobs of a run with `--minutes`: the gate, then the jobs whose subject has changed, then the others."""
import functools
import hashlib
import os
import re
import uuid
from dataclasses import dataclass
from fnmatch import fnmatchcase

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

# Maps patterns of source files, the subjects, to patterns of the jobs that test them.
JOBS_BY_SOURCE = {
    "Sources/Server/CConsoleFiles/* Sources/Server/History/*": "*-console* *-local_ui_* *-browsers *-history",
    "Sources/Clients/LocalCluster/* Sources/Programs/warren/Local/* Chaos/* Cluster/local.sh":
        "*-local_* *-faults *_faults *-script_environments *-manual_tutorial",
    "Sources/Clients/FaultProbes/* Sources/Clients/Bench/* Sources/Programs/warren/Measuring/*":
        "*-failover *-measure* *-storm *-reports *-interruptions *_probes *-mqtt_tools *-verdicts",
    "Sources/Clients/ChaosRun/* Sources/Clients/ClientObserver/*": "*-chaos_run *review *-account *-advice",
    "Sources/Clients/Migration/*": "*-migration*",
    "Sources/Clients/AMQPClient/*": "*-swift_client",
    "Sources/Clients/ManagementClient/* Sources/Programs/warren/Administration/*":
        "*-command_line *-two_brokers *-tools_during_faults *-probes *-incidents",
    "Sources/Programs/warren/Storage/*": "*-recover *-manual_runbooks",
    "Sources/Programs/warren/Deployment/* Cluster/package Cluster/packaging/*":
        "*-debian_package *-packaging *-pods *-chart* *-rabbitmq_commands",
    "Sources/Programs/warren/Serving/* Sources/Server/Settings/*":
        "*_settings *-configuration_faults *-misspelt_keys *-operators *-starting_anew",
    "Sources/Server/Management/* Cluster/monitoring/*":
        "*monitoring *_routes *_listings *_management *-incidents *-manual_haproxy",
    "Sources/Broker/Authentication/* Sources/Base/Networking/*":
        "*-ldap *-oauth2 *backend* *_login *-outgoing_* *-trust_store",
    "Sources/Broker/Links/*": "*-shovel* *-federation *-link_*",
    "Sources/Broker/Gateway* Sources/Adapters/AMQPServer/* Sources/Server/NodeRuntime/*":
        "*-bounded_* *-contract_* *-gateways *-hostile *-memory_* *-temporary_queues *-delayed_exchange applications-* "
        "*-auto_delete",
    "Sources/*/MQTT*": "*-mqtt_*",
    "Sources/*/AMQP10*": "*amqp10*",
    "Sources/*/STOMP*": "*-stomp_*",
    "Sources/*/Stream*": "*stream*",
    "Sources/Formats/Messages/*": "*-message_* *-large_messages",
    "Sources/Machines/Queue* Sources/Machines/QuorumQueue/* Sources/Clustering/QueueHost/*":
        "*-work_queue* *-backlogs *-pausing *-retries *-scattered_reads *-large_transactions *-workers planted-* "
        "*-held_jobs",
    "Sources/Machines/Raft/* Sources/Clustering/Replication/* Sources/Clustering/PeerLink/*":
        "*-leadership *-members *-minority *-recover *-many_queues *-transfers *-zone_* *-failover *-storm *-clocks "
        "*-reboots planted-*",
    "Sources/Clustering/LogStore/*": "*-disk_use *-backlogs planted-*",
    "Sources/Clustering/Discovery/*": "*-discovery",
    "Sources/Programs/Simulat* Tests/Tools/planted-*": "planted-*",
    "docs/* README.md": "*-manual_*",
    "Package.swift Cluster/build* Cluster/common.sh Tests/run Tests/Tools/Lanes/* .ci/* .gitattributes":
        "*-build *-runner",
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


def rank_jobs(jobs: list[Job], change: Change) -> tuple[list[Job], list[Job]]:
    """Returns the jobs whose subject has changed, and the others, each in the order that the commit selects.

    Edited files of tests go before all others. A module of Tests/Support is a subject of the files that import it.
    """
    patterns = [
        pattern for sources, tests in JOBS_BY_SOURCE.items()
        if any(matches(file, sources.split()) for file in change.files) for pattern in tests.split()]

    def sort_key(job: Job) -> tuple[int, bytes]:
        files = job.paths if isinstance(job, ProcessTests) else []
        is_affected = matches(
            job.name, patterns) or any(imported_support_files(file) & set(change.files) for file in files)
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
