/// Decides which messages may travel to the downstream of a federation link. The exchange type
/// `x-federation-upstream` applies it on the upstream, and the link applies it again.
///
/// It is a class to keep the router's table of exchanges compact.
package final class FederationFilter: Sendable {
    /// The header that lists the upstreams that a message has come from, newest first.
    package static let routeHeader = "x-received-from"
    /// The binding argument that lists the downstreams that a binding has come from, newest first.
    package static let bindingArgument = "x-bound-from"

    private let maxHops: Int64
    private let cluster: TopologyValue?
    private let vhost: TopologyValue?

    /// - Parameter arguments: the arguments of an exchange of the type `x-federation-upstream`.
    package init(_ arguments: TopologyArguments) {
        maxHops = if case .int(let hops)? = arguments["x-max-hops"] { hops } else { 1 }
        cluster = arguments["x-downstream-name"]
        vhost = arguments["x-downstream-vhost"]
    }

    /// Whether a message has hops left and has not been at the downstream yet.
    ///
    /// - Parameter route: the message's header `x-received-from`.
    @inline(never)
    package func passes(_ route: TopologyValue?) -> Bool {
        guard case .list(let hops)? = route else { return true }
        guard hops.count < maxHops else { return false }
        guard let cluster, let vhost else { return true }
        return !hops.contains { $0.isFederationHop(cluster: cluster, vhost: vhost) }
    }
}

extension TopologyValue {
    /// Whether an element of `x-received-from` or `x-bound-from` names a virtual host of a cluster.
    package func isFederationHop(cluster: TopologyValue, vhost: TopologyValue) -> Bool {
        guard case .table(let hop) = self else { return false }
        return hop["cluster-name"] == cluster && hop["vhost"] == vhost
    }
}
