package import Discovery
import Gateway
import PeerLink
import Primitives
import Replication

// The keys of peer discovery. Their effect depends on the backend, so they are read together.
extension ServerConfiguration {
    private static let backendKey = "cluster_formation.peer_discovery_backend"
    private static let hostNameKey = "cluster_formation.dns.hostname"
    static let sizeKey = "cluster_formation.target_cluster_size_hint"

    /// The parsers of the options. Each returns a description of the valid values if its value is invalid.
    private static let discoveryOptions: [String: @Sendable (inout DiscoveryOptions, String) -> String?] = [
        hostNameKey: { options, value in
            options.hostName = value
            return DiscoveryOptions.isValid(nodeName: value) ? nil : "a DNS name"
        },
        sizeKey: { options, value in
            options.size = Int(value) ?? 0
            let limit = GroupDescriptor.nodeLimit
            return 2...limit ~= options.size ? nil : "a number from 2 to \(limit)"
        },
        "cluster_formation.dns.founders": { options, value in
            let names = value.split(separator: ",").map { $0.trimmed.replacing("@", with: "-") }
            options.founders = Set(names)
            let limit = GroupDescriptor.nodeLimit
            let areValid = options.founders.count { DiscoveryOptions.isValid(nodeName: $0) } == names.count
            return areValid && 2...limit ~= names.count ? nil : "2 to \(limit) different node names, with commas"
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
        for key in [StatefulSet.startKey, StatefulSet.suffixKey] { keys[key] = { _, _ in nil } }
        keys[backendKey] = { configuration, value in
            let name = value.lowercased()
            configuration.discovery = ["dns", "rabbit_peer_discovery_dns"].contains(name) ? DiscoveryOptions() : nil
            let isClassic = ["classic_config", "classic", "config", "rabbit_peer_discovery_classic_config"].contains(
                name)
            return isClassic || configuration.discovery != nil || StatefulSet.backendNames.contains(name)
                ? nil : "classic_config, dns or k8s; use dns for Consul"
        }
        // A health check uses the size with every backend.
        keys[sizeKey] = { configuration, value in
            configuration.managementOptions.targetClusterSize = Int(value) ?? 1
            return nil
        }
        return keys
    }()

    /// Reads the options, and makes this node the only one until discovery has found the others.
    mutating func resolveDiscovery(_ settings: [Setting], on machine: Machine, _ problems: inout [ConfigurationError]) {
        let backend = ServerConfiguration.backendKey
        let usesKubernetes = settings.contains {
            $0.key == backend && StatefulSet.backendNames.contains($0.value.lowercased())
        }
        if usesKubernetes { resolveStatefulSet(settings, on: machine, &problems) }
        for setting in settings where !(usesKubernetes && StatefulSet.keys.contains(setting.key)) {
            if [StatefulSet.startKey, StatefulSet.suffixKey].contains(setting.key) {
                warnings.append("\(setting.origin): \(setting.key) has no effect: \(backend) is not k8s")
            }
            guard let parse = ServerConfiguration.discoveryOptions[setting.key] else { continue }
            if discovery == nil, setting.key == ServerConfiguration.sizeKey, Int(setting.value) != nil { continue }
            guard var options = discovery else {
                warnings.append("\(setting.origin): \(setting.key) has no effect: \(backend) is not dns")
                continue
            }
            if let expected = parse(&options, setting.value) {
                problems.append(ConfigurationError("\(setting.origin): \(setting.redactedText): expected \(expected)"))
            }
            discovery = options
        }
        guard let discovery else { return }
        let required =
            [ServerConfiguration.hostNameKey] + (discovery.founders.isEmpty ? [ServerConfiguration.sizeKey] : [])
        for key in required where keyOrigins[key] == nil {
            problems.append(errorWithOrigin("\(backend) = dns requires \(key)"))
        }
        if !hasPeerSecret {
            problems.append(errorWithOrigin("\(backend) = dns requires cluster.secret or cluster.secret_file"))
        }
        if !nodes.isEmpty {
            warnings.append(
                errorWithOrigin("cluster_formation.classic_config has no effect: \(backend) is dns").description)
        }
        let name = discoveryName(on: machine)
        nodeName = String(name.map { $0 == "@" ? "-" : $0 })
        if !DiscoveryOptions.isValid(nodeName: nodeName) {
            problems.append(
                errorWithOrigin("node.name = \(name): expected at most 253 ASCII characters without spaces"))
        }
        let address = ListenAddress(host: discovery.listenHost ?? ListenAddress.everywhere, port: Int(discovery.port))
        nodes = [ConfiguredNode(id: NodeID(1), name: nodeName, address: address)]
    }

    private func discoveryName(on machine: Machine) -> String {
        hasNodeName ? nodeName : machine.nodeName ?? (machine.hostName.isEmpty ? nodeName : machine.hostName)
    }

    private mutating func resolveStatefulSet(
        _ settings: [Setting], on machine: Machine, _ problems: inout [ConfigurationError]
    ) {
        if !nodes.isEmpty {
            let warning = "cluster_formation.classic_config has no effect: \(ServerConfiguration.backendKey) is k8s"
            warnings.append(errorWithOrigin(warning).description)
        }
        do throws(ConfigurationError) {
            let pods = try StatefulSet(nodeName: discoveryName(on: machine), settings: settings)
            nodes = pods.nodes
            nodeName = pods.ownName
            ownNodeID = pods.own.id
        } catch {
            problems.append(errorWithOrigin(error.description))
        }
    }

    /// Replaces the nodes with those that discovery has found.
    package mutating func adopt(_ record: DiscoveryRecord) {
        nodes = record.nodes
        nodeName = record.name
        ownNodeID = NodeID(record.number(of: record.name))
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
