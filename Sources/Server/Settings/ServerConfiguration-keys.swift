import Gateway
import LogStore
import Primitives
import QuorumQueue
import Replication
import Topology

extension ServerConfiguration {
    /// The keys for files, `--set` and the environment. Lists also accept higher numbers and other user names.
    package static var keys: [String] {
        nonListKeys + (1...9).map { nodePrefix + "\($0)" } + (1...4).map { secretList + "\($0)" }
            + clientListKeys + ["administrator", "monitoring", "policymaker", "management"].map { tagPrefix + $0 }
    }

    private static let parserTables = [
        table, clientKeys, userKeys, logKeys, managementKeys, peerKeys, tlsKeys, protocolKeys, discoveryKeys,
        trustStoreKeys, metricsKeys,
    ]

    static let nonListKeys = parserTables.flatMap { Array($0.keys) }.sorted()

    private static let leaderLocator: Parser = { configuration, value in
        guard TopologyArguments.leaderLocators.contains(value) else { return "client-local or balanced" }
        configuration.broker.queueDefaults.balancesLeaders = value != "client-local"
        return nil
    }

    static func parser(_ key: String) -> Parser? {
        for table in parserTables {
            if let parser = table[key] { return parser }
        }
        return clientParser(key) ?? secretParser(key) ?? tlsListParser(key) ?? nodeParser(key) ?? tagParser(key)
            ?? loginParser(key) ?? StaticShovelSettings.parser(key)
    }

    /// Whether Warren honors the setting, as opposed to ignoring or rejecting it.
    static func hasEffect(_ setting: Setting) -> Bool {
        parser(setting.key) != nil || RabbitMQKeys.outcome(of: setting) == .satisfied
    }

    static func isSupportedRabbitMQKey(_ key: String) -> Bool { parser(key) != nil && !isOwn(key) }

    /// Whether the key is specific to Warren, so that its value need not follow RabbitMQ's syntax.
    private static func isOwn(_ key: String) -> Bool {
        [
            "node.name", "data_dir", "enabled_plugins", "event_loops", "log.level", "management.trusted_origins",
            "shards", "adaptive_batching", "guest_access", "default_consumer_prefetch",
        ].contains(
            key)
            || ["cluster.", "management.history_", "scrub_", "test."].contains { key.hasPrefix($0) }
    }

    /// - Throws: for an unknown key, an invalid value or a rejected RabbitMQ setting.
    mutating func apply(_ setting: Setting) throws(ConfigurationError) {
        guard let parse = ServerConfiguration.parser(setting.key) else {
            switch RabbitMQKeys.outcome(of: setting) {
            case .satisfied?: return
            case .ignored(let reason)?:
                warnings.append("\(setting.origin): \(setting.key) has no effect: \(reason)")
            case .unknown?:
                let nearest = setting.key.nearest(of: ServerConfiguration.keys)
                let hint = nearest.map { "; did you mean '\($0)'?" } ?? ""
                report(ignored: "\(setting.origin): \(setting.key) has no effect: there is no such setting\(hint)")
            case .refused(let reason)?:
                throw ConfigurationError(
                    "\(setting.origin): \(setting.redactedText) cannot be taken over from RabbitMQ: \(reason)")
            case nil: throw ServerConfiguration.unknown(setting)
            }
            return
        }
        warnings += [setting.parseWarning].compactMap { $0 }
        let count = warnings.count
        if let expectation = parse(&self, setting.value) {
            let problem = ConfigurationError("\(setting.origin): \(setting.redactedText): expected \(expectation)")
            guard let section = ServerConfiguration.optionalSection(of: setting.key) else { throw problem }
            return disable(section, because: problem)
        }
        staticShovels.recordReference(of: setting)
        for index in warnings.indices.dropFirst(count) { warnings[index] = "\(setting.origin): \(warnings[index])" }
        keyOrigins[setting.key] = setting.origin
    }

