import Primitives

/// A client's side of the handshake, which asks for no heartbeats. It ends with the response to `open`.
package struct StreamLogin {
    /// The correlation ID of all its requests.
    package static let correlation: UInt32 = 0

    package let greeting: StreamClientFrame
    private let authentication: StreamClientRequest
    private let virtualHost: String

    /// - Parameter credentials: nil to log in with the connection's certificate.
    package init(_ properties: [StreamProperty], credentials: (user: String, password: String)?, virtualHost: String) {
        greeting = Self.frame(.peerProperties(properties))
        authentication = .saslAuthenticate(
            mechanism: credentials == nil ? "EXTERNAL" : "PLAIN",
            data: Bytes(credentials.map { "\0\($0.user)\0\($0.password)" } ?? ""))
        self.virtualHost = virtualHost
    }

    /// The frames to send next. The caller ends the connection if a response is a refusal.
    package func replies(to frame: StreamServerFrame) -> [StreamClientFrame] {
        switch frame {
        case .response(let response) where response.key == .peerProperties: [Self.frame(.saslHandshake)]
        case .response(let response) where response.key == .saslHandshake: [Self.frame(authentication)]
        case .tune(let frameMax, _):
            [.tune(frameMax: frameMax, heartbeat: 0), Self.frame(.open(virtualHost: virtualHost))]
        default: []
        }
    }

    private static func frame(_ request: StreamClientRequest) -> StreamClientFrame {
        .request(correlation: correlation, request)
    }
}
