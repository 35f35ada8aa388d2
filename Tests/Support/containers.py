"""Builds and runs the container image with Podman, without touching the machine's own containers."""
import os
import pathlib
import re
import resource
import shutil
import subprocess

from single import BINARY, ROOT
from waiting import waiter

BASE_IMAGE = ROOT / ".build/base-image.tar"
CLEAN_ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("WARREN_", "RABBITMQ_"))}
# Where the tests themselves run in a container, they cannot raise their limits to Podman's defaults.
FILE_LIMIT = min(65536, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
PROCESS_LIMIT = 4096

CONTAINERS_CONF_TEMPLATE = """
[containers]
default_ulimits = ["nofile={files}:{files}", "nproc={processes}:{processes}"]
log_driver = "k8s-file"
http_proxy = false
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
pull_policy = "never"
tmp_dir = "{directory}/tmp"
[network]
network_backend = "netavark"
network_config_dir = "{directory}/networks"
"""

STORAGE_CONF_TEMPLATE = """
[storage]
driver = "overlay"
graphroot = "{directory}/storage"
runroot = "{directory}/run"
"""
wait_for = waiter(90, pause=0.1)


class Podman:
    """A Podman that keeps everything in one directory. Use it in a private network, to which it adds its bridges."""

    def __init__(self, directory):
        self.directory = directory
        self.environment = dict(CLEAN_ENVIRONMENT)
        for variable, template in {
                "CONTAINERS_CONF": CONTAINERS_CONF_TEMPLATE, "CONTAINERS_STORAGE_CONF": STORAGE_CONF_TEMPLATE}.items():
            text = template.format(directory=directory, files=FILE_LIMIT, processes=PROCESS_LIMIT)
            (directory / variable).write_text(text)
            self.environment[variable] = str(directory / variable)

    def __call__(self, *arguments, check=True, program="podman"):
        done = subprocess.run(
            [program, *map(str, arguments)], env=self.environment, capture_output=True, text=True, timeout=600,
            check=False)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done

    def compose(self, file, *arguments):
        return self("--project-name", "test", "--file", file, *arguments, program="podman-compose")

    def log(self, container):
        done = self("logs", container)
        return done.stdout + done.stderr

    def await_ready(self, container):
        def is_ready():
            assert self("inspect", "--format={{.State.Running}}", container).stdout == "true\n", self.log(container)
            return self("exec", container, "warren", "check", "ready", check=False).returncode == 0

        wait_for(is_ready)

    def build_image(self):
        """Builds the image `warren` from the executable under test."""
        self.build_base()
        context = self.directory / "context"
        shutil.copytree(ROOT / "Cluster/packaging", context / "Cluster/packaging")
        archive = self.directory / "warren.tar.gz"
        subprocess.run([ROOT / "Cluster/package", archive], env=os.environ | {"WARREN_BINARY": BINARY}, check=True)
        shutil.unpack_archive(archive, context)
        self("build", "--pull-never", "--layers=false", "--format=docker", "--tag=warren", "--build-arg=FILES=ready",
             "--build-arg=BASE=localhost/base", "--file", context / "Cluster/packaging/Dockerfile", context)

    def build_base(self):
        """Adds Swift's shared libraries to Debian, because only a release is linked statically."""
        context = self.directory / "base"
        (context / "libraries").mkdir(parents=True)
        for path in re.findall(r"=> (\S*/swift/\S+)", subprocess.check_output(["ldd", BINARY], text=True)):
            shutil.copy(path, context / "libraries" / pathlib.Path(path).name)
        shutil.copy(BASE_IMAGE, context)
        (context / "Dockerfile").write_text(f"FROM scratch\nADD {BASE_IMAGE.name} /\nCOPY libraries /usr/lib/\n")
        self("build", "--layers=false", "--format=docker", "--tag=base", context)

    def remove_containers(self):
        self("rm", "--all", "--force", "--time=0")
        self("volume", "prune", "--force")
        self("network", "prune", "--force")
