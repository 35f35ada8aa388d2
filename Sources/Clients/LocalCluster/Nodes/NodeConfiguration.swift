/// Writes the configuration files of a local cluster, and reads the ports back from them.
struct NodeConfiguration {
    struct Listener {
        let service: Ports.Service
        let key: String
        /// The protocol's name in the startup summary; nil for the listeners without which a node does not start.
        var title: String?

        /// A listener for WebSockets or HTTP has separate keys for its address and its port.
        var addressKey: String? { key.hasSuffix(".port") ? key.dropLast(4) + "ip" : nil }
    }

    static let listeners = [
        Listener(service: .amqp, key: "listeners.tcp.default"),
        Listener(service: .amqps, key: "listeners.ssl.default"),
        Listener(service: .http, key: "management.tcp.port"),
        Listener(service: .mqtt, key: "mqtt.listeners.tcp.1", title: "MQTT"),
        Listener(service: .mqttTLS, key: "mqtt.listeners.ssl.1", title: "MQTT over TLS"),
        Listener(service: .webMQTT, key: "web_mqtt.tcp.port", title: "MQTT over WebSocket"),
        Listener(service: .stomp, key: "stomp.listeners.tcp.1", title: "STOMP"),
        Listener(service: .stompTLS, key: "stomp.listeners.ssl.1", title: "STOMP over TLS"),
        Listener(service: .webSTOMP, key: "web_stomp.tcp.port", title: "STOMP over WebSocket"),
        Listener(service: .webAMQP, key: "web_amqp.tcp.port", title: "AMQP over WebSocket"),
        Listener(service: .stream, key: "stream.listeners.tcp.1", title: "Streams"),
        Listener(service: .streamTLS, key: "stream.listeners.ssl.1", title: "Streams over TLS"),
    ]

    private static let memberKey = "cluster_formation.classic_config.nodes."

    private let cluster: Cluster
    /// The user's own lines, which are appended to each file.
    private let extra: [UInt8]

    init(_ cluster: Cluster, extra: [UInt8] = []) {
        self.cluster = cluster
        self.extra = extra
    }

    func memberLine(_ node: Int) -> String {
        "\(NodeConfiguration.memberKey)\(node) = warren-\(node)@127.0.0.\(node):\(cluster.ports[.peer, node])"
    }

    func contents(for node: ClusterNode, members: [Int]) -> [UInt8] {
        var lines = ["node.name = warren-\(node.number)", "data_dir = \(quoted(node.data))"]
        for listener in NodeConfiguration.listeners {
            if let key = listener.addressKey {
                lines += ["\(key) = 127.0.0.1", "\(listener.key) = \(cluster.ports[listener.service, node.number])"]
            } else {
                lines.append("\(listener.key) = \(node.address(listener.service))")
            }
        }
        let secrets = ClusterSecrets(cluster)
        lines += [
            "ssl_options.certfile = \(quoted(secrets.certificate))", "ssl_options.keyfile = \(quoted(secrets.key))",
            "cluster_name = local", "cluster.secret_file = \(quoted(secrets.peerSecret))",
        ]
        // The nodes share this machine's cores.
        lines += ["event_loops = 1", "shards = 1"]
        if members.count > 7 {
            // With the defaults, each node would preallocate 128 MiB and assume that it has most of the memory.
            lines += ["segment_size = 8MiB", "vm_memory_high_watermark = \(Double(100 / members.count) / 100)"]
        }
        if let zone = cluster.assignedZone(of: node.number) { lines.append("\(Zone.key) = \(zone)") }
        return Array((lines + members.map(memberLine)).map { $0 + "\n" }.joined().utf8) + extra
    }

    /// Quotes a path only if necessary, because users and scripts read these lines.
    private func quoted(_ path: String) -> String { path.contains("#") ? "'\(path)'" : path }

