package struct DiscoveryOptions: Hashable, Sendable {
    /// `cluster_formation.dns.hostname`. A name that begins with an underscore has SRV records.
    package var hostName = ""
    /// `cluster_formation.target_cluster_size_hint`: the number of nodes that form a new cluster.
    package var size = 0
    /// `cluster_formation.dns.founders`: the names of the cluster's initial members. If set, it overrides `size`.
    package var founders: Set<String> = []
    /// `cluster_formation.discovery_retry_interval`, in milliseconds.
    package var retryInterval = 1_000
    /// `cluster_formation.discovery_retry_limit`; nil to wait forever.
    package var retryLimit: Int?
    /// `cluster.listen.ip`; nil for all interfaces.
    package var listenHost: String?
    /// `cluster.listen.port`: TCP for replication, and UDP for discovery.
    package var port: UInt16 = 25_672

    package init() {}

    package static func isValid(nodeName: some StringProtocol) -> Bool {
        1...253 ~= nodeName.utf8.count && nodeName.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F }
    }
}
