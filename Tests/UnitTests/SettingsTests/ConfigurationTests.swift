import Gateway
import LogStore
import Primitives
import Replication
import Settings
import Testing

@Suite struct ConfigurationTests {
    // MARK: Files

    private func pairs(_ text: String) throws -> [String] {
        try ConfigurationFile.parse(text, name: "w.conf").map { "\($0.origin) \($0.key)=\($0.value)" }
    }

    @Test func readsSettingsWithTheirLines() throws {
        let text = """
            # a comment

            node.name = warren-1
              heartbeat=30   # seconds
            default_pass = 'a # b = c'
            cluster_name = "two words"
            log.level =
            """
        #expect(
            try pairs(text) == [
                "w.conf:3 node.name=warren-1", "w.conf:4 heartbeat=30", "w.conf:5 default_pass=a # b = c",
                "w.conf:6 cluster_name=\"two words\"", "w.conf:7 log.level=",
            ])
        #expect(try pairs("a = 'b # c'  # d") == ["w.conf:1 a=b # c"])
    }

    @Test func acceptsLFAndCRLF() throws {
        #expect(try pairs("a = 1\r\nb = 2\nc = 3\r\n") == ["w.conf:1 a=1", "w.conf:2 b=2", "w.conf:3 c=3"])
    }

    @Test(arguments: [
        ("a = 1\nnonsense", "w.conf:2: expected 'key = value', found 'nonsense'"),
        ("\n = 1", "w.conf:2: a key is missing before '='"),
    ])
    func reportsTheLineOfASyntaxError(text: String, message: String) {
        let error = #expect(throws: ConfigurationError.self) { try ConfigurationFile.parse(text, name: "w.conf") }
        #expect(error?.description == message)
    }

    @Test func readsArgumentsAndTheEnvironment() throws {
        let setting = try ConfigurationFile.argument("heartbeat = 5")
        #expect(setting == Setting(key: "heartbeat", value: "5", origin: "--set"))
        let error = #expect(throws: ConfigurationError.self) { try ConfigurationFile.argument("heartbeat") }
        #expect(error?.description == "--set: expected key=value, found 'heartbeat'")

        let variables = [
            "WARREN_LOG_LEVEL": "debug", "WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_2": "b@h", "HOME": "/root",
        ]
        let settings = ConfigurationFile.environment(variables, keys: ServerConfiguration.keys)
        #expect(
            settings == [
                Setting(key: "log.level", value: "debug", origin: "WARREN_LOG_LEVEL"),
                Setting(
                    key: "cluster_formation.classic_config.nodes.2", value: "b@h",
                    origin: "WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_2"),
            ])
    }

    // MARK: Clients

    private func wildcard(_ port: Int) -> ListenAddress { ListenAddress(host: "::", port: port) }

    @Test(arguments: [(1, 1, 1), (3, 1, 1), (4, 2, 1), (8, 4, 2), (16, 8, 5), (192, 16, 8)])
    func threadCountsScaleWithProcessorsAndMemory(processors: Int, shards: Int, loops: Int) throws {
        var chosen = try load("heartbeat = 5")
        chosen.resolveThreads(processors: processors, memory: 64 << 30)
        #expect(chosen.shard.shards == shards && chosen.broker.eventLoops == loops)
        var configured = try load("shards = 1", "event_loops = 3")
        configured.resolveThreads(processors: processors, memory: 64 << 30)
        #expect(configured.shard.shards == 1 && configured.broker.eventLoops == 3)
        chosen.resolveThreads(processors: processors, memory: 512 << 20)
        #expect(chosen.shard.shards == 1 && chosen.broker.eventLoops == 1)
    }

    @Test func acceptsSeveralListeners() throws {
        let configuration = try load(
            "listeners.tcp.1 = 5672", "listeners.tcp.local = 127.0.0.1:5673", "listeners.tcp.new = :::5674",
            "listeners.tcp.local6 = ::1:5675", "listeners.tcp.1 = [::1]:5676")
        #expect(
            configuration.listeners.amqp.plain.addresses.map(\.description) == [
                "127.0.0.1:5673", "[::]:5674", "[::1]:5675", "[::1]:5676",
            ])
        #expect(configuration.listeners.amqp.encrypted.addresses.isEmpty)
        #expect(throws: ConfigurationError.self) { try load("listeners.tcp.1 = unix:/run/w.sock:0") }
    }

    @Test func readsAMQPSSettings() throws {
        let configuration = try load(
            "listeners.tcp = none", "listeners.ssl.default = 5671", "ssl_options.certfile = c.pem",
            "ssl_options.keyfile = k.pem", "ssl_options.cacertfile = ca.pem", "ssl_options.verify = verify_peer",
            "ssl_options.fail_if_no_peer_cert = true", "ssl_options.versions.1 = tlsv1.3",
            "auth_mechanisms.1 = EXTERNAL", "auth_mechanisms.2 = PLAIN", "ssl_cert_login_from = common_name",
            "loopback_users.ann = true", "loopback_users.guest = false", "consumer_timeout = 5000")
        #expect(
            configuration.listeners.amqp.plain.addresses.isEmpty
                && configuration.listeners.amqp.encrypted.addresses == [wildcard(5_671)])
        #expect(configuration.tls.verifiesPeer && configuration.tls.requiresCertificate)
        #expect(configuration.tls.versions == [.tls13])
        #expect(configuration.broker.logins.mechanisms == [.external, .plain])
        #expect(configuration.broker.logins.certificateName == .commonName)
        #expect(configuration.broker.logins.loopbackUsers == ["ann"])
        #expect(configuration.broker.consumerTimeout == .seconds(5))
    }

    private static let certificate = ["ssl_options.certfile = c.pem", "ssl_options.keyfile = k.pem"]

    /// Unset management TLS options are inherited from `ssl_options`, regardless of the order of lines.
    @Test func servesManagementOverTLS() throws {
        let secure = try load(
            ["management.ssl.port = 443", "management.ssl.keyfile = m.pem", "management.ssl.versions.1 = tlsv1.3"]
                + ConfigurationTests.certificate + ["ssl_options.versions.1 = tlsv1.2"])
        #expect(secure.plainManagement == nil)
        #expect(secure.secureManagement == wildcard(443))
        #expect(secure.managementTLS.certificateFile == "c.pem" && secure.managementTLS.keyFile == "m.pem")
        #expect(secure.managementTLS.versions == [.tls13] && secure.tls.versions == [.tls12])
        #expect(secure.tls.keyFile == "k.pem")
        let both = try load(
            ["management.tcp.ip = 127.0.0.1", "management.ssl.ip = ::1"] + ConfigurationTests.certificate)
        #expect(both.plainManagement == ListenAddress(host: "127.0.0.1", port: 15_672))
        #expect(both.secureManagement == ListenAddress(host: "::1", port: 15_671))
        #expect(both.advertisedManagement == both.plainManagement)
        let local = try load(
            ["management.tcp.ip = 127.0.0.1", "management.ssl.port = 443"] + ConfigurationTests.certificate)
        #expect(local.advertisedManagement == wildcard(443))
    }

    /// The management API inherits the client certificate requirement of AMQPS, with a warning, unless overridden.
    @Test func managementAPIInheritsTheClientCertificateRequirement() throws {
        let lines =
            ["ssl_options.cacertfile = a.pem", "ssl_options.verify = verify_peer", "management.ssl.port = 443"]
            + ConfigurationTests.certificate + ["ssl_options.fail_if_no_peer_cert = true"]
        let inherited = try load(lines)
        #expect(inherited.managementTLS.requiresCertificate)
        #expect(
            inherited.warnings == [
                "w.conf:6: ssl_options.fail_if_no_peer_cert also applies to the management API; set "
                    + "management.ssl.fail_if_no_peer_cert = false to exempt it"
            ])
        for line in ["management.ssl.verify = verify_none", "management.ssl.fail_if_no_peer_cert = false"] {
            let open = try load(lines + [line])
            #expect(open.tls.requiresCertificate && !open.managementTLS.requiresCertificate)
            #expect(open.warnings.isEmpty)
        }
        #expect(throws: ConfigurationError.self) {
            try load(lines + ["management.ssl.verify = verify_none", "management.ssl.fail_if_no_peer_cert = true"])
        }
    }

    @Test(arguments: [
        (
            ["management.ssl.port = 443"],
            "w.conf:1: management.ssl.port: needs management.ssl.certfile and management.ssl.keyfile"
        ),
        (
            ["listeners.ssl.default = 1", "ssl_options.verify = verify_peer"] + certificate,
            "w.conf:2: ssl_options.verify = verify_peer: needs ssl_options.cacertfile"
        ),
        (
            ["listeners.ssl.default = 1", "ssl_options.fail_if_no_peer_cert = true"] + certificate,
            "w.conf:2: ssl_options.fail_if_no_peer_cert = true: needs ssl_options.verify = verify_peer"
        ),
    ])
    func refusesIncompleteTLSSettings(lines: [String], message: String) {
        let error = #expect(throws: ConfigurationError.self) { try load(lines) }
        #expect(error?.description == message)
    }

    @Test(arguments: [
        ("listeners.ssl.default = 5671", "needs ssl_options.certfile and ssl_options.keyfile"),
        ("auth_mechanisms.1 = MAGIC", "expected PLAIN, AMQPLAIN, EXTERNAL"),
        ("ssl_options.versions.1 = sslv3", "expected tlsv1, tlsv1.1, tlsv1.2, tlsv1.3"),
        ("ssl_options.ciphers.1 = ALL:!MD5", "expected an OpenSSL cipher suite name"),
        ("ssl_options.verify = yes", "expected verify_peer or verify_none"), ("loopback_users. = true", "unknown key"),
    ])
    func refusesInvalidClientSettings(line: String, message: String) {
        let error = #expect(throws: ConfigurationError.self) { try load(line) }
        #expect(error?.description.contains(message) == true, "\(error?.description ?? "")")
    }

    // MARK: Nodes and limits

    private func load(_ lines: String...) throws -> ServerConfiguration { try load(lines) }

    private func load(_ lines: [String]) throws -> ServerConfiguration {
        try ServerConfiguration(ConfigurationFile.parse(lines.joined(separator: "\n"), name: "w.conf"))
    }

    @Test func defaultsToASingleNode() throws {
        let configuration = try ServerConfiguration([])
        #expect(configuration.nodes.count == 1)
        #expect(try configuration.ownNode().id == NodeID(1))
        #expect(configuration.listeners.amqp.plain.addresses == [wildcard(5_672)])
        #expect(configuration.management == wildcard(15_672))
        #expect(configuration.broker.logins.loopbackUsers == ["guest"])
    }

    @Test func acceptsAllKeysForTheDefinitionsPath() throws {
        for key in ["load_definitions", "management.load_definitions", "definitions.local.path"] {
            #expect(try load("\(key) = /etc/d.json").definitions.path == "/etc/d.json")
        }
        let lines = ["definitions.import_backend = local_filesystem", "definitions.skip_if_unchanged = true"]
        #expect(try load(lines[0], lines[1]).definitions.skipsKnown)
        let error = #expect(throws: ConfigurationError.self) { try load("definitions.import_backend = https") }
        #expect(error?.description.hasSuffix("expected local_filesystem") == true)
    }

    @Test func listsNodesByTheirNumbers() throws {
        let configuration = try load(
            "node.name = b", "cluster_formation.classic_config.nodes.3 = c@host-c",
            "cluster_formation.classic_config.nodes.2 = b@[::1]:7", "cluster_formation.classic_config.nodes.1 = a@h:9")
        #expect(
            configuration.nodes.map { "\($0.id.rawValue) \($0.name) \($0.address)" } == [
                "1 a h:9", "2 b [::1]:7", "3 c host-c:25672",
            ])
        #expect(try configuration.ownNode().id == NodeID(2))
    }

    @Test func aClusterHas31NodesAtMost() throws {
        func settings(_ count: Int) -> [Setting] {
            (1...count).map {
                Setting(
                    key: "cluster_formation.classic_config.nodes.\($0)", value: $0 == 1 ? "warren@h" : "n\($0)@h",
                    origin: "w.conf:\($0)")
            }
        }
        #expect(try ServerConfiguration(settings(31)).nodes.count == 31)
        let error = #expect(throws: ConfigurationError.self) { try ServerConfiguration(settings(32)) }
        #expect(error?.description.contains("32 nodes; a cluster has at most 31") == true)
    }

    @Test func laterSettingsWin() throws {
        let configuration = try load(
            "heartbeat = 10", "heartbeat = 20", "listeners.tcp.default = 7000", "cluster_name = east",
            "cluster_formation.classic_config.nodes.1 = old@h", "cluster_formation.classic_config.nodes.1 = warren@h")
        #expect(configuration.broker.heartbeatSeconds == 20)
        #expect(configuration.listeners.amqp.plain.addresses == [wildcard(7_000)])
        #expect(configuration.broker.clusterName == "east")
        #expect(configuration.nodes.map(\.name) == ["warren"])
    }

    @Test(arguments: [
        ("vm_memory_high_watermark = 0.4", 400_000), ("vm_memory_high_watermark.relative = 0.25", 250_000),
        ("vm_memory_high_watermark.absolute = 10kB", 10_000), ("vm_memory_high_watermark.relative = 0", 0),
        // An absolute limit is capped at the total memory.
        ("vm_memory_high_watermark.absolute = 2GB", 1_000_000),
        // As in RabbitMQ, the absolute limit wins in either order.
        ("vm_memory_high_watermark.relative = 0.5\nvm_memory_high_watermark.absolute = 1kB", 1_000),
        ("vm_memory_high_watermark.absolute = 1kB\nvm_memory_high_watermark.relative = 0.5", 1_000), ("", 600_000),
    ])
    func readsMemoryLimits(text: String, bytes: UInt64) throws {
        var configuration = try load(text)
        configuration.resolveLimits(memory: 1_000_000)
        #expect(configuration.broker.resourceLimits.memory == bytes)
    }

    @Test(arguments: [
        ("", 50_000_000), ("disk_free_limit.absolute = 123", 123), ("disk_free_limit.absolute = 1GB", 1_000_000_000),
        ("disk_free_limit.relative = 1.5", 1_500_000),
    ])
    func readsDiskLimits(text: String, bytes: UInt64) throws {
        var configuration = try load(text)
        configuration.resolveLimits(memory: 1_000_000)
        #expect(configuration.broker.resourceLimits.diskFree == bytes)
    }

    @Test(arguments: [
        ("7", 7), ("7k", 7_000), ("7K", 7_000), ("7kB", 7_000), ("7Ki", 7_168), ("7kiB", 7_168), ("7KIB", 7_168),
        ("2M", 2_000_000), ("2MB", 2_000_000), ("2MiB", 2_097_152), ("2 mib", 2_097_152), ("3G", 3_000_000_000),
        ("3GiB", 3_221_225_472), ("4TB", 4_000_000_000_000), ("4Ti", 4_398_046_511_104),
        ("5PiB", 5_629_499_534_213_120),
    ])
    func readsUnits(text: String, bytes: UInt64) throws {
        #expect(try load("disk_free_limit.absolute = \(text)").diskFreeLimit == .absolute(bytes))
    }

    @Test(arguments: [
        "", "MB", "-1", "1.5GB", "1XB", "1kBB", "1iB", "1B", "18446744073709551616", "18446744073709551615kB", "٣",
    ])
    func refusesInvalidByteSizes(text: String) {
        let error = #expect(throws: ConfigurationError.self) { try load("", "disk_free_limit.absolute = \(text)") }
        #expect(
            error?.description == "w.conf:2: disk_free_limit.absolute = \(text): expected bytes, or a number with kB, "
                + "KiB, MB, MiB, GB, GiB, TB, TiB, PB or PiB")
    }

    @Test func readsScrubIntervalAndRate() throws {
        let configuration = try load("scrub_interval = 1500", "scrub_rate = 2MiB")
        #expect(
            configuration.storage.scrub.interval == .milliseconds(1_500) && configuration.storage.scrub.rate == 2 << 20)
        #expect(try load("scrub_interval = 0").storage.scrub.interval == .zero)
    }

    @Test func replicationBuffersScaleWithTheMemoryLimit() throws {
        /// The entry cache, the disk backlog and the read-back budget, in MiB.
        func buffers(_ limit: String) throws -> [Int] {
            var configuration = try load("vm_memory_high_watermark.absolute = \(limit)")
            configuration.resolveLimits(memory: 1 << 40)
            let shard = configuration.shard
            return [shard.cacheLimit, shard.backlogLimit, shard.readBackLimit].map { $0 >> 20 }
        }
        #expect(try buffers("100GB") == [32, 64, 64])
        #expect(try buffers("256MiB") == [32, 64, 32])
        #expect(try buffers("64MiB") == [16, 16, 8])
        // One entry of full size has to fit.
        #expect(try buffers("0") == [1, 1, 1])
    }

    @Test func guestIsLoopbackOnlyUnlessConfigured() throws {
        #expect(try load("loopback_users = none").broker.logins.loopbackUsers.isEmpty)
        #expect(try load("loopback_users.guest = false").broker.logins.loopbackUsers.isEmpty)
        let both = try load("loopback_users = none", "loopback_users.guest = true")
        #expect(both.broker.logins.loopbackUsers.isEmpty && both.warnings.count == 1)
    }

    @Test(arguments: [
        ("heartbeat = many", "w.conf:1: heartbeat = many: expected a number from 0 to 65535"),
        ("heartbeat = 65536", "w.conf:1: heartbeat = 65536: expected a number from 0 to 65535"),
        ("channel_max = -1", "w.conf:1: channel_max = -1: expected a number from 1 to 65535, or 0 for no limit"),
        (
            "frame_max = 4096",
            "w.conf:1: frame_max = 4096: expected a number from 8192 to 1073741824, or 0 for no limit"
        ),
        ("max_message_size = 0", "w.conf:1: max_message_size = 0: expected a number from 1 to 536870912"),
        ("management.tcp.port = -1", "w.conf:1: management.tcp.port = -1: expected a number from 0 to 65535"),
        ("scrub_interval = -1", "w.conf:1: scrub_interval = -1: expected milliseconds, 0 for never"),
        (
            "consumer_disconnected_timeout = 18446744073709551615",
            "w.conf:1: consumer_disconnected_timeout = 18446744073709551615: expected milliseconds, from 1"
        ),
        ("segment_size = 1kB", "w.conf:1: segment_size = 1kB: expected a size from 4MiB to 64MiB"),
        ("scrub_rate = 1kB", "w.conf:1: scrub_rate = 1kB: expected bytes per second, at least 64KiB"),
        ("data_dir =", "w.conf:1: data_dir = : expected a non-empty string"),
        (
            "log.level = loud",
            "w.conf:1: log.level = loud: expected debug, info, notice, warning, error, critical or none"
        ),
        (
            "vm_memory_high_watermark = 1.1",
            "w.conf:1: vm_memory_high_watermark = 1.1: expected a number from 0 to 1, as a multiple "
                + "of the total memory"
        ),
        (
            "vm_memory_high_watermark.relative = nan",
            "w.conf:1: vm_memory_high_watermark.relative = nan: expected a number from 0 to 1, as a multiple "
                + "of the total memory"
        ),
        (
            "disk_free_limit.relative = -1",
            "w.conf:1: disk_free_limit.relative = -1: expected a number from 0 to 1000, as a multiple "
                + "of the total memory"
        ),
        (
            "cluster.failure_timeout = 200ms",
            "w.conf:1: cluster.failure_timeout = 200ms: "
                + "expected a number of milliseconds without a unit, from 40 to 60000"
        ),
        ("shards = 65", "w.conf:1: shards = 65: expected a number from 1 to 64"),
        ("event_loops = 0", "w.conf:1: event_loops = 0: expected a number from 1 to 256"),
        ("listeners.tcp.default = h:x", "w.conf:1: listeners.tcp.default = h:x: expected a port, or host:port"),
        ("listeners.tcp.default = 70000", "w.conf:1: listeners.tcp.default = 70000: expected a port, or host:port"),
        (
            "loopback_users = some",
            "w.conf:1: loopback_users = some: expected none, or loopback_users.USER = true|false"
        ),
        (
            "cluster_formation.classic_config.nodes.0 = a@h",
            "w.conf:1: cluster_formation.classic_config.nodes.0 = a@h: expected name@host or name@host:port, with a "
                + "node number of 1 or more after 'nodes.'"
        ),
        (
            "cluster_formation.classic_config.nodes.1 = h:1",
            "w.conf:1: cluster_formation.classic_config.nodes.1 = h:1: expected name@host or name@host:port, with a "
                + "node number of 1 or more after 'nodes.'"
        ),
        (
            "node.name = x\ncluster_formation.classic_config.nodes.1 = a@h",
            "w.conf:1: node.name = x: no "
                + "cluster_formation.classic_config.nodes.N has this name"
        ),
    ])
    func invalidValueErrorsStateTheAllowedValues(line: String, message: String) {
        let error = #expect(throws: ConfigurationError.self) { try load(line) }
        #expect(error?.description == message)
    }

    @Test func unknownKeyErrorSuggestsTheClosestKey() throws {
        let error = #expect(throws: ConfigurationError.self) { try load("", "hartbeat = 10") }
        #expect(error?.description == "w.conf:2: unknown key 'hartbeat'; did you mean 'heartbeat'?")
    }
}
