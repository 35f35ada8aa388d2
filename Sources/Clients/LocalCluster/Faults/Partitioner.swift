/// Cuts the network between nodes. It uses the relay if that is on, or if the kernel's packet filter is unavailable.
package struct Partitioner {
    private let cluster: Cluster
    package let usesRelay: Bool

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        usesRelay = RelayControl(cluster).mode != .off || !PacketFilter.isAvailable
    }

    /// Restarts the nodes behind the relay if the relay is needed and not in use yet.
    package func prepare() async throws(LocalFailure) {
        if usesRelay { try await RelayControl(cluster).insert() }
    }

    package func cut(_ scope: NetworkScope) throws(LocalFailure) { try arm(scope)() }

    /// Does the slow preparation, and returns a closure that makes the cut. Until it is called, nothing changes.
    ///
    /// - Parameter name: distinguishes the cut from others with the same scope.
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
