import AMQPClient
import Bench

/// A stream protocol connection that moves to the next address when it fails. It lives on its event loop.
final class StreamProbeClient: RotatingClient, ProbeClient, @unchecked Sendable {
    private var client: StreamClient?
    private(set) var violation: String?

    /// Called when a connection has logged in.
    var onOpen: (StreamClient) -> Void = { _ in }

    override func connect(to address: ClientSettings) {
        let client = StreamClient(settings: address, on: eventLoop)
        self.client = client
        client.onClose = { reason in
            self.violation = self.violation ?? client.violation
            self.ended(reason)
        }
        client.open {
            self.opened()
            self.onOpen(client)
        }
    }

    func drop(_ why: String) { client?.end(why) }

    func close() {
        isClosed = true
        client?.onClose = nil
        client.take()?.end("the client closed the connection")
    }
}
