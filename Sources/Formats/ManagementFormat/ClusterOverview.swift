/// The fields of `/api/overview` that the command line reads.
package struct ClusterOverview: APIObject {
    package struct ObjectTotals: Codable, Sendable {
        package var channels, connections, consumers, exchanges, queues: Int?
    }

    package var cluster_name = ""
    package var object_totals = ObjectTotals()
    package var queue_totals, message_stats: JSON?
    package var unstarted_links: UnstartedLinks?
    /// The field is omitted instead of being an empty list.
    package var mqtt_stores: [MQTTStoreHealth]?
    // The remaining fields need the `monitoring` or `administrator` tag.
    package var node: String?
    /// Nodes of another cluster that share this one's DNS name.
    package var foreign_nodes: [String]?
    package var listeners: [ListenerView]?
    /// The field is omitted instead of being an empty list.
    package var configuration_faults: [ConfigurationFault]?

    package init() {}
}

/// An address that a node listens on, in RabbitMQ's JSON.
package struct ListenerView: Codable, Sendable {
    package var node, `protocol`, ip_address: String
    /// The command line skips a listener without a port.
    package var port: Int
    /// Older releases do not report `tls`.
    package var tls: Bool?

    package init(_ node: String, _ name: String, host: String, port: Int) {
        (self.node, self.protocol, ip_address, self.port) = (node, name, host, port)
        tls = name.hasSuffix("/ssl") || name.hasPrefix("https")
    }
}

/// The number of kept shovels and upstreams, which wait for an operator to resume or delete them.
package struct UnstartedLinks: Codable, Sendable {
    package var shovels, upstreams: Int?

    package init(shovels: Int, upstreams: Int) { (self.shovels, self.upstreams) = (shovels, upstreams) }
}

/// The replicas of an MQTT store, as the node that is asked knows them without asking others.
package struct MQTTStoreHealth: Codable, Sendable {
    package var vhost: String
    private var members: [String]
    private var joining, leaving: [String]?
    package var has_leader: Bool?

    package init(vhost: String, _ replicas: ReplicaSet, hasLeader: Bool) {
        (self.vhost, has_leader) = (vhost, hasLeader)
        (members, joining, leaving) = (replicas.members, replicas.joining, replicas.leaving)
    }

    package var replicas: ReplicaSet { ReplicaSet(members: members, joining: joining ?? [], leaving: leaving ?? []) }
}

/// One way in which a running node differs from what its configuration says.
package struct ConfigurationFault: Codable, Hashable, Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        case closedListener = "closed_listener"
        /// Only a node of release 0.5.0 runs with one.
        case misspeltSetting = "misspelt_setting"
        case ignoredSetting = "ignored_setting"
    }

    package var node: String
    /// The raw value of a `Kind`, as a string because a newer peer may know more kinds.
    package var kind: String
    /// The reason is hidden from users who may not see the nodes.
    package var reason: String?

    package init(node: String, kind: String, reason: String? = nil) {
        (self.node, self.kind, self.reason) = (node, kind, reason)
    }
}