    private static func unknown(_ setting: Setting) -> ConfigurationError {
        let knownKeys = nonListKeys + ["\(nodePrefix)N", "cluster.secrets.N"] + RabbitMQKeys.names
        let nearest = setting.key.nearest(of: knownKeys).map { "; did you mean '\($0)'?" } ?? ""
        return ConfigurationError("\(setting.origin): unknown key '\(setting.key)'\(nearest)")
    }

    // MARK: Quotes

    /// The keys whose values may begin and end with literal double quotes, unlike paths, numbers and patterns.
    private static let keepsQuotes: Set<String> = [
        "cluster_name", "default_pass", "default_user", "default_vhost", "stomp.default_pass", "stomp.default_user",
        "stomp.default_vhost", "mqtt.default_user", "mqtt.default_pass", "mqtt.vhost", "anonymous_login_user",
        "anonymous_login_pass",
    ]

    /// Applies the quoting and comment rules of the setting's key, and adds a warning if the result may be unexpected.
    static func read(_ setting: Setting) -> Setting {
        guard let parse = parser(setting.key) else { return setting }
        func accepts(_ value: String) -> Bool {
            var trial = ServerConfiguration()
            return parse(&trial, value) == nil
        }
        func withValue(_ value: String, _ parseWarning: String? = nil) -> Setting {
            var result = setting
            result.value = value
            result.parseWarning =
                parseWarning.map { "\(setting.origin): \(setting.key): \($0)" } ?? setting.parseWarning
            result.loose = nil
            return result
        }
        let isOwn = isOwn(setting.key)
        let keepsQuotes = keepsQuotes.contains(setting.key)
        guard let loose = setting.loose, accepts(loose.value) else {
            let plain = setting.value.withoutTypographicQuotes
            guard plain != setting.value else { return withValue(plain) }
            if !keepsQuotes && !isOwn && accepts(plain) { return withValue(plain) }
            return withValue(
                setting.value, "typographic quotes become part of the value; use straight single quotes instead")
        }
        guard accepts(setting.value) else { return withValue(loose.value) }
        switch loose.difference {
        case .quotes where isOwn || !keepsQuotes: return withValue(loose.value)
        case .hash where isOwn:
            return withValue(loose.value, "the '#' is part of the value; put a space before it to start a comment")
        default: return withValue(setting.value, loose.difference.rawValue)
        }
    }

    // MARK: The node

