"""A local OpenID Connect provider. It serves HTTPS with its own authority, and signs tokens with `openssl`."""
import base64
import collections
import functools
import hashlib
import hmac
import http.server
import json
import secrets
import ssl
import subprocess
import threading
import time
import urllib.parse

from authority import Authority

ALL_SCOPES = ("rabbitmq.configure:*/*", "rabbitmq.write:*/*/*", "rabbitmq.read:*/*/*", "rabbitmq.tag:administrator")
CURVES = {"ES256": ("P-256", 32), "ES384": ("P-384", 48), "ES512": ("P-521", 66)}


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*arguments, data=None):
    return subprocess.run(["openssl", *map(str, arguments)], input=data, check=True, capture_output=True).stdout


@functools.cache
def private_key(id, *kind):
    """Keys with the same ID and kind are generated once, because an RSA key takes up to a second."""
    return openssl("genpkey", "-algorithm", *kind)


class Key:
    """A signing key. `file` is what `signing_keys` names: a PEM public key, or a JSON Web Key for a secret."""

    def __init__(self, directory, id, algorithm, bits=2048):
        self.id, self.algorithm = id, algorithm
        self.private, self.file = directory / f"{id}.private", directory / f"{id}.public"
        if algorithm.startswith("HS"):
            self.secret = secrets.token_bytes(64)
            self.jwk = {"kid": id, "kty": "oct", "k": base64url(self.secret)}
            self.file.write_text(json.dumps(self.jwk))
            return
        if algorithm in CURVES:
            kind = ["EC", "-pkeyopt", f"ec_paramgen_curve:{CURVES[algorithm][0]}"]
        else:
            kind = ["ED25519"] if algorithm == "EdDSA" else ["RSA", "-pkeyopt", f"rsa_keygen_bits:{bits}"]
        self.private.write_bytes(private_key(id, *kind))
        self.file.write_bytes(openssl("pkey", "-in", self.private, "-pubout"))
        # The public numbers are at the end of the DER form.
        der = base64.b64decode("".join(self.file.read_text().splitlines()[1:-1]))
        if algorithm in CURVES:
            curve, size = CURVES[algorithm]
            numbers = {"kty": "EC", "crv": curve, "x": base64url(der[-2 * size:-size]), "y": base64url(der[-size:])}
        elif algorithm == "EdDSA":
            numbers = {"kty": "OKP", "crv": "Ed25519", "x": base64url(der[-32:])}
        else:
            numbers = {"kty": "RSA", "n": base64url(der[-5 - bits // 8:-5]), "e": "AQAB"}
        self.jwk = {"kid": id, "use": "sig", **numbers}

    def sign(self, text, algorithm):
        digest = "sha" + algorithm[2:]
        if algorithm.startswith("HS"):
            return hmac.digest(self.secret, text, digest)
        if algorithm == "EdDSA":
            message = self.private.with_suffix(".message")
            message.write_bytes(text)
            return openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.private, "-in", message)
        padding = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] * algorithm.startswith("PS")
        signature = openssl("dgst", f"-{digest}", "-sign", self.private, *padding, data=text)
        if algorithm not in CURVES:
            return signature
        # From a DER sequence of two integers to the two numbers side by side.
        rest = signature[3 if signature[1] > 127 else 2:]
        numbers = rest[2:2 + rest[1]], rest[4 + rest[1]:]
        return b"".join(int.from_bytes(each, "big").to_bytes(CURVES[algorithm][1], "big") for each in numbers)


class Provider:
    """Publishes the keys in `published`. Its authorization endpoint logs `user` in without a form."""

    def __init__(self, directory):
        self.directory = directory / "provider"
        self.directory.mkdir()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*Authority(self.directory).sign("server", "/CN=localhost"))
        self.ca_file = self.directory / "ca.pem"
        self.user, self.scopes, self.lifetime = "alice", ALL_SCOPES, 600
        # The number of requests by path, and the parameters of the latest one.
        self.requests, self.parameters = collections.Counter(), {}
        self.is_failing = False
        # A status and a location by path, and a text that precedes every JSON body.
        self.redirects, self.preamble = {}, ""
        # The origin of a single-page application. As at Entra ID, no other client may send one for a token.
        self.client_origin = None
        self.keys, self.published, self.issued = {}, [], []
        self._codes, self._refresh_tokens = {}, set()
        self.add_key("rsa", "RS256")
        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.socket = context.wrap_socket(self._server.socket, server_side=True, do_handshake_on_connect=False)
        self._server.provider = self
        self._server.handle_error = lambda *_: None
        self.issuer = f"https://localhost:{self._server.server_port}/realm"
        self.own_name = self.issuer

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    def settings(self):
        """The keys that make a node accept this provider's tokens."""
        return {
            "auth_backends.1": "internal", "auth_backends.2": "oauth2", "auth_oauth2.resource_server_id": "rabbitmq",
            "auth_oauth2.issuer": self.issuer, "auth_oauth2.https.cacertfile": str(self.ca_file)}

    def add_key(self, id, algorithm, publish=True, **options):
        self.keys[id] = Key(self.directory, id, algorithm, **options)
        if publish:
            self.published.append(id)
        return self.keys[id]

    def token(self, key="rsa", header=None, sign=None, **claims):
        """A signed token. A claim or a header field that is None is left out."""
        key = self.keys[key]
        header = {"alg": key.algorithm, "typ": "JWT", "kid": key.id, **(header or {})}
        claims = {
            "iss": self.issuer, "sub": self.user, "aud": ["rabbitmq"], "exp": int(time.time()) + self.lifetime,
            "scope": " ".join(self.scopes), "jti": secrets.token_hex(4), **claims}
        text = ".".join(
            base64url(json.dumps({name: value for name, value in part.items() if value is not None}).encode())
            for part in (header, claims)).encode()
        self.issued.append(f"{text.decode()}.{base64url(sign(text) if sign else key.sign(text, header['alg']))}")
        return self.issued[-1]

    def answer(self, path, parameters, origin=None):
        """The status, and a JSON body or the URL of a redirect."""
        self.requests[path] += 1
        self.parameters[path] = parameters
        if self.is_failing:
            return 503, {}
        if path in self.redirects:
            return self.redirects[path]
        if path == "/.well-known/openid-configuration":
            paths = {
                "jwks_uri": "/jwks", "authorization_endpoint": "/authorize", "token_endpoint": "/token",
                "end_session_endpoint": "/logout"}
            return 200, {"issuer": self.own_name, **{name: self.issuer + each for name, each in paths.items()}}
        if path == "/jwks":
            return 200, {"keys": [self.keys[id].jwk for id in self.published]}
        if path == "/authorize":
            return self._authorize(parameters)
        if path == "/token":
            if origin != self.client_origin:
                return 400, {"error": "invalid_request", "error_codes": [9002326 if origin else 9002327]}
            return self._grant(parameters)
        if path == "/logout":
            target = parameters.get("post_logout_redirect_uri")
            return (302, target) if target else (200, {})
        return 404, {}

    def _authorize(self, parameters):
        if parameters.get("response_type") != "code" or parameters.get("code_challenge_method") != "S256":
            return 400, {"error": "invalid_request"}
        code = secrets.token_urlsafe()
        self._codes[code] = parameters
        query = urllib.parse.urlencode({"code": code, "state": parameters.get("state", "")})
        return 302, f"{parameters['redirect_uri']}?{query}"

    def _grant(self, parameters):
        if parameters.get("grant_type") == "refresh_token":
            is_valid = parameters.get("refresh_token") in self._refresh_tokens
        else:
            request = self._codes.pop(parameters.get("code"), None)
            challenge = base64url(hashlib.sha256(parameters.get("code_verifier", "").encode()).digest())
            is_valid = (
                request and parameters.get("grant_type") == "authorization_code"
                and request.get("code_challenge") == challenge
                and all(request.get(name) == parameters.get(name) for name in ("redirect_uri", "client_id")))
        if not is_valid:
            return 400, {"error": "invalid_grant"}
        self._refresh_tokens.add(refresh_token := secrets.token_urlsafe())
        return 200, {
            "access_token": self.token(), "token_type": "Bearer", "expires_in": self.lifetime,
            "refresh_token": refresh_token}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        status, content = self.server.provider.answer(
            url.path.removeprefix("/realm"), dict(urllib.parse.parse_qsl(form or url.query)), self.headers["Origin"])
        is_redirect = 300 <= status < 400
        body = b"" if is_redirect else (self.server.provider.preamble + json.dumps(content)).encode()
        self.send_response(status)
        self.send_header(*(("Location", content) if is_redirect else ("Content-Type", "application/json")))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_):
        pass
