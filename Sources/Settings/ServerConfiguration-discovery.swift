package import Discovery
import Gateway
import PeerLink
import Primitives
import Replication

// The keys of peer discovery by DNS. They are in effect only with that backend, so they are read together.
extension ServerConfiguration {
    private static let backendKey = "cluster_formation.peer_discovery_backend"
    private static let hostNameKey = "cluster_formation.dns.hostname"
    private static let sizeKey = "cluster_formation.target_cluster_size_hint"

    /// Each returns what is expected if the value is invalid.
    private static let discoveryOptions: [String: @Sendable (inout DiscoveryOptions, String) -> String?] = [
        hostNameKey: { options, value in
            options.hostName = value
            return DiscoveryOptions.isValid(nodeName: value) ? nil : "a DNS name"
        },
        sizeKey: { options, value in
            options.size = Int(value) ?? 0
            let limit = GroupDescriptor.voterLimit
            return 2...limit ~= options.size ? nil : "a number from 2 to \(limit)"
        },
        "cluster_formation.discovery_retry_interval": { options, value in
            options.retryInterval = Int(value) ?? 0
            return 1...3_600_000 ~= options.retryInterval ? nil : "milliseconds, from 1 to 3600000"
        },
        "cluster_formation.discovery_retry_limit": { options, value in
            options.retryLimit = Int(value)
            return value == "unlimited" || options.retryLimit ?? 0 > 0 ? nil : "a number from 1, or unlimited"
        },
        "cluster.listen.ip": { options, value in
            options.listenHost = ["0.0.0.0", "::"].contains(value) ? nil : value
            return !value.isEmpty && PeerAddress(host: value, port: 0).isNumeric ? nil : "an IP address"
        },
        "cluster.listen.port": { options, value in
            options.port = UInt16(value) ?? 0
            return options.port > 0 ? nil : "a port from 1 to 65535"
        },
    ]

    static let discoveryKeys: [String: Parser] = {
        var keys = discoveryOptions.mapValues { _ -> Parser in { _, _ in nil } }
        keys[backendKey] = { configuration, value in
            let name = value.lowercased()
            configuration.discovery = ["dns", "rabbit_peer_discovery_dns"].contains(name) ? DiscoveryOptions() : nil
            let isClassic = ["classic_config", "classic", "config", "rabbit_peer_discovery_classic_config"].contains(
                name)
            return isClassic || configuration.discovery != nil
                ? nil : "classic_config or dns; use dns for Kubernetes and Consul"
        }
        return keys
    }()

    /// Reads the options, and makes this node the only one until discovery has found the others.
    mutating func settleDiscovery(_ settings: [Setting], on machine: Machine, _ problems: inout [ConfigurationError]) {
        let backend = ServerConfiguration.backendKey
        for setting in settings {
            guard let parse = ServerConfiguration.discoveryOptions[setting.key] else { continue }
            guard var options = discovery else {
                warnings.append("\(setting.origin): \(setting.key) has no effect: \(backend) is not dns")
                continue
            }
            if let expected = parse(&options, setting.value) {
                problems.append(ConfigurationError("\(setting.origin): \(setting.shown): expected \(expected)"))
            }
            discovery = options
        }
        guard let discovery else { return }
        for key in [ServerConfiguration.hostNameKey, ServerConfiguration.sizeKey] where hasOrigins[key] == nil {
            problems.append(located("\(backend) = dns requires \(key)"))
        }
        if !hasPeerSecret {
            problems.append(located("\(backend) = dns requires cluster.secret or cluster.secret_file"))
        }
        if !nodes.isEmpty {
            warnings.append(located("cluster_formation.classic_config has no effect: \(backend) is dns").description)
        }
        let name = hasNodeName ? nodeName : machine.nodeName ?? (machine.hostName.isEmpty ? nodeName : machine.hostName)
        nodeName = String(name.map { $0 == "@" ? "-" : $0 })
        if !DiscoveryOptions.isValid(nodeName: nodeName) {
            problems.append(located("node.name = \(name): expected at most 253 ASCII characters without spaces"))
        }
        let address = ListenAddress(host: discovery.listenHost ?? ListenAddress.everywhere, port: Int(discovery.port))
        nodes = [ConfiguredNode(id: NodeID(1), name: nodeName, address: address)]
    }

    /// Replaces the nodes with those that discovery has found.
    package mutating func adopt(_ record: DiscoveryRecord) {
        nodes = record.nodes
        nodeName = record.name
        hasNumber = NodeID(record.number(of: record.name))
    }
}

extension DiscoveryRecord {
    /// The members, sorted by number.
    package var nodes: [ConfiguredNode] {
        members.map { name, address in
            ConfiguredNode(
                id: NodeID(number(of: name)), name: name,
                address: ListenAddress(host: address.host, port: Int(address.port)))
        }.sorted { $0.id < $1.id }
    }
}
