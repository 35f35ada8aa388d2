import Glibc
import Primitives

/// Whether the nodes of a cluster talk through the relay. A cluster keeps its mode until the user changes it.
package enum RelayMode: Equatable, Sendable {
    case off
    /// The latency is in milliseconds, in each direction.
    case on(latency: UInt32)

    package var latency: UInt32? { if case .on(let latency) = self { latency } else { nil } }
}

/// Starts and configures a cluster's relay. All settings are files, so a restarted relay finds them again.
package struct RelayControl {
    struct Reload: Codable {}

    private static let setting = "cluster.bind_port"

    private let cluster: Cluster
    private let directory: String

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        directory = cluster.directory + "/relay"
    }

    var process: BackgroundProcess { BackgroundProcess(name: "the relay", stem: directory + "/relay") }
    var socket: RequestSocket { RequestSocket(directory: directory) }

    private func reload() throws(LocalFailure) {
        try Files.exclusively(in: directory) { () throws(LocalFailure) in
            if !process.isRunning { try process.start(["local", "relay"], in: cluster) }
        }
        let errors: [String] = try socket.ask(Reload(), of: process)
        if let error = errors.first { throw .failed("the relay has failed: \(error)") }
    }

    // MARK: The mode

    package var mode: RelayMode {
        Files.text(directory + "/mode").flatMap { UInt32($0) }.map { .on(latency: $0) } ?? .off
    }

    /// Each node applies the mode when it next starts. A new latency applies at once.
    func setMode(_ mode: RelayMode) throws(LocalFailure) {
        guard let latency = mode.latency else { return try Files.remove(directory + "/mode") }
        try Files.makeDirectory(directory)
        try Files.write("\(latency)", to: directory + "/mode")
        if process.isRunning { try reload() }
    }

    var relayedNodes: [Int] { Cluster.numbers(in: directory) }

    func hasPort(of node: ClusterNode) -> Bool { relayedNodes.contains(node.number) }

    /// Assigns a stopped node's peer port to the relay or to the node, and returns the server's arguments.
    func settings(forStarting node: ClusterNode) throws(LocalFailure) -> [String] {
        let marker = "\(directory)/node-\(node.number)"
        guard mode != .off else {
            guard hasPort(of: node) else { return [] }
            try Files.remove(marker)
            if cluster.members.contains(where: { hasPort(of: $0) && $0.isRunning }) { try reload() } else { try stop() }
            return []
        }
        try PortCheck(cluster).runForRelay(of: node)
        try Files.write("", to: marker)
        try reload()
        return ["--set", "\(RelayControl.setting)=\(cluster.ports[.behindRelay, node.number])"]
    }

    /// The running nodes that were started with other modes of the relay or the client relay.
    func nodesToRestart(isOn: Bool, forClients: Bool) -> [ClusterNode] {
        let clients = ClientRelayControl(cluster)
        return cluster.members.filter {
            $0.isRunning && (hasPort(of: $0) != isOn || clients.hasPorts(of: $0) != forClients)
        }
    }

    private func requireNonePaused() throws(LocalFailure) {
        guard let paused = cluster.members.first(where: { $0.process?.isPaused == true }) else { return }
        throw .failed("the relay needs a restart of the nodes, but node \(paused.number) is paused")
    }

    /// Restarts the running nodes that were started with other relay modes, one at a time.
    func restartNodesForMode(isQuiet: Bool = false) async throws(LocalFailure) {
        let isOn = mode != .off
        let clients = ClientRelayControl(cluster)
        let nodes = nodesToRestart(isOn: isOn, forClients: clients.isOn)
        guard !nodes.isEmpty else { return }
        try requireNonePaused()
        var modeDescription = "\(clients.isOn ? "with" : "without") the client relay"
        if nodes.contains(where: { hasPort(of: $0) != isOn }) {
            modeDescription =
                isOn ? "with the relay, which stays until \(Invocation.local("up --no-relay"))" : "without the relay"
        }
        if !isQuiet { Output.warn("restarting the nodes one at a time \(modeDescription)") }
        let toleratesRestart = cluster.members.count > 2 && cluster.members.allSatisfy(\.isRunning)
        for node in nodes {
            try node.stop()
            if toleratesRestart { try await node.start() } else { try node.launch() }
        }
        let running = cluster.members.filter(\.isRunning)
        for node in running where running.count >= majority(of: cluster.members.count) {
            _ = try await node.waitUntilReady()
        }
    }

    /// Makes sure that all traffic between the nodes passes the relay.
    package func insert(isQuiet: Bool = false) async throws(LocalFailure) {
        var check = PortCheck(cluster)
        check.usesRelay = true
        try check.run(for: nodesToRestart(isOn: true, forClients: check.usesClientRelay))
        if mode == .off {
            // Check stopped nodes too, because the mode applies to every later start.
            for node in cluster.members { try check.runForRelay(of: node) }
            try requireNonePaused()
            try setMode(.on(latency: 0))
        }
        try await restartNodesForMode(isQuiet: isQuiet)
    }

    /// - Returns: whether the relay had exited although nodes depend on it.
    @discardableResult
    func restartIfNeeded() throws(LocalFailure) -> Bool {
        guard !process.isRunning, cluster.members.contains(where: { hasPort(of: $0) && $0.isRunning }) else {
            return false
        }
        try reload()
        return true
    }

    /// Stops the relay once no node uses it. The mode is kept.
    func stop() throws(LocalFailure) { try stop(keepingMode: true) }

    func delete() throws(LocalFailure) { try stop(keepingMode: false) }

    /// Deletes only the relay's own files, because the user may have other files in `relay`.
    private func stop(keepingMode: Bool) throws(LocalFailure) {
        try process.stop()
        let markers = relayedNodes.map { "\(directory)/node-\($0)" }
        for file in markers + ruleFiles + [process.log, socket.path] + (keepingMode ? [] : [directory + "/mode"]) {
            unlink(file)
        }
        rmdir(directory)
    }

    // MARK: Faults

    private var ruleFiles: [String] {
        Files.names(in: directory).filter { $0.hasPrefix("rule-") }.map { "\(directory)/\($0)" }
    }

    private func file(ofRule name: String) -> String {
        "\(directory)/rule-" + name.map { $0 == "/" || $0 == " " ? "-" : $0 }
    }

    var faults: [Direction: NetworkCondition] { NetworkCondition.parse(ruleFiles.compactMap(Files.text).joined()) }

    /// Returns when the rule is in effect. It replaces an earlier one of the same name.
    func set(_ condition: NetworkCondition, on directions: [Direction], name: String) throws(LocalFailure) {
        try Files.write(directions.map(condition.line).joined(), to: file(ofRule: name))
        try reload()
    }

    func remove(_ name: String) throws(LocalFailure) {
        try Files.remove(file(ofRule: name))
        if process.isRunning { try reload() }
    }

    package func delay(_ scope: NetworkScope, by condition: NetworkCondition) throws(LocalFailure) {
        try set(condition, on: scope.directions, name: "delay \(scope.name)")
    }

    package func endDelay(of scope: NetworkScope) throws(LocalFailure) { try remove("delay \(scope.name)") }

    package var hasDelays: Bool { ruleFiles.contains { $0.hasPrefix(file(ofRule: "delay ")) } }

    /// Ends all delays and losses, whatever their scopes.
    package func endDelays() throws(LocalFailure) {
        for rule in ruleFiles where rule.hasPrefix(file(ofRule: "delay ")) { try Files.remove(rule) }
        if process.isRunning { try reload() }
    }

    /// Removes this traffic from every cut, and leaves the rest of each cut in effect.
    package func reconnect(_ scope: NetworkScope) throws(LocalFailure) {
        guard !PacketFilter(cluster).faults.keys.contains(where: scope.directions.contains) else {
            throw .failed("this connection is cut in the packet filter; \(Invocation.chaos("heal")) restores it")
        }
        for rule in ruleFiles where rule.hasPrefix(file(ofRule: "cut ")) {
            let rest = NetworkCondition.parse(Files.text(rule) ?? "").filter { !scope.directions.contains($0.key) }
            let text = rest.map { $0.value.line(for: $0.key) }.joined()
            if rest.isEmpty { try Files.remove(rule) } else { try Files.write(text, to: rule) }
        }
        if process.isRunning { try reload() }
    }

    /// - Returns: the number of rules.
    @discardableResult
    func removeAll() throws(LocalFailure) -> Int {
        let files = ruleFiles
        for file in files { try Files.remove(file) }
        if !files.isEmpty && process.isRunning { try reload() }
        return files.count
    }
}
