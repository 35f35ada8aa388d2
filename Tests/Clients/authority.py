"""Certificates made for a test."""
import subprocess


def openssl(*arguments):
    subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True)


class Authority:
    """Signs certificates; all files are in one directory."""

    def __init__(self, directory):
        self.directory = directory
        openssl(
            "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", 2, "-subj",
            "/CN=authority", "-keyout", directory / "ca.key", "-out", directory / "ca.pem")

    def sign(self, name, subject, names="DNS:localhost,IP:127.0.0.1", days=2):
        """`name`.pem and `name`.key for a subject."""
        files = {kind: self.directory / f"{name}.{kind}" for kind in ("key", "csr", "pem", "ext")}
        files["ext"].write_text(f"subjectAltName={names}\n")
        openssl(
            "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", subject, "-keyout",
            files["key"], "-out", files["csr"])
        openssl(
            "x509", "-req", "-in", files["csr"], "-CA", self.directory / "ca.pem", "-CAkey", self.directory / "ca.key",
            "-CAcreateserial", "-days", days, "-extfile", files["ext"], "-out", files["pem"])
        return files["pem"], files["key"]
