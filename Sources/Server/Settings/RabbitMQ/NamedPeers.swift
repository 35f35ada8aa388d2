package import Gateway
import PeerLink

/// A setting of RabbitMQ or of a container image that makes a node join a cluster, and that Warren cannot use.
struct NamedPeers {
    static let erlangNames: Set<Substring> = [
        "cluster_nodes", "peer_discovery_backend", "autocluster", "rabbitmq_clusterer",
    ]
    /// The variables that name nodes, without the prefix `RABBITMQ_`.
    static let variables = ["CLUSTER_NODE_NAME", "CLUSTER_NODES"]
    /// The variables of other images and entry points that name a host.
    static let unprefixedVariables = ["CLUSTER_WITH", "JOIN_CLUSTER_HOST"]

    let origin: String
    /// Each is `name@host`. Empty if the setting does not list them, or cannot be read.
    private(set) var nodes: [String] = []

    /// - Parameter list: nodes or hosts, with any separators and quotes.
    init(_ list: String = "", origin: String) {
        self.origin = origin
        nodes = list.split { ",;'\" \t\n[]".contains($0) }.map { item in
            let node = item.count { $0 == ":" } == 1 ? item.prefix { $0 != ":" } : item
            return node.contains("@") ? String(node) : "rabbit@\(node)"
        }
    }
}

/// Prevents a node that was configured with peers from forming a single-node cluster, which would confirm messages that
/// are on only one disk.
package struct MembershipCheck {
    private let merged: MergedSettings
    private let machine: Machine
    /// The node's name as its settings give it, in the parts before and after the `@`.
    private let ownNameParts: [String]

    package init(_ merged: MergedSettings, on machine: Machine) {
        self.merged = merged
        self.machine = machine
        let name = merged.value(of: "node.name") ?? merged.value(of: "nodename") ?? machine.nodeName ?? merged.nodeName
        ownNameParts = name?.split(separator: "@", maxSplits: 1).map { String($0) } ?? []
    }

    /// Returns the error that prevents a first start. A node that already has data starts, and reports a fault instead.
    package func problem(of configuration: inout ServerConfiguration, hasData: Bool) -> ConfigurationError? {
        let isListed = configuration.ownNodeID != nil
        guard configuration.discovery == nil, configuration.nodes.count <= 1 || !isListed else { return nil }
        let sources = listedPeers(isListed: isListed) + merged.namedPeers
        guard let first = sources.first(where: { Set($0.nodes).count != 1 || !$0.nodes.allSatisfy(isThisNode) }) else {
            return nil
        }
        let subject = first.nodes.first { !isThisNode($0) }.map { "names the node \($0)" } ?? "asks for a cluster"
        guard !hasData else {
            configuration.report(ignored: "\(first.origin) \(subject), but this node runs as a cluster of its own")
            return nil
        }
        var seen: Set<String> = []
        var nodes = sources.flatMap(\.nodes).filter { seen.insert($0).inserted }
        if !nodes.contains(where: isThisNode) {
            nodes.append("\(ownNameParts.first ?? "rabbit")@\(ownNameParts.dropFirst().first ?? machine.hostName)")
        }
        let lines =
            nodes.enumerated().map { "\(ServerConfiguration.nodePrefix)\($0 + 1) = \($1)" } + [
                "# Add one such line for each further node.",
                "# The nodes share a secret: their Erlang cookie, or else cluster.secret.",
                "# If node 1 has queues already, replicate them afterwards with: warren queue rebalance",
            ]
        return ConfigurationError(
            "\(first.origin) \(subject), but Warren needs the list of all nodes, or this one would run alone. "
                + "Give every node the same lines, for example in /etc/rabbitmq/conf.d/cluster.conf, "
                + "and restart them all:"
                + lines.map { "\n    " + $0 }.joined())
    }

    private func listedPeers(isListed: Bool) -> [NamedPeers] {
        ServerConfiguration.last(of: merged.settings).filter { setting in
            if setting.key == "cluster_formation.k8s.seed_node" { return !merged.isOwn(setting) }
            // In Warren's own files, a one-node list means this node, unless the node's name has another host.
            return setting.key.hasPrefix(ServerConfiguration.nodePrefix)
                && (!merged.isOwn(setting)
                    || isListed && ownNameParts.count == 2 && setting.value.hasPrefix(ownNameParts[0] + "@"))
        }.map {
            NamedPeers(
                $0.value.filter { $0 != "[" }.split(separator: "]").first.map { String($0) } ?? "", origin: $0.origin)
        }
    }

    private func isThisNode(_ node: String) -> Bool {
        let parts = node.split(separator: "@", maxSplits: 1).map { String($0) }
        guard parts.count == 2, ownNameParts.first ?? parts[0] == parts[0] else { return false }
        let address = ListenAddress(host: parts[1], port: 0)
        if (ownNameParts.dropFirst() + [machine.hostName]).contains(where: address.hasHost) { return true }
        // Several nodes can share a machine under different addresses.
        let areNumeric =
            ownNameParts.count == 2
            && [ownNameParts[1], parts[1]].allSatisfy { PeerAddress(host: $0, port: 0).isNumeric }
        return !areNumeric && machine.isHere(parts[1])
    }
}
