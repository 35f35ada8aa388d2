import AMQP

extension ClientHandshake {
    /// - Parameter name: the name under which the broker lists the connection.
    init(_ uri: LinkURI, name: String) {
        var options = Options()
        options.connectionName = name
        options.capabilities = [LinkFrame.capability]
        // A local end without a password is not asked for one, whichever mechanism it names.
        if uri.host == nil && uri.password == nil { options.mechanisms = ["PLAIN", "EXTERNAL"] }
        if uri.usesExternalLogin { options.mechanisms = ["EXTERNAL"] }
        options.user = uri.user ?? "guest"
        options.password = uri.password ?? "guest"
        options.virtualHost = uri.vhost ?? "/"
        options.frameMax = min(max(uri.frameMax, FrameFormat.minimumMaximumSize), LinkConnection.frameLimit)
        options.heartbeatSeconds = uri.host == nil ? 0 : uri.heartbeat
        options.acceptsShorterHeartbeat = false
        self.init(options)
    }
}
