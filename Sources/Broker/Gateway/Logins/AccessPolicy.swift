package import Topology

/// A permission check, in the form in which it is sent to an external backend.
package enum PermissionRequest: Hashable, Sendable, CustomStringConvertible {
    package enum ResourceKind: String, Sendable {
        case queue, exchange
    }

    case virtualHost(String)
    /// The default exchange has the name `amq.default`.
    case resource(vhost: String, ResourceKind, name: String, PermissionKind)
    /// Publishing to a topic exchange with a routing key (`write`), or binding to it with one (`read`).
    case topic(vhost: String, exchange: String, key: String, PermissionKind)

    package var vhost: String {
        switch self {
        case .virtualHost(let vhost), .resource(let vhost, _, _, _), .topic(let vhost, _, _, _): vhost
        }
    }

    package var description: String {
        switch self {
        case .virtualHost: "access to vhost '\(vhost)'"
        case .resource(_, let kind, let name, let permission):
            "\(permission) access to \(kind) '\(name)' in vhost '\(vhost)'"
        case .topic(_, let exchange, let key, let permission):
            "\(permission) access to topic '\(key)' in exchange '\(exchange)' in vhost '\(vhost)'"
        }
    }

    /// The total size in bytes of the names. An MQTT topic can have 65,535 bytes.
    package var size: Int { parts.reduce(0) { $0 + $1.utf8.count } }

    /// Names are compared by their bytes, because `String` treats different Unicode normalizations as equal.
    package static func == (a: PermissionRequest, b: PermissionRequest) -> Bool {
        a.parts.count == b.parts.count && zip(a.parts, b.parts).allSatisfy { $0.hasSameBytes(as: $1) }
    }

    private var parts: [String] {
        switch self {
        case .virtualHost(let vhost): [vhost]
        case .resource(let vhost, let kind, let name, let permission):
            [vhost, kind.rawValue, name, permission.rawValue]
        case .topic(let vhost, let exchange, let key, let permission): [vhost, "", exchange, key, permission.rawValue]
        }
    }
}

/// The permissions of a user of an external backend.
package protocol AccessPolicy: Sendable {
    /// Lines that describe the permissions to an operator.
    var summary: [String] { get }

    /// Decides without waiting, on any thread. Returns nil if the backend has to be asked.
    func decision(on request: PermissionRequest, for client: LoginClient) -> Bool?

    /// Asks the backend, within a time limit. The failure `unavailable` is temporary; others deny the access.
    ///
    /// - Parameter answer: must be called once, on the broker's event loop, either immediately or later.
    func ask(
        _ request: PermissionRequest, for client: LoginClient, on gateway: GatewayContext,
        _ answer: @escaping (Result<Bool, LoginRefusal>) -> Void
    )
}

extension AccessPolicy {
    /// The default, for a policy that always decides without waiting.
    package func ask(
        _ request: PermissionRequest, for client: LoginClient, on gateway: GatewayContext,
        _ answer: @escaping (Result<Bool, LoginRefusal>) -> Void
    ) {
        answer(.success(decision(on: request, for: client) ?? false))
    }
}
