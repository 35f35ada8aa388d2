package import Authentication
package import Discovery
package import Gateway
import PeerLink
package import Primitives
package import Replication

/// A server's startup configuration. It uses RabbitMQ's key names wherever RabbitMQ has the same setting.
package struct ServerConfiguration: Sendable {
    /// This node's name, which is the name of one of `nodes`.
    package var nodeName = "warren"
    /// `data_dir`: the data directory.
    package var dataDirectory = "/var/lib/warren"
    /// `cluster_name`: the display name.
    package var clusterName = "warren"
    package var listeners = ClientListeners()
    package var tls = TLSOptions(section: "ssl_options")
    package var linkAuthorities = LinkAuthorities()
    package var staticShovels = StaticShovelSettings()
    /// `management.tcp.ip` and `management.tcp.port`.
    package var management = ListenAddress(host: ListenAddress.everywhere, port: 15_672)
    /// `management.ssl.ip` and `management.ssl.port`; nil for no HTTPS.
    package var secureManagement: ListenAddress?
    package var managementOptions = ManagementOptions()
    /// `management.ssl`. Unset options are inherited from `ssl_options`.
    package var managementTLS = TLSOptions(section: managementTLSSection)
    package var metricsListeners = MetricsListeners()
    /// Sorted by number; a single node when nothing is configured.
    package var nodes: [ConfiguredNode] = []
    /// The settings of peer discovery by DNS; nil if the configuration lists the nodes.
    package var discovery: DiscoveryOptions?
    package var peers = PeerOptions()
    /// `cluster.ssl_options`. Without a certificate, the node generates one.
    package var peerTLS = TLSOptions(mutual: "cluster.ssl_options")
    /// `default_user` and related keys: the first user of a new cluster.
    package var firstUser = FirstUser()
    /// `guest_access = subnet`: the built-in password also works from directly attached subnets.
    package var admitsGuestFromSubnet = false
    package var log = LogOptions()
    /// `total_memory_available_override_value`: overrides the machine's detected memory, in bytes.
    package var memoryOverride: UInt64?
    /// `vm_memory_high_watermark`: the resident memory at which publishers are blocked.
    package var memoryWatermark = ResourceLimit.relative(0.6)
    /// `disk_free_limit`: the free disk space at which publishers are blocked.
    package var diskFreeLimit = ResourceLimit.absolute(50_000_000)
    package var storage = StorageOptions()
    /// `cluster.failure_timeout`: the shortest silence after which a node is suspected.
    package var failureTimeout = LivenessConfiguration.defaultTimeout
    package var definitions = DefinitionsOptions()
    /// The settings of the gateway and the protocol adapters.
    package var broker = BrokerConfiguration()
    /// `auth_backends`, and the settings of those backends.
    package var loginBackends = BackendConfiguration()
    /// `auth_mechanisms.N` were given.
    var hasMechanisms = false
    /// `management.tcp` was given.
    var hasPlainManagement = false
    var keyOrigins: [String: String] = [:]
    /// The ID of this server among `nodes`.
    var ownNodeID: NodeID?
    /// Timing and bounds of replication.
    package var shard = ShardConfiguration()
    /// One line for each setting that is ignored or may have an unexpected effect.
    package var warnings: [String] = []

    package init() {}

    /// Applies settings in order; a later one overrides an earlier one.
    ///
    /// - Parameter machine: the local machine, which tells apart nodes of the same name.
    /// - Throws: an error that lists all problems, one per line.
    package init(_ settings: [Setting], on machine: Machine = Machine()) throws(ConfigurationError) {
        let checked = CheckedConfiguration(settings, on: machine)
        guard checked.problems.isEmpty else {
            throw ConfigurationError(checked.problems.map(\.description).joined(separator: "\n"))
        }
        self = checked.configuration
    }

    /// Chooses the numbers of shards and event loops that are not configured. It must precede `resolveLimits`.
    ///
    /// The shards have about half of a node's work, the event loops a third, and the log writer the rest. With fewer
    /// than four processors, passing work between threads costs more than it gains. Each thread has buffers of its own,
    /// so at most one processor counts per 128 MiB of the memory limit.
    package mutating func resolveThreads(processors: Int, memory: UInt64) {
        let usable = min(processors, Int(clamping: memoryLimit(of: memory) >> 27))
        if keyOrigins["shards"] == nil { shard.shards = usable < 4 ? 1 : min(usable / 2, 16) }
        if keyOrigins["event_loops"] == nil { broker.eventLoops = min(max(usable / 3, 1), 8) }
    }

    private func memoryLimit(of available: UInt64) -> UInt64 {
        let memory = memoryOverride ?? available
        return min(memoryWatermark.bytes(memory: memory), memory)
    }

    /// Turns the memory and disk limits into bytes, and fits the buffers of replication to the memory limit.
    ///
    /// - Parameter memory: bytes available to the process; a higher memory limit is lowered to them.
    package mutating func resolveLimits(memory: UInt64) {
        let memory = memoryOverride ?? memory
        let limits = ResourceLimits(memory: memoryLimit(of: memory), diskFree: diskFreeLimit.bytes(memory: memory))
        broker.resourceLimits = limits
        shard.fit(memoryLimit: limits.memory)
    }
}

package struct DefinitionsOptions: Sendable {
    /// `load_definitions`: a file or directory of definitions to load at the start; empty for none.
    package var path = ""
    /// `definitions.skip_if_unchanged`: definitions that were already imported are skipped at startup.
    package var skipsKnown = true
    package var skipsUnsupported = false
}

/// The first user of a new cluster, from the `default_*` keys, with permissions in its first virtual host.
package struct FirstUser: Hashable, Sendable {
    package var name = "guest"
    package var password = LoginOptions.builtInPassword
    package var virtualHost = "/"
    package var tags: Set<String> = ["administrator"]
    package var configure = ".*"
    package var write = ".*"
    package var read = ".*"
    /// Whether the user gets no password, because the setting with the intended password could not be applied.
    package var isLocked = false
    package var guestLimit: GuestLimit?
    /// `default_user_tags` were given.
    var hasTags = false

    static let lockNotice =
        "so the first user of a new cluster cannot log in. After correcting this, empty a new cluster's data directory"

    package init() {}
}
