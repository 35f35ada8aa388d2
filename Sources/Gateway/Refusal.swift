package import Topology

/// Why something that a client asked for is not done. The texts are RabbitMQ's; each adapter adds its own code.
package enum Refusal: Error, Hashable, Sendable {
    /// The user has no right to it.
    case forbidden(String)
    /// It is the broker's own.
    case reserved(String)
    case notFound(String)
    /// It is another connection's, or a single consumer's.
    case locked(String)
    /// It is wrong, whatever is there.
    case invalid(String)
    /// It does not go with what is there.
    case conflict(String)
    /// A queue is not as empty or unused as it has to be for its deletion.
    case needed(TopologyResource, objection: String)
    /// A limit is reached, or there is no way into the virtual host: the connection ends.
    case notAllowed(String)
    /// No client can have it: the connection ends.
    case unsupported(String)
    /// A message's properties cannot be read: the connection ends.
    case malformed(String)
    /// The cluster cannot do it now; it may have happened.
    case unavailable(String)

    /// Nobody could change the metadata, or say what they are.
    package static let noMetadata = unavailable(
        "the cluster's metadata has no leader, or the leader did not respond in time")

    package static func missing(_ resource: TopologyResource) -> Refusal { .notFound("no \(resource)") }

    /// A login backend has failed to decide on an access. The cause is only for the log.
    static func unchecked(_ access: String) -> Refusal {
        .unavailable("the login backend is unavailable, so \(access) cannot be checked")
    }

    package var isUnavailable: Bool { if case .unavailable = self { true } else { false } }

    static func exclusive(_ resource: TopologyResource) -> Refusal {
        .locked(
            "cannot obtain exclusive access to locked \(resource). It could be originally declared on another "
                + "connection or the exclusive property value does not match that of the original declaration.")
    }

    /// One line for people.
    package var text: String {
        switch self {
        case .forbidden(let text), .reserved(let text), .notFound(let text), .locked(let text), .invalid(let text),
            .conflict(let text), .notAllowed(let text), .unsupported(let text), .malformed(let text),
            .unavailable(let text):
            text
        case .needed(let resource, let objection): "\(resource) \(objection)"
        }
    }

    /// Of an outcome that is not the wanted one; nil for success.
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
