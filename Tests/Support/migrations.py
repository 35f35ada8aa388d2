"""Runs `warren migrate` from RabbitMQ to Warren."""
import os
import subprocess

from single import BINARY
from waiting import wait_for

MESSAGE_COUNT = int(os.environ.get("MIGRATION_MESSAGES", "6000"))
TIMEOUT = 90 + MESSAGE_COUNT // 500
PASSWORD = "s3cret:/@word"
ALL_PERMISSIONS = {"configure": ".*", "write": ".*", "read": ".*"}


class Migration:
    """Runs the command for a new virtual host of RabbitMQ, as a new administrator. Both have the same name."""

    def __init__(self, source, target, name, directory):
        self.source, self.target, self.name, self.directory = source, target, name, directory
        self.processes, self.timeout = [], TIMEOUT
        source.add_vhost(name)
        source.put(f"users/{name}", {"password": PASSWORD, "tags": "administrator"})
        source.put(f"permissions/{name}/{name}", ALL_PERMISSIONS)

    def start(self, *options):
        nodes = ",".join(f"127.0.0.1:{node.http}" for node in self.target.nodes)
        command = [
            BINARY, "migrate", "--from", f"http://{self.name}@127.0.0.1:{self.source.http}", "--node", nodes,
            "--vhost", self.name, "--quiet-period", "2", *options]
        with open(self.directory / f"output-{len(self.processes)}", "w") as output:
            self.processes.append(subprocess.Popen(
                command, env={**os.environ, "WARREN_FROM_PASSWORD": PASSWORD}, stdout=output, stderr=output))
        return self.processes[-1]

    def output(self):
        """What the latest run has printed."""
        text = (self.directory / f"output-{len(self.processes) - 1}").read_text()
        assert "s3cret" not in text
        return text

    def wait(self, condition):
        return wait_for(condition, self.timeout, describe=self.output)

    def result(self):
        self.wait(lambda: self.processes[-1].poll() is not None)
        return self.processes[-1].returncode

    def run(self, *options, status=0):
        self.start(*options)
        assert self.result() == status, self.output()
        return self.output()

    def shovels(self, node=None):
        status, shovels = (node or self.target[0]).ask("GET", f"shovels/{self.name}")
        return {one["name"]: one for one in shovels if one["name"].startswith("migrate-")} if status == 200 else {}

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.source.delete(f"vhosts/{self.name}")
        self.source.delete(f"users/{self.name}")
