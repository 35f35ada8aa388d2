import Gateway
import Primitives
import Replication

/// Peer discovery in Kubernetes. The pods of a StatefulSet differ only in an ordinal, so a pod can derive the list of
/// nodes from its own name.
struct StatefulSet {
    static let backendNames = ["k8s", "kubernetes", "rabbit_peer_discovery_k8s"]
    static let startKey = "cluster_formation.k8s.ordinal_start"
    static let suffixKey = "cluster_formation.k8s.hostname_suffix"
    static let keys = [startKey, suffixKey, ServerConfiguration.sizeKey]

    /// The name before the `@`, if all nodes share it as in RabbitMQ. Otherwise nodes are named after their pods.
    private let sharedName: String?
    /// The pod's name without its ordinal.
    private let stem: String
    private let domain: String
    private let ordinal: Int
    /// The ordinals of the pods that form a new cluster.
    private let initialOrdinals: Range<Int>

    /// - Parameter nodeName: `pod`, `pod.domain`, or either of them after `name@`.
    init(nodeName: String, settings: [Setting]) throws(ConfigurationError) {
        func value(_ key: String) -> String? { settings.last { $0.key == key }?.value }
        let sizeKey = ServerConfiguration.sizeKey
        let limit = GroupDescriptor.nodeLimit
        guard let size = value(sizeKey).flatMap({ Int($0) }), 1...limit ~= size else {
            throw ConfigurationError(
                "\(sizeKey): k8s discovery requires the number of pods that form a new cluster, from 1 to \(limit), "
                    + "and a StatefulSet with podManagementPolicy: Parallel")
        }
        guard let start = UInt32(value(StatefulSet.startKey) ?? "0").map({ Int($0) }) else {
            throw ConfigurationError("\(StatefulSet.startKey): expected a number from 0")
        }
        let parts = nodeName.split(separator: "@", maxSplits: 1)
        let host = parts.last ?? ""
        let pod = host.prefix { $0 != "." }
        guard let dash = pod.lastIndex(of: "-"), let ordinal = Int(pod[dash...].dropFirst()),
            pod.hasSuffix("-\(ordinal)"), start..<start + limit ~= ordinal
        else {
            throw ConfigurationError(
                "node.name = \(nodeName): k8s discovery requires a pod name that ends in an ordinal from -\(start) to "
                    + "-\(start + limit - 1), because a cluster has at most \(limit) nodes")
        }
        guard size > 1 || ordinal == start else {
            throw ConfigurationError(
                "\(sizeKey) = 1: raise it before you add pods, or the first pod would form a second cluster if it "
                    + "lost its volume")
        }
        let suffix = host == pod ? value(StatefulSet.suffixKey) ?? "" : String(host.dropFirst(pod.count))
        sharedName = parts.count == 2 && parts[0] != pod ? String(parts[0]) : nil
        stem = String(pod[...dash])
        domain = suffix.isEmpty || suffix.hasPrefix(".") ? suffix : "." + suffix
        initialOrdinals = start..<start + size
        self.ordinal = ordinal
    }

    /// The initial members and this pod. A pod learns of all other nodes from the cluster's metadata.
    var nodes: [ConfiguredNode] { Set(initialOrdinals).union([ordinal]).sorted().map(node) }

    var own: ConfiguredNode { node(ordinal) }

    /// A name that differs from pod to pod.
    var ownName: String { sharedName == nil ? own.name : "\(own.name)@\(own.address.host)" }

    /// The first pod is node 1, and so on, so a cluster whose `classic_config` has those numbers can switch to `k8s`.
    private func node(_ ordinal: Int) -> ConfiguredNode {
        ConfiguredNode(
            id: NodeID(UInt16(ordinal - initialOrdinals.lowerBound + 1)), name: sharedName ?? "\(stem)\(ordinal)",
            address: ListenAddress(host: "\(stem)\(ordinal)\(domain)", port: 25_672))
    }
}
