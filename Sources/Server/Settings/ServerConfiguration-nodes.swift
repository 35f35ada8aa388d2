package import Gateway
package import Primitives
import Replication

/// A node of `cluster_formation.classic_config.nodes`.
package struct ConfiguredNode: Hashable, Sendable {
    /// The `N` of `nodes.N`.
    package var id: NodeID
    /// The part of the value before the `@`.
    package var name: String
    /// The address that peers connect to. The node binds to the host if it is an IP address or `localhost`, and
    /// otherwise to all interfaces.
    package var address: ListenAddress
}

/// The information about the local machine with which a server finds itself among the configured nodes.
package struct Machine: Sendable {
    package var hostName: String
    /// `RABBITMQ_NODENAME`. It applies if `node.name` is not set and no node has the default name.
    package var nodeName: String?
    /// Whether a host name or address belongs to this machine.
    package var isHere: @Sendable (_ host: String) -> Bool

    package init(
        hostName: String = "", nodeName: String? = nil,
        isHere: @escaping @Sendable (_ host: String) -> Bool = { _ in false }
    ) {
        self.hostName = hostName
        self.nodeName = nodeName
        self.isHere = isHere
    }
}

/// Parses the node list and identifies the local node.
extension ServerConfiguration {
    static let nodePrefix = "cluster_formation.classic_config.nodes."

    var hasNodeName: Bool { keyOrigins["node.name"] != nil }

    static func nodeParser(_ key: String) -> Parser? {
        guard key.hasPrefix(nodePrefix) else { return nil }
        let number = UInt16(key.dropFirst(nodePrefix.count)) ?? 0
        return { configuration, value in
            let parts = value.split(separator: "@", maxSplits: 1)
            guard number > 0, parts.count == 2, let address = peerAddress(String(parts[1])) else {
                return "name@host or name@host:port, with a node number of 1 or more after 'nodes.'"
            }
            configuration.nodes.removeAll { $0.id == NodeID(number) }
            configuration.nodes.append(ConfiguredNode(id: NodeID(number), name: String(parts[0]), address: address))
            return nil
        }
    }

    /// `host`, `host:port`, and for IPv6 `[host]:port`.
    private static func peerAddress(_ text: String) -> ListenAddress? {
        let hasPort = text.last != "]" && text.contains(":") && (text.first == "[" || text.count { $0 == ":" } == 1)
        guard hasPort, let colon = text.lastIndex(of: ":") else {
            return text.isEmpty ? nil : ListenAddress(host: text.filter { $0 != "[" && $0 != "]" }, port: 25_672)
        }
        guard let port = Int(text[text.index(after: colon)...]), (0...65_535).contains(port), colon > text.startIndex
        else { return nil }
        return ListenAddress(host: text[..<colon].filter { $0 != "[" && $0 != "]" }, port: port)
    }

    /// Returns this server's entry in the node list. Throws if no configured node has this node's name.
    package func ownNode() throws(ConfigurationError) -> ConfiguredNode {
        guard let ownEntry = nodes.first(where: { ownNodeID == nil ? $0.name == nodeName : $0.id == ownNodeID }) else {
            throw errorWithOrigin("node.name = \(nodeName): no \(ServerConfiguration.nodePrefix)N has this name")
        }
        return ownEntry
    }

    mutating func resolveNodes(on machine: Machine) throws(ConfigurationError) {
        guard nodes.count <= GroupDescriptor.nodeLimit else {
            throw ConfigurationError(
                "\(ServerConfiguration.nodePrefix)N: \(nodes.count) nodes; a cluster has at most "
                    + "\(GroupDescriptor.nodeLimit)")
        }
        nodes.sort { $0.id < $1.id }
        guard ownNodeID == nil else { return }
        let isNamed = hasNodeName || nodes.isEmpty || nodes.contains { $0.name == nodeName }
        let wantedName = isNamed ? nodeName : machine.nodeName ?? ""
        let parts = wantedName.split(separator: "@", maxSplits: 1).map { String($0) }
        if nodes.isEmpty {
            let address = ListenAddress(host: "127.0.0.1", port: 25_672)
            nodes = [ConfiguredNode(id: NodeID(1), name: parts.first ?? nodeName, address: address)]
        }
        let candidates = nodes.filter { node in
            guard let name = parts.first else { return true }
            return node.name == name && (parts.count < 2 || nodes.count == 1 || node.address.hasHost(parts[1]))
        }
        guard let first = candidates.first else {
            throw errorWithOrigin("node.name = \(wantedName): no \(ServerConfiguration.nodePrefix)N has this name")
        }
        let localEntry = candidates.count == 1 ? first : try localNode(candidates, machine)
        ownNodeID = localEntry.id
        // The name appears in the log, so it must identify the node when the logs of several nodes are aggregated.
        let isNameUnique = nodes.count { $0.name == localEntry.name } == 1
        if !hasNodeName || !isNameUnique {
            nodeName = isNameUnique ? localEntry.name : "\(localEntry.name)@\(localEntry.address.host)"
        }
    }

    /// Selects the candidate that is on this machine, by host name or else by address.
    private func localNode(
        _ candidates: [ConfiguredNode], _ machine: Machine
    ) throws(ConfigurationError) -> ConfiguredNode {
        var localCandidates = candidates.filter { !machine.hostName.isEmpty && $0.address.hasHost(machine.hostName) }
        if localCandidates.isEmpty { localCandidates = candidates.filter { machine.isHere($0.address.host) } }
        if localCandidates.count == 1 { return localCandidates[0] }
        let lines = candidates.map { "nodes.\($0.id.rawValue) = \($0.name)@\($0.address)" }.joined(separator: ", ")
        let example = "\(candidates[0].name)@\(candidates[0].address.host)"
        let haveDistinctHosts = Set(candidates.map(\.address.host)).count > 1
        throw errorWithOrigin(
            "node.name\(hasNodeName ? " = \(nodeName)" : ""): this "
                + "machine\(machine.hostName.isEmpty ? "" : ", ")\(machine.hostName), matches "
                + "\(localCandidates.isEmpty ? "none" : "several") of \(lines): "
                + (haveDistinctHosts
                    ? "identify this node, for example with node.name = \(example)"
                    : "nodes on the same host need different names"))
    }
}
