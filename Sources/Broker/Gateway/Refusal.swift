package import Topology

/// The reason why a client's request is rejected. The texts follow RabbitMQ's; each adapter adds its own error code.
package enum Refusal: Error, Hashable, Sendable {
    case forbidden(String)
    /// The name or resource is reserved for the broker.
    case reserved(String)
    case notFound(String)
    /// The resource is exclusive to another connection or to a single consumer.
    case locked(String)
    case invalid(String)
    case conflict(String)
    /// A queue deletion failed its if-empty or if-unused condition.
    case needed(TopologyResource, objection: String)
    /// A limit is reached, or the virtual host is not accessible. Closes the connection.
    case notAllowed(String)
    /// The broker does not support the operation. Closes the connection.
    case unsupported(String)
    /// A message's properties cannot be parsed. Closes the connection.
    case malformed(String)
    /// The cluster cannot serve the request now. The request may still have taken effect.
    case unavailable(String)

    /// A metadata change or a metadata check got no answer from a leader.
    package static let noMetadata = unavailable(
        "the cluster's metadata has no leader, or the leader did not respond in time")

    package static func missing(_ resource: TopologyResource) -> Refusal { .notFound("no \(resource)") }

    /// A login backend could not decide on an access. The cause is logged, and not sent to the client.
    static func backendUnavailable(_ access: String) -> Refusal {
        .unavailable("the login backend is unavailable, so \(access) cannot be checked")
    }

    package var isUnavailable: Bool { if case .unavailable = self { true } else { false } }

    static func exclusive(_ resource: TopologyResource) -> Refusal {
        .locked(
            "cannot obtain exclusive access to locked \(resource). It could be originally declared on another "
                + "connection or the exclusive property value does not match that of the original declaration.")
    }

    package var text: String {
        switch self {
        case .forbidden(let text), .reserved(let text), .notFound(let text), .locked(let text), .invalid(let text),
            .conflict(let text), .notAllowed(let text), .unsupported(let text), .malformed(let text),
            .unavailable(let text):
            text
        case .needed(let resource, let objection): "\(resource) \(objection)"
        }
    }

    /// Converts a failed metadata outcome; nil for success.
    init?(_ outcome: TopologyOutcome) {
        switch outcome {
        case .done, .queue, .exchange: return nil
        case .inequivalent(let difference): self = .conflict(difference.description)
        case .notFound(let resource): self = .missing(resource)
        case .inUse(let resource): self = .conflict("\(resource) in use")
        case .locked(let resource): self = .exclusive(resource)
        case .invalid(let text): self = .conflict(text)
        case .stale: self = .unavailable("the cluster has declared this node down")
        case .unsupported: self = .unavailable("the cluster does not support this operation yet")
        }
    }
}
