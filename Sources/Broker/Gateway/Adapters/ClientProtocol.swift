package enum ClientProtocol: String, CaseIterable, Sendable {
    case amqp091
    case amqp10
    case stomp
    case mqtt
    /// RabbitMQ's stream protocol.
    case stream
    /// The management API's requests that publish, get or declare.
    case http

    package var displayName: String {
        switch self {
        case .amqp091: "AMQP"
        case .amqp10: "AMQP 1.0"
        case .stomp: "STOMP"
        case .mqtt: "MQTT"
        case .stream: "Stream"
        case .http: "HTTP"
        }
    }
}

/// Guesses the protocol of a client that connected to the wrong port, so that the log can name the mistake.
enum ForeignProtocol {
    private static let signatures: [(prefix: [UInt8], name: String)] =
        [([0x16, 0x03], "TLS"), ([0x10], "MQTT"), (Array("\r\n\r\n\0\r\nQUIT".utf8.prefix(8)), "the PROXY protocol")]
        + [
            "AMQP\0\0": "AMQP 0-9-1", "AMQP\0\u{1}": "AMQP 1.0", "AMQP\u{3}": "AMQP 1.0", "CONNECT\n": "STOMP",
            "CONNECT\r": "STOMP", "STOMP": "STOMP", "GET ": "HTTP", "POST ": "HTTP", "PUT ": "HTTP", "HEAD ": "HTTP",
            "PROXY ": "the PROXY protocol",
        ].map { (Array($0.key.utf8), $0.value) }

    static func name(of firstBytes: some Collection<UInt8>) -> String? {
        // The size of the first frame is followed by the key and the version of PeerProperties.
        if firstBytes.dropFirst(4).starts(with: [0, 17, 0, 1]) { return "the stream protocol" }
        return signatures.first { firstBytes.starts(with: $0.prefix) }?.name
    }
}
