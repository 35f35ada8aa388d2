import Foundation
import Gateway
import HTTPTypes
import Hummingbird
import NIOCore
import Primitives
package import Topology

struct ManagementContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    /// The client's address, if the transport reports it.
    let peer: SocketAddress?
    let local: SocketAddress?
    /// The logged-in user, set by `RequestAuthentication`.
    var principal = Principal.nobody
    /// Set by `RequestAuthentication`: throws 401 if the user was deleted or changed since the login.
    var confirmPrincipal: @Sendable () async throws -> Void = {}
    /// The request's part of the `BodyBudget`, set by `BodyAdmission`.
    var bodyQuota: BodyQuota?

    init(source: ApplicationRequestContextSource) {
        coreContext = CoreRequestContextStorage(source: source)
        peer = source.channel.remoteAddress
        local = source.channel.localAddress
    }

    /// The address that the request came from; empty if the transport does not say.
    var host: String { ManagementContext.host(of: peer) }

    /// Whether the request was sent to this IP address of the node.
    func hasArrived(at address: String) -> Bool {
        guard let expected = try? SocketAddress(ipAddress: address, port: 0) else { return false }
        return ManagementContext.host(of: expected) == ManagementContext.host(of: local)
    }

    /// An IPv6 socket shows IPv4 addresses with a prefix, which this removes.
    private static func host(of socket: SocketAddress?) -> String {
        let (address, prefix) = (socket?.ipAddress ?? "", "::ffff:")
        return address.hasPrefix(prefix) && address.contains(".") ? String(address.dropFirst(prefix.count)) : address
    }

    func origin(of request: Request) -> ClientOrigin {
        let isForwarded = request.headers.contains { ClientOrigin.isForwardingHeader($0.name.canonicalName) }
        return isForwarded ? .forwarded : ClientOrigin(host: host)
    }

    var responseEncoder: AnswerEncoder { AnswerEncoder() }

    /// RabbitMQ's limit for request bodies. Published messages are the largest ones.
    var maxUploadSize: Int { 20_000_000 }

    func part(_ name: String) throws -> String { try parameters.require(name).unescaped }

    /// A queue or exchange name in the path. Throws 404 beyond 255 bytes, which AMQP would truncate to another name.
    func name(_ name: String) throws -> String {
        let part = try part(name)
        guard part.utf8.count <= 255 else { throw HTTPError(.notFound) }
        return part
    }
}

// What a principal's tags allow in the HTTP API.
extension Principal {
    private static let managementTags: Set<String> = ["administrator", "monitoring", "policymaker", "management"]

    /// Whether this user has the given name. Connections are owned by user name, whichever backend authenticated them.
    func isNamed(_ user: String) -> Bool { name.hasSameBytes(as: user) }

    /// Whether the user has any tag that grants access to the HTTP API.
    package var mayEnter: Bool { tags.contains { Principal.managementTags.contains($0) } }

    /// Whether the user sees every virtual host and all users' connections.
    /// Unlike in RabbitMQ, that takes no permissions, because monitoring should not need the right to read messages.
    package var isMonitorOrAdmin: Bool { tags.contains { $0 == "administrator" || $0 == "monitoring" } }

    package var isAdministrator: Bool { tags.contains("administrator") }

    /// Whether the user may set policies and parameters in at least the virtual hosts that it may enter.
    package var isPolicymaker: Bool { isAdministrator || tags.contains("policymaker") }

    package func maySetPolicies(vhost: String, in topology: Topology) -> Bool {
        isAdministrator || (isPolicymaker && mayEnter(vhost, topology))
    }

    package func sees(vhost: String, in topology: Topology) -> Bool {
        isMonitorOrAdmin || mayEnter(vhost, topology)
    }
}
