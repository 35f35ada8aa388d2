package import ManagementFormat
import Primitives
import Topology

/// Finds the cluster-wide blockers and differences of a migration. `QueueChecks` covers individual queues.
package struct ClusterChecks {
    let source: ClusterSnapshot
    let target: ClusterSnapshot
    /// Includes the addresses that the shovels would use.
    let options: MigrationOptions
    let transfer: DefinitionsTransfer
    /// The definitions that Warren would import, but that have no effect.
    let ineffectiveItems: [String]
    let skippedItems: [String]
    let targetHosts: [String]

    package init(
        source: ClusterSnapshot, target: ClusterSnapshot, options: MigrationOptions, transfer: DefinitionsTransfer,
        dryRun: DefinitionsReport, targetHosts: [String]
    ) {
        self.source = source
        self.target = target
        self.options = options
        self.transfer = transfer
        self.targetHosts = targetHosts
        ineffectiveItems = dryRun.kept
        skippedItems = dryRun.skipped
    }

    /// The plugins whose features Warren has, or that no client notices.
    private static let coveredPlugins = Set(
        [
            "amqp_client", "auth_mechanism_ssl", "consistent_hash_exchange", "delayed_message_exchange",
            "event_exchange", "exchange_federation", "federation", "federation_common", "federation_management",
            "federation_prometheus", "management", "management_agent", "prometheus", "queue_federation",
            "random_exchange", "recent_history_exchange", "shovel", "shovel_management", "shovel_prometheus", "stomp",
            "stream", "stream_management", "web_dispatch", "web_stomp", "mqtt", "web_mqtt", "amqp1_0", "web_amqp",
        ].map { "rabbitmq_\($0)" } + ["oauth2_client", deduplicationPlugin] + loginPlugins)
    private static let deduplicationPlugin = "rabbitmq_message_deduplication"

    /// The plugins that Warren has built in, but whose settings are in RabbitMQ's configuration files.
    private static let loginPlugins = [
        "auth_backend_cache", "auth_backend_http", "auth_backend_ldap", "auth_backend_oauth2", "trust_store",
    ].map { "rabbitmq_\($0)" }

    package var findings: [MigrationFinding] { accessFindings + definitions + clientFindings }

    private func items(_ section: String) -> [JSON] {
        source.definitions.items(section).filter { options.selection.contains(vhost: $0.string("vhost")) }
    }

    private func titles(_ noun: String, _ items: [JSON]) -> [String] {
        items.map { "\(noun) '\($0.string("name"))' in vhost '\($0.string("vhost"))'" }
    }

    /// Whether the shovels can reach and read the queues.
    private var accessFindings: [MigrationFinding] {
        let sourceVirtualHosts = source.definitions.items("vhosts").map { $0.string("name") }
        let sources = options.sources
        let targetListeners = target.listeners
        let limits = items("parameters").filter {
            $0["component"] == "vhost-limits" && $0["value"]?["max-connections"]?.integer ?? -1 >= 0
        }
        return [
            MigrationFinding(
                .blocker, "unknown-vhosts", options.selection.vhosts.filter { !sourceVirtualHosts.contains($0) },
                "RabbitMQ does not have these virtual hosts."),
            MigrationFinding(
                .blocker, "no-amqp-address", sources.isEmpty ? ["RabbitMQ's listeners"] : [],
                "No AMQP address that Warren's nodes could reach was found. Give the addresses with --from-amqp."),
            MigrationFinding(
                .blocker, "own-amqp-address",
                sources.filter { targetListeners.accepts($0, hosts: targetHosts) }.map(\.description),
                "From Warren's nodes, these addresses lead to Warren itself. Give RabbitMQ's with --from-amqp."),
            MigrationFinding(
                .blocker, "permissions", unreadableQueues,
                "The shovels' user needs the read permission for these queues on RabbitMQ."),
            MigrationFinding(
                .warning, "guest-user",
                sources.filter { $0.user == "guest" && !$0.host.isLoopbackHost }.map(\.description),
                "The shovels would log in as guest, which RabbitMQ by default allows only from its own machine."),
            MigrationFinding(
                .warning, "unencrypted",
                sources.filter { !$0.isEncrypted && !$0.host.isLoopbackHost }.map(\.description),
                "The shovels send the password and the messages to these addresses without TLS."),
            MigrationFinding(
                .warning, "nodes-down", source.nodes.filter { $0["running"] == false }.map { $0.string("name") },
                "These RabbitMQ nodes are down. Their classic queues can be moved only when they are back."),
            MigrationFinding(
                .warning, "connection-limits", limits.map { "vhost '\($0.string("vhost"))'" },
                "These virtual hosts limit their connections, and each shovel needs one. See --max-shovels."),
        ]
    }

    /// The queues that the shovels' user cannot read. The definitions are searched too, because RabbitMQ may hide a
    /// virtual host's queues from such a user.
    private var unreadableQueues: [String] {
        let queues = (source.queues + items("queues").map(QueueSnapshot.init)).filter {
            options.selection.contains($0.id) && $0.exclusion == nil
        }
        let byVirtualHost = Dictionary(grouping: Set(queues.map(\.id)).sorted(), by: \.vhost)
        let permissions = items("permissions")
        let users = Set(source.definitions.items("users").map { $0.string("name") })
        // A user of an external backend has permissions that the definitions do not show.
        return options.sources.map(\.user).withoutDuplicates.filter(users.contains).flatMap { user in
            byVirtualHost.sorted { $0.key < $1.key }.flatMap { vhost, queues -> [String] in
                let permission = permissions.first { $0.string("user") == user && $0.string("vhost") == vhost }
                guard let permission else { return ["user '\(user)': all queues in vhost '\(vhost)'"] }
                let pattern = PermissionPattern(permission.string("read"))
                return queues.filter { !pattern.matches($0.name) }.map { "user '\(user)': \($0)" }
            }
        }
    }

    private var definitions: [MigrationFinding] {
        let mirroringPolicies = items("policies").filter {
            $0["definition"]?.members.keys.contains(where: DefinitionsTransfer.isMirroring) ?? false
        }
        let links = items("parameters").filter(DefinitionsTransfer.isLink)
        let plugins = source.nodes.flatMap { $0.items("enabled_plugins") }.compactMap(\.string).withoutDuplicates
        return [
            MigrationFinding(.unsupported, "definitions", skippedItems, "Warren cannot import these definitions."),
            MigrationFinding(
                .warning, "no-effect", ineffectiveItems, "These definitions are imported, but have no effect."),
            MigrationFinding(
                .warning, "conflicts", transfer.conflicts,
                "Warren already has these objects, with a difference in the named setting. It keeps its own."),
            MigrationFinding(
                .warning, "plugins", plugins.filter { !ClusterChecks.coveredPlugins.contains($0) }.sorted(),
                "Warren does not have these plugins."),
            MigrationFinding(
                .warning, "deduplication", plugins.filter { $0 == ClusterChecks.deduplicationPlugin },
                "Warren deduplicates in queues, but lacks this plugin's exchange type. It confirms a duplicate, and "
                    + "frees a key at the first delivery instead of the acknowledgement."),
            MigrationFinding(
                .note, "login-plugins", plugins.filter(ClusterChecks.loginPlugins.contains).sorted(),
                "Warren has these plugins built in. Copy their settings to Warren's configuration, because the "
                    + "definitions do not include them."),
            MigrationFinding(
                .warning, "links", links.flatMap { titles($0.string("component"), [$0]) },
                "RabbitMQ's shovels and federation upstreams are imported paused, and keep running on RabbitMQ. Check "
                    + "their URIs, and resume each on Warren when you have removed it there."),
            MigrationFinding(
                .warning, "delayed-messages",
                titles("exchange", items("exchanges").filter { $0["type"] == "x-delayed-message" }),
                "Messages that wait in these exchanges are in no queue yet, so RabbitMQ can count as drained before "
                    + "they are due. Do not finish the migration until the longest delay has passed."),
            MigrationFinding(
                .note, "mirroring", titles("policy", mirroringPolicies),
                "These policies lose their keys for mirrored queues, because Warren replicates every durable queue."),
            MigrationFinding(
                .note, "default-queue-types", transfer.newDefaults,
                "These virtual hosts exist on Warren without a default queue type of their own, and get RabbitMQ's."),
            MigrationFinding(
                .note, "granted-permissions", transfer.grants,
                "The Warren user that runs this command gets all permissions in these virtual hosts."),
            MigrationFinding(
                .note, "rabbitmq-3", source.version.hasPrefix("3.") ? ["RabbitMQ \(source.version)"] : [],
                "Warren behaves like RabbitMQ 4. In particular, it refuses messages above 16 MiB unless you raise "
                    + "max_message_size. The manual's page on differences lists the other changes."),
        ]
    }

    /// The listener that Warren needs for a client; nil for a protocol that Warren does not speak.
    private static func listeners(for name: String) -> [String]? {
        if name.hasPrefix("Web STOMP") { return ["http/web-stomp", "https/web-stomp"] }
        if name.hasPrefix("Web MQTT") { return ["http/web-mqtt", "https/web-mqtt"] }
        if name.hasPrefix("Web AMQP") { return ["http/web-amqp", "https/web-amqp"] }
        if name.hasPrefix("MQTT") { return ["mqtt", "mqtt/ssl"] }
        if name.hasPrefix("STOMP") { return ["stomp", "stomp/ssl"] }
        if name.lowercased().hasPrefix("stream") { return ["stream", "stream/ssl"] }
        // RabbitMQ names the protocol only after the handshake, and its own plugins connect directly.
        return name.isEmpty || name.hasPrefix("AMQP ") || name.hasPrefix("Direct") ? [] : nil
    }

    private var clientFindings: [MigrationFinding] {
        let connections = source.connections.filter { options.selection.contains(vhost: $0.vhost) && !$0.isFromWarren }
        func lines(where predicate: (ClientConnection) -> Bool) -> [String] {
            ClientConnection.summary(of: connections.filter(predicate))
        }
        let users = Set(
            (source.definitions.items("users") + target.definitions.items("users")).map { $0.string("name") })
        let targetListeners = target.listeners
        return [
            MigrationFinding(
                .unsupported, "protocols", lines { ClusterChecks.listeners(for: $0.protocolName) == nil },
                "Warren does not speak the protocol of these clients."),
            MigrationFinding(
                .warning, "external-users",
                lines { !$0.user.isEmpty && !users.contains($0.user) && !$0.protocolName.hasPrefix("Direct") },
                "The users of these clients are not in RabbitMQ's database, so they come from a backend such as LDAP "
                    + "or OAuth 2. Configure the same auth_backends on Warren, and check a login with "
                    + "'warren user test'."),
            MigrationFinding(
                .warning, "listeners",
                lines { client in
                    let neededListeners = ClusterChecks.listeners(for: client.protocolName) ?? []
                    return !neededListeners.isEmpty && !neededListeners.contains(where: targetListeners.has)
                }, "Warren speaks the protocol of these clients, but its configuration opens no port for it."),
            MigrationFinding(
                .warning, "amqp10-messages", lines { $0.protocolName.hasSuffix("AMQP 1-0") },
                "Queued messages are moved over AMQP 0-9-1, so those of these clients lose the properties that only "
                    + "AMQP 1.0 has, such as subject. If that matters, let their consumers drain the queues first."),
            MigrationFinding(
                .note, "client-certificates", lines { $0.mechanism == "EXTERNAL" },
                "These clients log in with certificates, which needs EXTERNAL in Warren's auth_mechanisms."),
        ]
    }
}
