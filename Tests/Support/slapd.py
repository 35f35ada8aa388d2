"""An OpenLDAP server with a configuration, ports and data of its own. The system's service is not used."""
import contextlib
import os
import shutil
import socket
import subprocess

import pytest

from authority import Authority
from single import free_port
from waiting import wait_for

BASE_DN = "dc=example,dc=com"
PEOPLE, GROUPS = f"ou=people,{BASE_DN}", f"ou=groups,{BASE_DN}"
SERVICE_DN = f"cn=service,{BASE_DN}"
# Maps each user name to its escaped form in a DN. Each user has the mail address NAME@example.com.
USERS = {"alice": "alice", "bob": "bob", "carol": "carol", "a*(b),c+d": r"a*(b)\,c\+d"}
# `staff` and `everybody` contain each other.
GROUP_MEMBERS = {
    "admins": ["alice"], "team": ["bob", "a*(b),c+d"], "staff": ["team", "everybody", "alice"], "everybody": ["staff"],
    "vhost-/": ["everybody"], "vhost-private": ["alice"]}


def password(user):
    return f"secret-of-{user}"


def dn(name):
    return f"uid={USERS[name]},{PEOPLE}" if name in USERS else f"cn={name},{GROUPS}"


def entries():
    def person(name, user, mail):
        return (
            f"dn: {name}\nobjectClass: inetOrgPerson\nuid: {user}\ncn: {user}\nsn: {user}\nmail: {mail}@example.com\n"
            f"userPassword: {password(user)}\n")

    yield f"dn: {BASE_DN}\nobjectClass: domain\ndc: example\n"
    for unit, parent in (("people", BASE_DN), ("groups", BASE_DN), ("former", PEOPLE)):
        yield f"dn: ou={unit},{parent}\nobjectClass: organizationalUnit\nou: {unit}\n"
    yield f"dn: {SERVICE_DN}\nobjectClass: person\ncn: service\nsn: service\nuserPassword: {password('service')}\n"
    yield from (person(dn(user), user, user) for user in USERS)
    # Two entries have carol's address.
    yield person(f"uid=dave,ou=former,{PEOPLE}", "dave", "carol")
    for group, members in GROUP_MEMBERS.items():
        lines = "".join(f"member: {dn(member)}\n" for member in members)
        yield f"dn: {dn(group)}\nobjectClass: groupOfNames\ncn: {group}\n{lines}"


class Slapd:
    """Serves LDAP with StartTLS on `port`, and LDAPS on `tls_port`. `authority` has signed its certificate."""

    def __init__(self, directory):
        self.program = shutil.which("slapd", path=f"{os.environ['PATH']}:/usr/sbin")
        if not self.program:
            pytest.skip("slapd is not installed")
        self.port, self.tls_port, self.authority = free_port(), free_port(), directory / "ca.pem"
        self.configuration, self.log = directory / "slapd.conf", directory / "slapd.log"
        certificate, key = Authority(directory).sign("slapd", "/CN=directory")
        (directory / "entries").mkdir()
        self.configuration.write_text("\n".join([
            *(f"include /etc/ldap/schema/{schema}.schema" for schema in ("core", "cosine", "inetorgperson")),
            f"TLSCertificateFile {certificate}", f"TLSCertificateKeyFile {key}",
            # Like Active Directory, it accepts a DN with an empty password as an anonymous bind.
            "allow bind_anon_dn", "database ldif", f'suffix "{BASE_DN}"', f"directory {directory / 'entries'}",
            "access to attrs=userPassword by * auth", f'access to dn.subtree="{GROUPS}" by users read',
            "access to * by * read", ""]))
        subprocess.run(
            [self.program, "-T", "add", "-f", self.configuration], input="\n".join(entries()), text=True, check=True)
        self.start()

    def start(self):
        urls = f"ldap://127.0.0.1:{self.port} ldaps://127.0.0.1:{self.tls_port}"
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                [self.program, "-f", self.configuration, "-h", urls, "-d", "stats"], stderr=log)

        def is_listening():
            assert self.process.poll() is None, self.log.read_text()
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.tls_port)):
                return True

        wait_for(is_listening)

    def change_password(self, user, secret):
        """Edits the entry's file, which the server reads for each operation."""
        path = next(self.configuration.parent.rglob(f"uid={user}.ldif"))
        lines = [line for line in path.read_text().splitlines() if line and not line.startswith(("#", "userPassword"))]
        path.write_text("\n".join([*lines, f"userPassword: {secret}", ""]))

    def rejected_binds(self):
        return self.log.read_text().count("tag=97 err=49")

    def close(self):
        self.process.kill()
        self.process.wait()
