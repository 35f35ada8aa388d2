/// What a trial publishes to, and with which protocol.
package enum FailoverTarget: String, CaseIterable, Sendable {
    /// A quorum queue over AMQP 0-9-1.
    case queue
    /// A stream over AMQP 0-9-1.
    case stream
    /// A stream over the stream protocol, with a named publisher whose resends the broker deduplicates.
    case streamProtocol = "stream-protocol"
    /// Persistent MQTT sessions with QoS 2. The fault hits the leader of the MQTT store.
    case mqtt

    var isStream: Bool { self == .stream || self == .streamProtocol }
    var queueType: String { isStream ? "stream" : "quorum" }

    /// The target as the subject of a sentence.
    var phrase: String {
        switch self {
        case .queue: "the queue"
        case .stream: "the stream"
        case .streamProtocol: "the stream (stream protocol)"
        case .mqtt: "MQTT"
        }
    }
}
