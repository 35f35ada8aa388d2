/// Translates the variables of RabbitMQ, of its Docker image and of Bitnami's image to keys.
struct RabbitMQVariables {
    private static let plainKeys: KeyValuePairs = [
        "MANAGEMENT_BIND_IP": "management.tcp.ip", "MANAGER_BIND_IP": "management.tcp.ip",
        "MANAGEMENT_PORT_NUMBER": "management.tcp.port", "MANAGER_PORT_NUMBER": "management.tcp.port",
        "DISK_FREE_RELATIVE_LIMIT": "disk_free_limit.relative", "DISK_FREE_ABSOLUTE_LIMIT": "disk_free_limit.absolute",
        "NODE_DEFAULT_QUEUE_TYPE": "default_queue_type", "LDAP_SERVERS_PORT": "auth_ldap.port",
        "LDAP_USER_DN_PATTERN": "auth_ldap.user_dn_pattern",
    ]

    private static let tlsKeys: KeyValuePairs = [
        "CACERTFILE": "cacertfile", "CA_FILE": "cacertfile", "CERTFILE": "certfile", "CERT_FILE": "certfile",
        "KEYFILE": "keyfile", "KEY_FILE": "keyfile", "PASSWORD": "password", "VERIFY": "verify",
    ]

    private var environment: RabbitMQEnvironment
    private var merged: MergedSettings
    private let defaultPrecedence: MergedSettings.Precedence
    private let file: ConfigurationReader.File
    /// Whether the default user is configured with the variables of Bitnami's image. Clients use these names too, so
    /// they count only in a container, and only if no other setting gives that user a password.
    private var usesBitnamiLogin = false

    private init(
        environment: RabbitMQEnvironment, merged: MergedSettings, precedence: MergedSettings.Precedence,
        file: @escaping ConfigurationReader.File
    ) {
        self.environment = environment
        self.merged = merged
        self.file = file
        defaultPrecedence = precedence
    }

    /// Adds the settings of the variables, and a warning for each variable that has no effect.
    static func apply(
        _ environment: RabbitMQEnvironment, to merged: MergedSettings, precedence: MergedSettings.Precedence,
        file: @escaping ConfigurationReader.File, home: String?
    ) -> MergedSettings {
        var variables = RabbitMQVariables(environment: environment, merged: merged, precedence: precedence, file: file)
        variables.readFirstUser()
        // Outside the image, these variables may name a client's certificate.
        if precedence != .leftover { variables.readTLS() }
        variables.readListener()
        for (name, key) in plainKeys { variables.read(name, as: key) }
        variables.readLDAP()
        variables.readMemoryLimit()
        variables.readCookie(home: home)
        if precedence != .leftover { variables.readLogDirectory() }
        // The image's entry point sets this.
        variables.merged.lacksImageDefaults = variables.environment.takeFlag("DEFAULTS_ARE_HIDDEN") == true
        // The image's entry point chooses the data directory by these.
        for name in ["MNESIA_DIR", "MNESIA_BASE"] where precedence != .leftover { _ = variables.environment.take(name) }
        variables.merged.warnings += variables.environment.warnings
        return variables.merged
    }

    /// Reads a variable, or else the file that the variable with the suffix `_FILE` names.
    private mutating func read(_ name: String, as key: String, precedence: MergedSettings.Precedence = .keys) {
        if let value = environment.take(name) {
            return merged.add([ImportedSetting(key, value, origin: origin(name))], precedence: precedence)
        }
        guard let path = environment.take(name + "_FILE") else { return }
        let origin = origin(name + "_FILE")
        let value: String
        do { value = PasswordText.value(try file(path).get()) } catch {
            return merged.add([ImportedSetting(key, failure: "\(path) \(error)", origin: origin)], precedence: .keys)
        }
        if let warning = PasswordText.warning(for: value) { merged.warnings.append("\(origin): \(path): \(warning)") }
        merged.add([ImportedSetting(key, value, origin: origin)], precedence: precedence)
    }

    private func origin(_ name: String) -> String { RabbitMQEnvironment.prefix + name }

    private mutating func set(_ key: String, _ value: String, by name: String) {
        merged.add([ImportedSetting(key, value, origin: origin(name))], precedence: defaultPrecedence)
    }

    /// Sets a default that a variable implies, unless the key is set.
    private mutating func setIfAbsent(_ key: String, _ value: String, by name: String) {
        if !merged.has(KeyPattern(key)) && !merged.has(KeyPattern(key + ".*")) { set(key, value, by: name) }
    }