    private static let table: [String: Parser] = [
        "node.name": text(\.nodeName),
        "node_tags.az": { configuration, value in
            // Only warn, because earlier releases accepted any value.
            let isValid = (1...TopologyLimit.name).contains(value.utf8.count)
            configuration.shard.zone = isValid ? value : nil
            if !isValid {
                configuration.warnings.append("node_tags.az has no effect: expected 1 to \(TopologyLimit.name) bytes")
            }
            return nil
        },
        "data_dir": text(\.dataDirectory),
        "cluster_name": text(\.clusterName),
        "load_definitions": text(\.definitions.path),
        "management.load_definitions": text(\.definitions.path),
        "definitions.local.path": text(\.definitions.path),
        "definitions.import_backend": { _, value in
            let words = value.split(separator: "_").suffix(2).joined(separator: "_")
            return ["local", "local_filesystem"].contains(words) ? nil : "local_filesystem"
        },
        "definitions.skip_if_unchanged": flag(\.definitions.skipsKnown),
        "definitions.skip_unsupported": flag(\.definitions.skipsUnsupported),
        "vm_memory_high_watermark": fraction(\.memoryWatermark, upTo: 1),
        "vm_memory_high_watermark.relative": fraction(\.memoryWatermark, upTo: 1),
        "vm_memory_high_watermark.absolute": bytes(\.memoryWatermark),
        "disk_free_limit.relative": fraction(\.diskFreeLimit, upTo: 1_000),
        "disk_free_limit.absolute": bytes(\.diskFreeLimit),
        "total_memory_available_override_value": { configuration, value in
            guard case .absolute(let bytes) = ResourceLimit.absolute(value), bytes > 0 else { return byteUnits }
            configuration.memoryOverride = bytes
            return nil
        },
        "quorum_queue.initial_cluster_size": { configuration, value in
            guard let size = Int(value), size > 0 else { return "a number from 1" }
            configuration.broker.queueDefaults.groupSize = min(size, GroupDescriptor.voterLimit)
            return nil
        },
        "default_queue_type": { configuration, value in
            guard let type = QueueType.allCases.first(where: { [$0.rawValue, "rabbit_\($0)_queue"].contains(value) })
            else { return "quorum, classic or stream" }
            configuration.broker.queueDefaults.type = type
            return nil
        },
        "queue_leader_locator": leaderLocator,
        "queue_master_locator": leaderLocator,
        "event_loops": number(\.broker.eventLoops, 1...GatewayID.limit),
        "adaptive_batching": { configuration, value in
            guard let isOn = flag(value) else { return "true or false" }
            if isOn {
                configuration.warnings.append("adaptive_batching has no effect: publishes no longer wait for a timer")
            }
            return nil
        },
        "shards": number(\.shard.shards, 1...ShardLayout.limit),
        "cluster.voter_replacement_delay": { configuration, value in
            guard let milliseconds = UInt64(value), 1_000...86_400_000 ~= milliseconds else {
                return "a number of milliseconds without a unit, from 1000 to 86400000"
            }
            configuration.shard.voterReplacementDelay = .milliseconds(milliseconds)
            return nil
        },
        "cluster.self_healing.after": { configuration, value in
            let milliseconds = UInt32(value).flatMap { $0 >= 1_000 ? UInt64($0) : nil }
            guard milliseconds != nil || value == "never" else { return "milliseconds, from 1000, or never" }
            configuration.shard.healing.after = milliseconds.map { .milliseconds($0) }
            return nil
        },
        "cluster.self_healing.concurrency": number(\.shard.healing.concurrency, 1...1_024),
        "consumer_disconnected_timeout": { configuration, value in
            configuration.shard.reclaimsMessages = false
            return milliseconds(\.shard.sessionExpiry, from: 1)(&configuration, value)
        },
        "scrub_interval": milliseconds(\.storage.scrub.interval, from: 0),
        "scrub_rate": { configuration, value in
            guard case .absolute(let bytes) = ResourceLimit.absolute(value), 1 << 16...1 << 40 ~= bytes else {
                return "bytes per second, at least 64KiB"
            }
            configuration.storage.scrub.rate = Int(bytes)
            return nil
        },
        "segment_size": { configuration, value in
            guard case .absolute(let bytes) = ResourceLimit.absolute(value), 4 << 20...64 << 20 ~= bytes else {
                return "a size from 4MiB to 64MiB"
            }
            configuration.storage.log.segmentSize = Int(bytes)
            return nil
        },
        "sync_delay_file": { configuration, value in
            configuration.storage.syncDelayFile = value
            return nil
        },
        "test.sabotage": { configuration, value in
            guard ["drop", "duplicate", "swap"].contains(value) else { return "drop, duplicate or swap" }
            #if TEST_HOOKS
                configuration.broker.sabotage = SabotageKind(rawValue: value)
            #else
                configuration.warnings.append("test.sabotage has no effect: the packaged server has no test hooks")
            #endif
            return nil
        },
    ]
}

extension String {
    /// The string without enclosing typographic quotes, which editors substitute for straight ones.
    var withoutTypographicQuotes: String {
        let quotes = "\u{2018}\u{2019}\u{201A}\u{201B}\u{201C}\u{201D}\u{201E}\u{201F}\u{AB}\u{BB}\u{2039}\u{203A}"
        guard count >= 2, let first, let last, quotes.contains(first), quotes.contains(last) else { return self }
        return String(dropFirst().dropLast())
    }
}
