extension GatewayLoop {
    /// Whether the node is in a minority, and is configured to send its clients elsewhere then.
    package var refusesClientsInMinority: Bool { lease.isInMinority && configuration.closesConnectionsInMinority }

    package func stopListening() {
        for listener in listeners { listener.close() }
        listeners.removeAll()
    }

    package func reopen() { isShuttingDown = false }

    /// Tells all clients that the node stops, and accepts no new ones. The sockets close once the clients have
    /// answered, or after `closeTimeout`.
    package func shutDown(reason: String = "broker forced connection closure with reason 'shutdown'") {
        isShuttingDown = true
        stopListening()
        for connection in connections.values.sorted(by: { $0.id < $1.id }) { connection.shutDown(reason) }
    }
}
