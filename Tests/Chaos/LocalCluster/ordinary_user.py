"""A user without root or a checkout, who has only the executable."""
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest
from local_cluster import OFFSET
from single import BINARY
from waiting import note_costly_poll

OWN_OFFSET = OFFSET + 60
UID = 64123 if os.geteuid() == 0 else os.geteuid()


def await_command(process, status):
    """Waits for the command, checks its exit status unless `status` is None, and returns its output."""
    with process:
        try:
            output, _ = process.communicate(timeout=200)
        finally:
            process.kill()
    assert status in (None, process.returncode), output
    return output


class User:
    def __init__(self, home, binaries):
        self.home = home
        self.cluster = home / ".local/state/warren/cluster"
        self.executable = binaries / "warren"
        # PATH has no shell tools.
        self.environment = {"HOME": str(home), "TMPDIR": str(home), "PATH": str(binaries),
                            "WARREN_PORT_OFFSET": str(OWN_OFFSET)}

    def start(self, *arguments, env=None):
        # Without new privileges, sudo cannot work.
        identity = [f"--reuid={UID}", f"--regid={UID}", "--clear-groups"] if os.geteuid() == 0 else []
        return subprocess.Popen(
            [shutil.which("setpriv"), "--no-new-privs", *identity, self.executable, *map(str, arguments)],
            cwd=self.home, env=self.environment | (env or {}), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True)

    def warren(self, *arguments, status=0, env=None):
        note_costly_poll()
        return await_command(self.start(*arguments, env=env), status)

    def start_sudo(self, *arguments, env=None):
        """Starts a command in the way that sudo does."""
        environment = self.environment | {
            "HOME": "/root", "PATH": os.environ["PATH"], "SUDO_UID": str(UID), "WARREN_CLUSTER_DIR": str(self.cluster)}
        return subprocess.Popen([self.executable, *map(str, arguments)], cwd=self.home, env=environment | (env or {}),
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def sudo(self, *arguments, env=None):
        return await_command(self.start_sudo(*arguments, env=env), 0)

    def load(self):
        return json.loads(self.warren("local", "load", "--format", "json"))

    def processes(self):
        """The command lines of the processes that run this user's executable, by their IDs."""
        note_costly_poll()
        found = {}
        for entry in pathlib.Path("/proc").glob("[0-9]*"):
            try:
                words = (entry / "cmdline").read_text(errors="replace").split("\0")
            except OSError:
                continue
            if words[0] == str(self.executable):
                found[int(entry.name)] = " ".join(words[1:])
        return found


@contextlib.contextmanager
def new_user():
    # Other users cannot access pytest's temporary directories.
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        root = pathlib.Path(directory)
        root.chmod(0o755)
        for name in ("home", "bin"):
            (root / name).mkdir(0o755)
        os.chown(root / "home", UID, UID if os.geteuid() == 0 else -1)
        try:
            os.link(os.path.realpath(BINARY), root / "bin/warren")
        except OSError:
            shutil.copy(BINARY, root / "bin/warren")
        account = User(root / "home", root / "bin")
        try:
            yield account
        finally:
            for log in sorted(account.cluster.glob("node-*/log")):
                print(log, *log.read_text(errors="replace").splitlines()[-15:], sep="\n")
            (account.sudo if os.geteuid() == 0 else account.warren)("local", "down")
        assert account.processes() == {}


@pytest.fixture
def user():
    with new_user() as account:
        yield account
