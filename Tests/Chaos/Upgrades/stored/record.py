"""Records a new folder with the executable in WARREN_BINARY. README.md has the command."""
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

from stored import fill, protocols, staged, tails, transit, work
from stored.compare import to_canonical_json, without_members
from stored.look import capture_state
from stored.nodes import STORED_DATA_DIRECTORY, StoredCluster, kind_of

MODULES = {"protocols": protocols, "work": work, "transit": transit, "tails": tails, "staged": staged}


def record(folder, scratch):
    target, cluster, kind = STORED_DATA_DIRECTORY / folder, StoredCluster(scratch / "new", folder), kind_of(folder)
    if target.exists():
        sys.exit(f"{target} exists already")
    if kind:
        cluster.configure("shards=4")
        for node in cluster.nodes:
            cluster.configure(f"sync_delay_file={node.directory / 'sync-delay'}", only=node)
    else:
        shutil.copy(STORED_DATA_DIRECTORY / "definitions.json", cluster.directory)
        cluster.load_definitions()
    with cluster:
        if kind:
            MODULES[kind].fill(cluster)
        else:
            # Replace a data directory, so that the metadata has a record of a replaced one.
            cluster[2].kill()
            shutil.rmtree(cluster[2].directory / "data")
            cluster[2].start()
            ledger, _holders = fill.fill(cluster)
        if kind not in ("transit", "tails", "staged"):
            cluster.warren("backup", cluster.directory / "backup")
            cluster.shut_down()
    target.mkdir()
    (target / "written").write_text(f"{int(time.time())}\n")
    pack(cluster.directory, target / "data.tar.xz")
    if not kind:
        (target / "ledger.json").write_text(to_canonical_json(ledger))
        record_expectations(folder, scratch)


def pack(directory, archive):
    for segment in directory.glob("node-*/data/segment-*"):
        subprocess.run(["fallocate", "--dig-holes", segment], check=True)
    members = [
        path.relative_to(directory) for pattern in ("backup", "*.json*", "node-*/data")
        for path in sorted(directory.glob(pattern))]
    subprocess.run(["tar", "-C", directory, "--sparse", "-I", "xz -9 -T1", "-cf", archive, *members], check=True)


def record_expectations(folder, scratch):
    with StoredCluster(scratch / "opened", folder).with_data() as cluster:
        expected = capture_state(cluster, is_restored=False)
    (STORED_DATA_DIRECTORY / folder / "expected.json").write_text(to_canonical_json(expected))
    with StoredCluster(scratch / "restored", folder).with_backup() as cluster:
        restored_state = without_members(capture_state(cluster, is_restored=True))
    differences = {}
    for section, before in without_members(expected).items():
        after = restored_state[section]
        if after != before and isinstance(after, dict):
            differences[section] = {key: value for key, value in after.items() if value != before.get(key)}
        elif after != before:
            differences[section] = after
    (STORED_DATA_DIRECTORY / folder / "restored.json").write_text(to_canonical_json(differences))


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit("usage: python -m stored.record VERSION[-protocols|-work|-transit|-tails|-staged]")
    with tempfile.TemporaryDirectory() as directory:
        record(sys.argv[1], pathlib.Path(directory))
