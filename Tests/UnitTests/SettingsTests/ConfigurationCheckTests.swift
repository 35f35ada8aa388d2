import Gateway
import Settings
import Testing

/// The output of `warren config check`, and the handling of RabbitMQ's configuration files.
@Suite struct ConfigurationCheckTests {
    private func settings(_ lines: [String]) throws -> [Setting] {
        try ConfigurationFile.parse(lines.joined(separator: "\n"), name: "w.conf")
    }

    private func problems(_ lines: String...) throws -> [String] {
        try ServerConfiguration.problems(settings(lines)).map(\.description)
    }

    @Test func discoveryByDNSNeedsANameASizeAndASecret() throws {
        let backend = "cluster_formation.peer_discovery_backend = dns"
        let (name, size) = ("cluster_formation.dns.hostname = a.test", "cluster_formation.target_cluster_size_hint")
        #expect(try problems(backend).count == 3)
        #expect(try problems(backend, name, "\(size) = 3", "cluster.secret = s").isEmpty)
        #expect(try problems(backend, name, "\(size) = 1", "cluster.secret = s").count == 1)
        #expect(try problems(name, "\(size) = 1").isEmpty)
    }

    @Test func reportsEveryError() throws {
        #expect(
            try problems("heartbeat = many", "data_dir = /d", "lag.level = info", "listeners.ssl.default = 5671") == [
                "w.conf:1: heartbeat = many: expected a number from 0 to 65535",
                "w.conf:3: unknown key 'lag.level'; did you mean 'log.level'?",
                "w.conf:4: listeners.ssl.default: needs ssl_options.certfile and ssl_options.keyfile",
            ])
        #expect(try problems("queue_ttl = 1") == ["w.conf:1: unknown key 'queue_ttl'"])
        #expect(try problems("heartbeat = 10") == [])
    }

    @Test func parsingContinuesAfterAnInvalidLine() {
        var problems: [ConfigurationError] = []
        let settings = ConfigurationFile.read("a = 1\nb\n= 2\nc = 3", name: "w.conf", problems: &problems)
        #expect(settings.map(\.key) == ["a", "c"])
        #expect(
            problems.map(\.description) == [
                "w.conf:2: expected 'key = value', found 'b'", "w.conf:3: a key is missing before '='",
            ])
    }

    @Test func listsEffectiveSettingsInFileFormat() throws {
        let parsedSettings = try settings([
            "heartbeat = 10", "net_ticktime = 60", "default_pass = geheim", "cluster.secret_file = /s",
            "cluster_name = 'a # b'", "heartbeat = 20", "quorum_queue.initial_cluster_size = 5",
        ])
        let lines = ServerConfiguration.effective(parsedSettings).map(\.line)
        #expect(
            lines == [
                "default_pass = ********  # w.conf:3", "cluster.secret_file = /s  # w.conf:4",
                "cluster_name = 'a # b'  # w.conf:5", "heartbeat = 20  # w.conf:6",
                "quorum_queue.initial_cluster_size = 5  # w.conf:7",
            ])
        #expect(try settings(lines).map(\.value) == ["********", "/s", "a # b", "20", "5"])
    }

    @Test func listsValuesAsTheyAreRead() throws {
        let parsedSettings = try settings([
            "loopback_users = \"none\"", "loopback_users.guest = true", "heartbeat = \"10\"",
        ])
        let lines = ["loopback_users = none  # w.conf:1", "heartbeat = 10  # w.conf:3"]
        #expect(ServerConfiguration.effective(parsedSettings).map(\.line) == lines)
    }

    // MARK: RabbitMQ's files

    @Test(arguments: [
        "cluster_partition_handling = pause_minority", "prevent_startup_if_node_was_reset = true",
        "collect_statistics_interval = 5000", "mirroring_sync_batch_size = 4096", "raft.wal_max_size_bytes = 64000000",
        "quorum_queue.commands_soft_limit = 64", "distribution.listener.port_range.min = 1", "net_ticktime = 60",
        "management.rates_mode = basic", "log.connection.level = debug", "prometheus.tcp.compress = true",
    ])
    func settingsWithoutEffectAreWarnings(line: String) throws {
        let warnings = try ServerConfiguration(settings([line])).warnings
        let key = line.prefix { $0 != " " }
        #expect(warnings.count == 1)
        #expect(warnings.first?.hasPrefix("w.conf:1: \(key) has no effect: ") == true)
    }

    @Test(arguments: [
        ("auth_backends.1 = kerberos", "expected internal, "),
        ("auth_backends.2.authn = http", "auth_http.user_path is not set"),
        ("cluster_formation.peer_discovery_backend = etcd", "expected classic_config, dns or k8s"),
        ("management.restrictions.operator_policy_changes.disabled = true", "cannot be restricted"),
        ("default_limits.vhosts.a.max_queues = 1", "warren limit set"),
        ("default_pass = encrypted:abc", "default_pass = ********: expected the plain password"),
        ("ssl_options.password = encrypted:abc", "expected the plain password"),
        ("ssl_options.crl_check = true", "revocation lists are not checked"),
        ("prometheus.ssl.crl_check = true", "revocation lists are not checked"),
        ("amqp_client.ssl_options.crl_check = true", "is not enforced; remove it"),
    ])
    func refusesSettingsThatAreUnsafeToIgnore(line: String, message: String) throws {
        let foundProblems = try problems(line)
        #expect(foundProblems.count == 1 && foundProblems.first?.contains(message) == true, "\(foundProblems)")
    }

    @Test(arguments: [
        ("ldap", "auth_ldap.ssl_options.depth = 1"), ("oauth", "auth_oauth2.https.depth = 1"),
        ("http", "auth_http.ssl_options.versions.1 = tlsv1.3"),
        ("http", "auth_http.ssl_options.ciphers.1 = AES256-SHA"),
    ])
    func refusesUnenforcedRestrictionsOfABackendInUse(backend: String, line: String) throws {
        #expect(
            try problems("auth_backends.1 = \(backend)", line).contains { $0.contains("is not enforced; remove it") })
        #expect(try problems(line).isEmpty)
    }

    @Test(arguments: [
        ([], ["guest"]), (["default_user = admin"], ["guest", "admin"]), (["default_user = guest"], []),
        (["default_pass = guest"], []), (["default_user = admin", "default_pass = guest"], ["guest"]),
        (["default_user = admin", "loopback_users = none"], []), (["loopback_users.guest = false"], []),
        (["default_user = admin", "loopback_users.guest = false"], ["admin"]),
        (["loopback_users.bob = true"], ["guest"]),
        // A cluster that has formed already keeps its old password, which this one does not choose.
        (["default_user = guest", "default_pass = sesame"], ["guest"]),
    ])
    func onlyASettingThatChoosesTheBuiltInPasswordOpensIt(lines: [String], users: [String]) throws {
        #expect(try ServerConfiguration(settings(lines)).broker.logins.builtInUsers == Set(users))
    }

    @Test func readsLogDestinations() throws {
        #expect(try ServerConfiguration([]).log.filePath == nil)
        let log = try ServerConfiguration(
            settings([
                "log.dir = /var/log/warren", "log.file = node.log", "log.file.formatter = json",
                "log.file.level = debug", "log.console = false", "log.level = warning",
            ])
        ).log
        #expect(log.filePath == "/var/log/warren/node.log")
        #expect(log.file.format == .json && log.file.level == "debug")
        #expect(!log.console.isOn && log.level == "warning")
        #expect(try ServerConfiguration(settings(["log.dir = /d", "log.file = /n.log"])).log.filePath == "/n.log")
        #expect(try ServerConfiguration(settings(["log.file = n.log", "log.file = false"])).log.filePath == nil)
    }

    @Test func totalMemoryOverrideReplacesTheMachinesMemory() throws {
        var configuration = try ServerConfiguration(settings(["total_memory_available_override_value = 1GB"]))
        configuration.resolveLimits(memory: 7)
        #expect(configuration.broker.resourceLimits.memory == 600_000_000)
    }
}