    private mutating func readFirstUser() {
        for key in ["default_user", "default_pass", "default_vhost"] {
            read(key.uppercased(), as: key, precedence: .overriding)
        }
        let hasLogin = ["PASSWORD", "HASHED_PASSWORD"].contains(where: environment.has)
        let isContainer = defaultPrecedence == .keys || merged.value(of: "loopback_users.guest") == "false"
        usesBitnamiLogin = hasLogin && isContainer && !merged.has("default_pass")
        if usesBitnamiLogin {
            read("USERNAME", as: "default_user")
            read("PASSWORD", as: "default_pass")
            read("VHOST", as: "default_vhost")
            if merged.value(of: "default_pass") != "guest" { setIfAbsent("default_user", "user", by: "PASSWORD") }
            if environment.take("HASHED_PASSWORD") != nil {
                let hashed = ImportedSetting(
                    "default_pass", failure: "a hash can be given only in definitions",
                    origin: origin("HASHED_PASSWORD"))
                merged.add([hashed], precedence: .keys)
            }
        }
        readMisspeltPassword()
        if let isAllowed = environment.takeFlag("MANAGEMENT_ALLOW_WEB_ACCESS") {
            let user = merged.value(of: "default_user") ?? FirstUser().name
            set("loopback_users.\(user)", "\(!isAllowed)", by: "MANAGEMENT_ALLOW_WEB_ACCESS")
        }
        if environment.takeFlag("LOAD_DEFINITIONS") == true {
            let path = environment.take("DEFINITIONS_FILE") ?? "/app/load_definition.json"
            set("load_definitions", path, by: "LOAD_DEFINITIONS")
        }
    }

    /// Accepts `RABBITMQ_DEFAULT_PASSWORD`, or an administrator with remote access would get the password `guest`.
    private mutating func readMisspeltPassword() {
        let name = "DEFAULT_PASSWORD"
        guard let user = merged.value(of: "default_user"), user != FirstUser().name, !merged.has("default_pass"),
            let password = environment.take(name)
        else { return }
        set("default_pass", password, by: name)
        merged.warnings.append("\(origin(name)) is read as RABBITMQ_DEFAULT_PASS; correct its spelling")
    }

    private mutating func readTLS() {
        if readTLSOptions("SSL_", section: "ssl_options"), !merged.has("listeners.ssl*") {
            let port = environment.take("NODE_SSL_PORT_NUMBER") ?? "5671"
            set("listeners.ssl.default", port, by: "SSL_CERTFILE")
            // With a certificate, the Docker image serves only TLS and demands client certificates. Bitnami's does not.
            if !usesBitnamiLogin {
                setIfAbsent("listeners.tcp", "none", by: "SSL_CERTFILE")
                if merged.has("ssl_options.cacertfile") {
                    setIfAbsent("ssl_options.verify", "verify_peer", by: "SSL_CERTFILE")
                }
                if merged.value(of: "ssl_options.verify") == "verify_peer" {
                    setIfAbsent("ssl_options.fail_if_no_peer_cert", "true", by: "SSL_CERTFILE")
                }
            }
        }
        if readTLSOptions("MANAGEMENT_SSL_", section: "management.ssl") {
            let port = environment.take("MANAGEMENT_SSL_PORT_NUMBER") ?? "15671"
            setIfAbsent("management.ssl.port", port, by: "MANAGEMENT_SSL_CERTFILE")
            setIfAbsent("management.ssl.verify", "verify_none", by: "MANAGEMENT_SSL_CERTFILE")
        }
    }

    /// Returns whether the variables have given the section its certificate.
    private mutating func readTLSOptions(_ prefix: String, section: String) -> Bool {
        let certificate = KeyPattern("\(section).certfile")
        let hadCertificate = merged.has(certificate)
        // Without a certificate, the variables are those of a client that shares this environment.
        let names = ["CERTFILE", "CERT_FILE"].map { prefix + $0 }
        guard merged.has("*.certfile") || names.contains(where: environment.has) else { return false }
        for (name, key) in RabbitMQVariables.tlsKeys { read(prefix + name, as: "\(section).\(key)") }
        readFlag(prefix + "FAIL_IF_NO_PEER_CERT", as: "\(section).fail_if_no_peer_cert")
        return !hadCertificate && merged.has(certificate)
    }

