"""The C libraries that Cluster/package links into a release."""
import os
import platform
import re
import shutil
import subprocess

import pytest
from debian_packages import program
from single import ROOT

pytestmark = pytest.mark.skipif(not shutil.which("dpkg-query"), reason="the libraries come from Debian's packages")

SCRIPT = ROOT / "Cluster/packaging/static-libraries"
# Prints the library's version, then whether the pattern in the first argument matches the second argument.
MATCHER = r"""
#include "shim.h"
#include <stdio.h>

int main(int count, char **arguments) {
    char version[64];
    pcre2_config(PCRE2_CONFIG_VERSION, version);
    printf("header %d.%d library %s\n", PCRE2_MAJOR, PCRE2_MINOR, version);
    int error;
    PCRE2_SIZE offset;
    pcre2_code *code = pcre2_compile((PCRE2_SPTR)arguments[1], PCRE2_ZERO_TERMINATED, 0, &error, &offset, NULL);
    if (!code) return puts("invalid"), 0;
    pcre2_match_data *data = pcre2_match_data_create_from_pattern(code, NULL);
    int found = pcre2_match(code, (PCRE2_SPTR)arguments[2], PCRE2_ZERO_TERMINATED, 0, 0, data, NULL);
    puts(found > 0 ? "match" : "no match");
}
"""


def run(*command, **variables):
    return subprocess.run(command, capture_output=True, text=True, env=os.environ | variables, check=False)


def command_output(*command, **variables):
    done = run(*command, **variables)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.fixture(scope="module")
def pkg_config(tmp_path_factory):
    return program("pkgconf", "pkgconf-bin", tmp_path_factory)


@pytest.fixture(scope="module")
def libraries(tmp_path_factory, pkg_config):
    if run(pkg_config, "--atleast-version=10.43", "libpcre2-8").returncode != 0:
        if platform.freedesktop_os_release()["ID"] != "debian" and "DEBIAN_MIRROR" not in os.environ:
            pytest.skip("a newer PCRE2 needs a Debian mirror")
    directory = tmp_path_factory.mktemp("static")
    # An unoptimized build is several times faster.
    command_output(SCRIPT, directory, DEB_BUILD_OPTIONS="noopt")
    return directory


@pytest.fixture(scope="module")
def matcher(libraries, pkg_config):
    """A program that gets its flags from pkg-config and its header from CPCRE2, as the server does."""
    flags = command_output(pkg_config, "--cflags", "--libs", "libpcre2-8", PKG_CONFIG_PATH=str(libraries)).split()
    (libraries / "matcher.c").write_text(MATCHER)
    command_output(
        "clang", f"-I{ROOT}/Sources/Base/CPCRE2", libraries / "matcher.c", *flags, "-o", libraries / "matcher")
    assert "pcre2" not in command_output("readelf", "--dynamic", libraries / "matcher")
    return libraries / "matcher"


@pytest.mark.parametrize("pattern, name, expected", [
    (r"^orders.*(?<!\.(dlq|retry))$", "orders.new", "match"),
    (r"^orders.*(?<!\.(dlq|retry))$", "orders.retry", "no match"),
    (r"^q\d{,3}$", "q12", "match"),
    (r"^q\d{,3}$", "q1234", "no match")])
@pytest.mark.long
def test_patterns_match_as_in_rabbitmq(matcher, pattern, name, expected):
    assert command_output(matcher, pattern, name).splitlines()[-1] == expected


@pytest.mark.long
def test_built_using_file_lists_the_linked_versions(libraries, matcher):
    entries = (libraries / "built-using").read_text().strip().split(", ")
    versions = dict(re.fullmatch(r"(\S+) \(= (\S+)\)", entry).groups() for entry in entries)
    assert {re.sub(r"^gcc-\d+$", "gcc", name) for name in versions} == {"gcc", "lz4", "openssl", "pcre2"}
    assert versions["openssl"] == command_output("dpkg-query", "--show", "--showformat=${source:Version}", "libssl-dev")
    upstream = versions["pcre2"].split("-")[0]
    assert command_output(matcher, "", "").startswith(f"header {upstream} library {upstream} ")


def test_a_system_library_that_is_new_enough_is_used(tmp_path):
    (tmp_path / "libpcre2-8.pc").write_text("Name: pcre2\nDescription: claims to be new\nVersion: 10.43\n")
    command_output(SCRIPT, tmp_path / "static", PKG_CONFIG_PATH=str(tmp_path))
    assert (tmp_path / "static/libpcre2-8.a").samefile(command_output("clang", "-print-file-name=libpcre2-8.a"))
    version = command_output("dpkg-query", "--show", "--showformat=${source:Version}", "libpcre2-dev")
    assert f"pcre2 (= {version})" in (tmp_path / "static/built-using").read_text()


def test_a_mirror_without_a_signature_is_refused(tmp_path):
    (tmp_path / "libpcre2-8.pc").write_text("Name: pcre2\nDescription: claims to be old\nVersion: 10.42\n")
    suite = tmp_path / "mirror/dists/trixie"
    suite.mkdir(parents=True)
    (suite / "Release").write_text("Codename: trixie\nComponents: main\n")
    done = run(SCRIPT, tmp_path / "static", PKG_CONFIG_PATH=str(tmp_path), DEBIAN_MIRROR=f"file:{tmp_path}/mirror")
    assert done.returncode == 1 and "is not signed" in done.stderr, done.stderr
    assert not (tmp_path / "static/libpcre2-8.a").exists()
