"""Installs and builds what the wanted tests need, and no more."""
import os
import re
import shutil
import sys
from pathlib import Path

from . import core
from .commands import output_of, shell, succeeds
from .jobs import Failure, Outcome
from .options import ROOT, SUITES, Options


def needs_tools_of(suite: str, options: Options) -> bool:
    """Whether the suite or a folder of it is selected, or a file that needs more tools than the core tests do."""
    files = (file.partition("::")[0] for file in options.files)
    return suite in options.suites or any(
        file.startswith(f"Tests/{suite.capitalize()}/") and file not in core.FILES for file in files)


def needs_all_clients(options: Options) -> bool:
    return any(needs_tools_of(suite, options) for suite in SUITES)


def install_tools(options: Options) -> None:
    """Installs all tools before the build, because one may upgrade a library whose headers the compiler is reading."""
    release, is_root, long = Path("/etc/os-release").read_text().splitlines(), os.getuid() == 0, options.long
    clients, chaos = needs_tools_of("clients", options), needs_tools_of("chaos", options)
    containers = clients and long and is_root and "VERSION_CODENAME=bookworm" in release
    packages = [
        (True, "python3 python3-venv"),
        ("unit" in options.parts, "shellcheck node-typescript"),
        ("cost" in options.parts, "valgrind"),
        ("simulation" in options.parts, "spin gcc"),
        # Qpid Proton has no wheel, so pip compiles it. It supports TLS only if pkg-config finds OpenSSL.
        (needs_all_clients(options), "gcc python3-dev libssl-dev pkg-config"),
        # Faults of network and disk are for root only, and their tests are skipped for others.
        (needs_all_clients(options) and is_root, "iptables iproute2 e2fsprogs"),
        # For the systemd unit, the Debian package, the LDAP backend and MQTT.js.
        (clients, "systemd dpkg-dev slapd nodejs node-mqtt"),
        # For the measurement behind a load balancer, and the manual's configuration of one.
        ((clients or chaos) and is_root, "haproxy"),
        # A scanner looks at TLS, and system calls are made to fail.
        (clients and long, "testssl.sh strace"),
        # A node whose clock is wrong is one of the faults.
        (chaos, "faketime"),
        (chaos and long, "btrfs-progs"),
        # The console's tests need a browser. Ubuntu has no such package, so they are skipped there.
        (chaos and "ID=debian" in release, "chromium chromium-driver"),
        (needs_tools_of("applications", options),
         "golang-go golang-github-rabbitmq-amqp091-go-dev ruby-bunny php-cli php-amqplib amqp-tools "
         "default-jdk-headless librabbitmq-client-java libslf4j-java"),
        # The container image is built on a Debian base and run.
        (containers, "podman podman-compose netavark aardvark-dns debootstrap"),
        # Docker's own packages bring a runc, and conflict with Debian's.
        (containers and not shutil.which("runc"), "runc")]
    has_apt = shutil.which("apt-get")
    steps = [
        (True, shell("install_packages", *(name for wanted, names in packages if wanted for name in names.split()))),
        (containers, ["Tests/make-base-image"]),
        # The lanes have no network, so these brokers are downloaded now.
        (clients and has_apt and not os.environ.get("WARREN_RABBITMQ_SERVER"), ["Tests/unpack-rabbitmq"]),
        (clients and has_apt, ["Tests/unpack-mosquitto"])]
    for wanted, command in steps:
        if wanted and not succeeds(command):
            sys.exit(1)
    if clients:
        # If this fails, the tests of the chart are skipped, which counts as a failure with CI=true.
        succeeds(["Tests/install-helm", *(["--with-api-server"] if long else [])])


def python_installation(options: Options) -> list[str] | None:
    """The command that installs the Python packages, if any test needs them."""
    if options.suites or options.files or options.stage == "core":
        return shell("prepare_python", *([] if needs_all_clients(options) else core.PYTHON_PACKAGES))
    return None


def has_current_test_build(options: Options, targets: str) -> bool:
    """Whether the executables are up to date, and the unit tests were built with these targets or with all."""
    tests, marker_file = options.built / "warrenPackageTests.xctest", \
        options.built / "warrenPackageTests.xctest.checked"
    tools = (f"Tests/Tools/{name}" for name in ["ClientExample", "CostDriver", "FuzzTargets", "TestSeeds"])
    return (marker_file.exists() and marker_file.read_text().strip() in ["all", targets]
            and succeeds(shell("is_up_to_date", tests, "Tests/UnitTests", *tools)))


def build(options: Options) -> bool:
    if options.stage == "core":
        targets = ",".join(["warren", "Simulator", *core.UNIT_TESTS])
        return has_current_test_build(options, targets) or succeeds(
            ["Cluster/build", output_of(shell("any_kind")), f"--only={targets}"])
    if options.stage == "rest" and has_current_test_build(options, "all"):
        return True
    kind = "--debug" if options.debug else output_of(shell("fast_kind"))
    return succeeds(["Cluster/build", kind, *build_target_options(options)])


def build_target_options(options: Options) -> list[str]:
    if "unit" in options.parts:
        return ["--tests"]
    files = [Path(file.partition("::")[0]) for file in options.files]
    files += [file for suite in SUITES for folder in options.folders_of(suite) for file in Path(folder).rglob("*.py")]
    text = "".join(file.read_text() for file in files)
    needs = {
        "warren": files, "cost": "cost" in options.parts, "client-example": "CLIENT_EXAMPLE" in text,
        "Simulator": "simulation" in options.parts or re.search('"simulate"|Cluster/package', text)}
    targets = ",".join(options.modules + [target for target, is_needed in needs.items() if is_needed])
    # Without --only, SwiftPM can reuse the plan of a plain build.
    return {"warren": [], "Simulator": ["--simulator"]}.get(targets, [f"--only={targets}"])


def check_warnings() -> Outcome:
    """The compiler warns only about what it compiles, so this sees every warning only in a fresh clone.

    Making warnings errors instead would change the compiler's options, and compile everything again.
    """
    log = re.sub(r"\x1b\[[0-9;]*m", "", (ROOT / ".build/build.log").read_text(errors="replace"))
    warnings = sorted({line for line in re.findall(r"(?m)^\S.*: warning: .*", log) if "/checkouts/" not in line})
    return Outcome(failures=[Failure("the compiler's warnings")], log_excerpt=warnings) if warnings else Outcome(1)