    /// A value that means neither yes nor no is passed on, so that the key refuses it.
    private mutating func readFlag(_ name: String, as key: String) {
        guard let value = environment.take(name) else { return }
        set(key, ["1": "true", "yes": "true", "0": "false", "no": "false"][value.lowercased()] ?? value, by: name)
    }

    private mutating func readListener() {
        let name = ["NODE_IP_ADDRESS", "NODE_PORT", "NODE_PORT_NUMBER"].first(where: environment.has)
        let host = environment.take("NODE_IP_ADDRESS").flatMap { $0 == "auto" ? nil : $0 }
        let port = environment.take("NODE_PORT") ?? environment.take("NODE_PORT_NUMBER")
        guard let name, host != nil || port != nil else { return }
        var members = [("default", [host, port ?? "5672"].compactMap(\.self).joined(separator: ":"))]
        let prefix = "listeners.tcp."
        let configured = merged.base.filter { $0.key.hasPrefix(prefix) }
        if let host, !configured.isEmpty {
            members = configured.map {
                (String($0.key.dropFirst(prefix.count)), $0.value.contains(":") ? $0.value : "\(host):\($0.value)")
            }
        }
        let listener = ImportedSetting("listeners.tcp", members: members, origin: origin(name))
        merged.add([listener], precedence: .keys)
    }

    private mutating func readLDAP() {
        guard environment.takeFlag("ENABLE_LDAP") == true else { return }
        let servers = (environment.take("LDAP_SERVERS") ?? "").split { ",; ".contains($0) }.map { String($0) }
        let lists = [
            ImportedSetting("auth_backends", numbering: ["ldap", "internal"], origin: origin("ENABLE_LDAP")),
            ImportedSetting("auth_ldap.servers", numbering: servers, origin: origin("LDAP_SERVERS")),
        ]
        merged.add(lists, precedence: defaultPrecedence)
        readFlag("LDAP_TLS", as: "auth_ldap.use_ssl")
    }

    /// The value is a fraction, a percentage or a size.
    private mutating func readMemoryLimit() {
        let name = "VM_MEMORY_HIGH_WATERMARK"
        guard var value = environment.take(name) else { return }
        if value.hasSuffix("%"), let percentage = Double(value.dropLast()) { value = "\(percentage / 100)" }
        let kind = Double(value) ?? .infinity <= 1 ? "relative" : "absolute"
        let limit = ImportedSetting(name.lowercased(), members: [(kind, value)], origin: origin(name))
        merged.add([limit], precedence: .keys)
    }

    /// A relative `log.file` of RabbitMQ's files is in `LOG_BASE`, which the image sets.
    private mutating func readLogDirectory() {
        guard let base = environment.take("LOG_BASE"), !merged.has("log.dir"),
            let log = merged.settings.last(where: { $0.key == "log.file" }), !merged.isOwn(log), log.word != "false",
            !log.word.hasPrefix("/")
        else { return }
        merged.base.append(Setting(key: "log.dir", value: base, origin: origin("LOG_BASE")))
    }

    /// A single node does not take the cookie, because a secret would let other nodes connect to it.
    private mutating func readCookie(home: String?) {
        let nodes = Set(merged.settings.map(\.key).filter { $0.hasPrefix(ServerConfiguration.nodePrefix) })
        let backend = merged.value(of: "cluster_formation.peer_discovery_backend") ?? ""
        let usesKubernetes =
            StatefulSet.backendNames.contains(backend) && merged.value(of: ServerConfiguration.sizeKey) != "1"
        guard nodes.count > 1 || backend.hasSuffix("dns") || usesKubernetes, !merged.has("cluster.secret*") else {
            return
        }
        for name in ["ERLANG_COOKIE", "ERL_COOKIE"] { read(name, as: "cluster.secret") }
        guard !merged.has("cluster.secret"), defaultPrecedence != .leftover else { return }
        let directories = [home, "/var/lib/rabbitmq", "/opt/bitnami/rabbitmq/.rabbitmq"].compactMap(\.self)
        let cookieFiles = directories.map { $0 + "/.erlang.cookie" }.compactMap { path in
            (try? file(path).get()).map { ImportedSetting("cluster.secret", PasswordText.value($0), origin: path) }
        }
        if let cookie = merged.cookie ?? cookieFiles.first { merged.add([cookie], precedence: .keys) }
    }
}
