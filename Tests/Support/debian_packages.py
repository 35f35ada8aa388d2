"""Programs from Debian's packages, which need not be installed: some would start a server of their own."""
import shutil
import subprocess

import pytest


def program(name, package, factory):
    """The program that is installed, or the package's; where there are no such packages the test is left out."""
    if installed := shutil.which(name):
        return installed
    place = factory.mktemp(name)
    got = shutil.which("apt-get") and subprocess.run(
        ["apt-get", "download", package], cwd=place, capture_output=True, check=False).returncode == 0
    packages = list(place.glob("*.deb"))
    if not got or not packages:
        pytest.skip(f"{name} is neither installed nor to be had from a package")
    subprocess.run(["dpkg-deb", "-x", packages[0], place], check=True)
    # A package may have an init script and settings of the same name under /etc.
    return next(found for found in (place / "usr").rglob(name) if found.is_file() and found.parent.name.endswith("bin"))
