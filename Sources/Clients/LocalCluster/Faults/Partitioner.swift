/// Cuts the network between nodes: in the relay if they use it or the kernel's packet filter is out of reach.
package struct Partitioner {
    private let cluster: Cluster
    package let usesRelay: Bool

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        usesRelay = RelayControl(cluster).mode != .off || !PacketFilter.isAvailable
    }

    /// Restarts the nodes if they do not use the relay yet and have to.
    package func prepare() async throws(LocalFailure) {
        if usesRelay { try await RelayControl(cluster).insert() }
    }

    package func cut(_ scope: NetworkScope) throws(LocalFailure) { try arm(scope)() }

    /// Does what takes time, and returns the step that makes the cut. An unused step has no effect.
    ///
    /// - Parameter name: keeps the cut apart from others with the same scope.
    package func arm(_ scope: NetworkScope, name: String? = nil) throws(LocalFailure) -> () throws(LocalFailure) -> Void
    {
        let name = name ?? scope.name
        let relay = RelayControl(cluster)
        guard usesRelay else { return try PacketFilter(cluster).arm(scope.directions, name: name) }
        return { () throws(LocalFailure) in try relay.set(.cut, on: scope.directions, name: "cut \(name)") }
    }

    package func heal(_ scope: NetworkScope, name: String? = nil) throws(LocalFailure) {
        let name = name ?? scope.name
        if usesRelay { try RelayControl(cluster).remove("cut \(name)") } else { try PacketFilter(cluster).remove(name) }
    }
}
