import AMQP
import Primitives

/// A link's side of the opening of an AMQP 0-9-1 connection.
struct LinkHandshake {
    enum Step {
        case send([Method])
        case open
        case refused(String)
    }

    let uri: LinkURI
    /// The name under which the broker lists the connection.
    let name: String
    private(set) var serverProperties = FieldTable()
    private(set) var frameMax = FrameFormat.minimumMaximumSize
    /// In seconds; 0 for none.
    private(set) var heartbeat: UInt16 = 0
    /// Whether the broker understands `LinkFrame`.
    private(set) var supportsLinks = false

    init(_ uri: LinkURI, name: String) { (self.uri, self.name) = (uri, name) }

    mutating func receive(_ method: Method) -> Step {
        switch method {
        case .connectionStart(let start):
            serverProperties = start.serverProperties
            return logIn(offered: String(decoding: start.mechanisms).split(separator: " "))
        case .connectionTune(let tune):
            let own = min(max(uri.frameMax, FrameFormat.minimumMaximumSize), LinkConnection.frameLimit)
            frameMax = tune.frameMax == 0 ? own : min(tune.frameMax, own)
            guard frameMax >= 4_096 else { return .refused("the broker's frame_max is below the protocol's minimum") }
            heartbeat = uri.host == nil ? 0 : uri.heartbeat
            return .send([
                .connectionTuneOk(
                    ConnectionTuneOk(channelMax: tune.channelMax, frameMax: frameMax, heartbeat: heartbeat)),
                .connectionOpen(ConnectionOpen(virtualHost: uri.vhost ?? "/")),
            ])
        case .connectionOpenOk(let reply):
            supportsLinks = reply.knownHosts == LinkFrame.capability
            return .open
        default: return .refused("the broker sent \(method.name) during the handshake")
        }
    }

    private func logIn(offered: [Substring]) -> Step {
        // A local end without a password is not asked for one, whichever mechanism it names.
        let isTrusted = uri.host == nil && uri.password == nil
        let mechanism = uri.usesExternalLogin || (isTrusted && !offered.contains("PLAIN")) ? "EXTERNAL" : "PLAIN"
        guard offered.contains(mechanism[...]) else {
            return .refused("the broker does not offer the login mechanism \(mechanism)")
        }
        var capabilities: FieldTable = [
            "publisher_confirms": true, "basic.nack": true, "consumer_cancel_notify": true, "connection.blocked": true,
            "exchange_exchange_bindings": true, "authentication_failure_close": true,
        ]
        capabilities[LinkFrame.capability] = true
        let properties: FieldTable = [
            "product": "Warren", "platform": "Swift", "connection_name": .string(name),
            "capabilities": .table(capabilities),
        ]
        let response = mechanism == "PLAIN" ? "\0\(uri.user ?? "guest")\0\(uri.password ?? "guest")" : ""
        return .send([
            .connectionStartOk(
                ConnectionStartOk(clientProperties: properties, mechanism: mechanism, response: Bytes(response)))
        ])
    }
}
