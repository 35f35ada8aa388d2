"""Three LavinMQ nodes, and the etcd that elects their leader. The other nodes pass their clients on to the leader."""
from pathlib import Path

from peers import Broker, Cluster
from single import free_port
from waiting import wait_for


class LavinMQNode(Broker):
    host = "127.0.0.1"

    def uri(self, vhost: str = "/", port: int | None = None, login: str = "guest:guest") -> str:
        return super().uri(vhost, port, login).replace("127.0.0.1", self.host)

    def launch(self) -> None:
        # The role is read from the log, so the log must not contain an earlier start.
        (self.directory / "log").write_text("")
        super().launch()

    @property
    def is_leader(self) -> bool:
        return self.process.poll() is None and "Finished startup" in self.log()

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            # A leader that has lost its lease exits, and leaves its restart to a supervisor.
            if self.process.poll() is not None:
                self.launch()
            return self.is_leader or "Fully synchronised" in self.log()

        wait_for(is_ready, 90, describe=lambda: self.log()[-3000:])


class LavinMQCluster(Cluster):
    def __init__(self, directory: Path, etcd: Path) -> None:
        super().__init__([LavinMQNode(f"lavinmq-{number}", directory / f"lavinmq-{number}") for number in (1, 2, 3)])
        self.etcd = Broker("etcd", directory / "etcd")
        clients, peers = (f"http://127.0.0.1:{port}" for port in (self.etcd.http, self.etcd.peer))
        self.etcd.command = [
            etcd, "--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers,
            "--initial-advertise-peer-urls", peers, "--initial-cluster", f"default={peers}"]
        # A node forwards to its own port number on the leader's host, so the nodes differ in their addresses.
        for number, node in enumerate(self.nodes, 1):
            node.host, node.amqp, node.http = f"127.0.0.{number}", self[0].amqp, self[0].http
            node.command = [
                "lavinmq", f"--data-dir={node.directory}/data", f"--bind={node.host}", f"--amqp-port={node.amqp}",
                f"--http-port={node.http}", f"--mqtt-port={free_port()}", f"--metrics-http-port={free_port()}",
                "--amqps-port=-1", "--https-port=-1", "--mqtts-port=-1", f"--control-unix-path={node.directory}/socket",
                "--clustering", f"--clustering-bind={node.host}", f"--clustering-port={node.peer}",
                f"--clustering-advertised-uri=tcp://{node.host}:{node.peer}",
                f"--clustering-etcd-endpoints=127.0.0.1:{self.etcd.http}"]

    def start(self) -> None:
        """The first node starts alone, so that it leads. Clients that know only ports then reach the leader."""
        self.etcd.launch()
        wait_for(lambda: "ready to serve client requests" in self.etcd.log(), 60, describe=self.etcd.log)
        for node in self.nodes:
            node.start()

    def stop(self) -> None:
        super().stop()
        self.etcd.kill()