    /// Fails if the server would refuse the user's lines, before they can keep a node from restarting.
    func checkExtra(from file: String, for node: ClusterNode, members: [Int]) throws(LocalFailure) {
        let draftFile = cluster.directory + "/checked.conf"
        let contents = contents(for: node, members: members)
        // Skip the check on a full disk, so that it cannot prevent the deletion that frees the space.
        guard (try? Files.write(contents, to: draftFile, mode: 0o600)) != nil else { return }
        defer { try? Files.remove(draftFile) }
        var check = Subprocess([cluster.executable, "config", "check", "--config", draftFile])
        check.environment = cluster.environmentOfNodes
        let result = try check.run()
        let location = "error: \(draftFile):"
        let offset = contents.dropLast(extra.count).count { $0 == UInt8(ascii: "\n") }
        for line in result.output.split(separator: "\n") where result.status != 0 && line.hasPrefix(location) {
            let rest = line.dropFirst(location.count)
            guard let number = Int(rest.prefix(while: \.isNumber)), number > offset else { continue }
            throw .failed("\(file):\(number - offset)\(rest.drop(while: \.isNumber))")
        }
    }

    func write(for node: ClusterNode, members: [Int]) throws(LocalFailure) {
        try NodeDirectory(node: node).create()
        try Files.write(contents(for: node, members: members), to: node.configuration)
    }

    /// Adds a member to a node's file, which the user may have edited.
    func add(member: Int, to node: ClusterNode) throws(LocalFailure) {
        let contents = Files.bytes(node.configuration) ?? []
        let line = Array(memberLine(member).utf8)
        let newline = UInt8(ascii: "\n")
        guard !contents.split(separator: newline).contains(line[...]) else { return }
        try Files.write(
            contents + (contents.last == newline ? [] : [newline]) + line + [newline], to: node.configuration)
    }

    /// Replaces the zone in a node's file, which the user may have edited.
    func set(zone: String, of node: ClusterNode) throws(LocalFailure) {
        let newline = UInt8(ascii: "\n")
        let keptLines = (Files.bytes(node.configuration) ?? []).split(
            separator: newline, omittingEmptySubsequences: false
        )
        .filter { NodeConfiguration.value(Zone.key, in: Array($0)) == nil }
        let line = Array("\(Zone.key) = \(zone)\n".utf8)
        try Files.write(line + Array(keptLines.joined(separator: [newline])), to: node.configuration)
    }

    /// The keys that the user has added, which follow the list of members. Their values may be secrets.
    static func ownKeys(in contents: [UInt8]) -> [String] {
        let lines = String(decoding: contents, as: UTF8.self).split(whereSeparator: \.isNewline)
        return lines.drop { !$0.hasPrefix(memberKey) }.filter { !$0.hasPrefix(memberKey) }.compactMap { line in
            let key = line.prefix { $0 != "=" }.filter { !$0.isWhitespace }
            return key.isEmpty || key.hasPrefix("#") || !line.contains("=") ? nil : String(key)
        }
    }

    /// The port in the last line with this key; nil if there is no such line, or if it has no port.
    static func port(_ key: String, in contents: [UInt8]) -> Int? {
        value(key, in: contents)?.split(separator: ":").last.flatMap { UInt16($0) }.map(Int.init)
    }

    /// The first word of the value in the last line with this key.
    static func value(_ key: String, in contents: [UInt8]) -> String? {
        for line in String(decoding: contents, as: UTF8.self).split(whereSeparator: \.isNewline).reversed() {
            let parts = line.split(separator: "=", maxSplits: 1).map { $0.split(whereSeparator: \.isWhitespace) }
            guard parts.count == 2, parts[0] == [key[...]] else { continue }
            return parts[1].first.map(String.init)
        }
        return nil
    }

    /// Derives the ports from the first HTTP port, because the user may change peer ports. Nil if there is no cluster.
    static func ports(ofClusterIn directory: String) -> Ports? {
        for node in Cluster.numbers(in: directory) {
            guard let contents = Files.bytes("\(directory)/node-\(node)/warren.conf"),
                let port = contents.split(separator: UInt8(ascii: "\n"))
                    .compactMap({ NodeConfiguration.port("management.tcp.port", in: Array($0)) }).first
            else { continue }
            let offset = port - Ports(offset: 0)[.http, node]
            if Ports.offsets.contains(offset) { return Ports(offset: offset) }
        }
        return nil
    }
}
