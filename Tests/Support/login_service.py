"""A web service for the HTTP login backend, whose answers a test can change."""
import http.server
import threading
import urllib.parse

ALICE = {"user": "alice", "password": "secret"}
BACKEND_CHAIN = ("auth_backends.1=internal", "auth_backends.2=http")


class LoginService(http.server.ThreadingHTTPServer):
    """Knows the user alice with the password `secret`, and allows her everything that `denies` does not match."""

    daemon_threads = True
    request_queue_size = 256

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.base = f"{'https://localhost' if tls else 'http://127.0.0.1'}:{self.server_port}"
        # Each request as its method, its kind and its parameters.
        self.requests = []
        self.denies = lambda kind, parameters: False
        # A status and a body that replace every answer.
        self.fault = None
        self.is_answering = threading.Event()
        self.is_answering.set()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.is_answering.set()
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Ignores errors, because the node closes the connection of a request that takes too long."""

    @property
    def settings(self):
        return [f"auth_http.{kind}_path={self.base}/{kind}" for kind in ("user", "vhost", "resource", "topic")]

    def asked(self, kind):
        """Returns the parameters of the requests of one kind, apart from those for the tests' own user."""
        return [each for _, request_kind, each in self.requests if request_kind == kind and each["username"] != "guest"]

    def answer(self, kind, parameters):
        if self.denies(kind, parameters) or parameters["username"] != "alice":
            return "deny"
        if kind == "user":
            return "allow management" if parameters.get("password", "secret") == "secret" else "deny"
        return "allow"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        path, _, query = self.path.partition("?")
        self.reply(path, query)

    def do_POST(self):
        self.reply(self.path, self.rfile.read(int(self.headers["Content-Length"])).decode())

    def reply(self, path, form):
        kind, parameters = path[1:], dict(urllib.parse.parse_qsl(form, keep_blank_values=True))
        self.server.requests.append((self.command, kind, parameters))
        self.server.is_answering.wait()
        status, text = self.server.fault or (200, self.server.answer(kind, parameters))
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass
