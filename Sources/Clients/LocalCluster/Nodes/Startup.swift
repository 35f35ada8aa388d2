/// Creates or grows a local cluster, and starts its nodes.
package struct Startup {
    private static let defaultSize = 3

    /// The number of nodes; nil for the current number, or three for a new cluster.
    package var size: Int?
    /// The number of zones; nil leaves the zones as they are.
    package var zones: Int?
    /// A file whose lines are added to every node's configuration.
    package var extraFile: String?
    /// Nil leaves the relay as it is.
    package var relay: RelayMode?
    /// Nil leaves the client relay as it is.
    package var relaysClients: Bool?
    /// Deletes the existing cluster first.
    package var isFresh = false

    package init() {}

    /// - Returns: the cluster, whose ports are the requested ones if it is new.
    package func run(on existing: Cluster) async throws(LocalFailure) -> Cluster {
        try existing.requireExecutable()
        var extra: [UInt8] = []
        if let extraFile {
            guard let contents = Files.bytes(extraFile) else { throw .failed("cannot read \(extraFile)") }
            extra = contents
        }
        try checkSize(of: existing)
        var cluster = existing
        if isFresh {
            // For the scripts, an unset `WARREN_PORT_OFFSET` means the default ports.
            let ports = try Cluster.requestedPorts() ?? (Invocation.script == nil ? existing.ports : Ports(offset: 0))
            cluster = existing.successor(on: ports)
        }
        let configuration = NodeConfiguration(cluster, extra: extra)
        if isFresh {
            try checkReplacement(cluster, configuration)
            try await Shutdown(existing).delete(nextSize: size ?? Startup.defaultSize)
        }
        try await start(cluster, configuration)
        return cluster
    }

    /// Fails before the existing cluster is deleted if the new one could not start.
    private func checkReplacement(_ cluster: Cluster, _ configuration: NodeConfiguration) throws(LocalFailure) {
        var check = PortCheck(cluster)
        check.size = size ?? Startup.defaultSize
        check.usesRelay = relay?.latency != nil
        check.usesClientRelay = relaysClients == true
        check.replacesCluster = true
        let numbers = Array(1...check.size)
        for node in numbers.map(cluster.node) {
            try check.run(for: node, contents: configuration.contents(for: node, members: []))
        }
        guard let extraFile, cluster.exists else { return }
        try configuration.checkExtra(from: extraFile, for: cluster.node(1), members: numbers)
    }

    /// Fails before anything is deleted or written.
    private func checkSize(of existing: Cluster) throws(LocalFailure) {
        let nodes = size ?? (isFresh || existing.members.isEmpty ? Startup.defaultSize : existing.members.count)
        if let zones, zones > nodes { throw .failed("\(zones) zones need at least \(zones) nodes, not \(nodes)") }
    }

    private func assignZones(in cluster: Cluster, _ configuration: NodeConfiguration) throws(LocalFailure) {
        guard let zones else { return }
        try Files.write("\(zones)\n", to: cluster.zoneCountFile)
        for node in cluster.members {
            guard let zone = cluster.assignedZone(of: node.number), zone != node.zone else { continue }
            try configuration.set(zone: zone, of: node)
            if node.isRunning { Output.warn("node \(node.number) is running; it moves to \(zone) when it restarts") }
        }
    }

    private func start(_ cluster: Cluster, _ configuration: NodeConfiguration) async throws(LocalFailure) {
        try await cluster.refreshMembership()
        var oldMembers = Set(cluster.members.map(\.number))
        if let size, oldMembers.count > size {
            throw .failed(
                "the cluster has \(oldMembers.count) nodes; start it without --nodes and remove one with 'warren "
                    + "cluster forget N', or use --fresh to delete it and create one with \(size)")
        }
        if let requested = try Cluster.requestedPorts(), requested.offset != cluster.ports.offset {
            Output.warn("the cluster keeps its port offset of \(cluster.ports.offset); --fresh replaces the cluster")
        }
        let target = size ?? (oldMembers.isEmpty ? Startup.defaultSize : 0)
        for node in newNumbers(in: cluster, size: target).map(cluster.node) where node.isRemoved {
            try node.disk.checkDeletion()
        }
        try checkPorts(of: cluster, size: target, configuration)
        try ClusterSecrets(cluster).createIfMissing()
        let numbers = cluster.members.map(\.number) + newNumbers(in: cluster, size: target)
        if let extraFile, let first = numbers.first {
            try configuration.checkExtra(from: extraFile, for: cluster.node(first), members: numbers)
        }
        if let relay { try RelayControl(cluster).setMode(relay) }
        if let relaysClients { try ClientRelayControl(cluster).setMode(isOn: relaysClients) }
        try assignZones(in: cluster, configuration)
        oldMembers.subtract(try grow(cluster, to: target, configuration))
        if let extraFile {
            for node in cluster.members {
                try configuration.write(for: node, members: cluster.members.map(\.number))
                guard node.isRunning else { continue }
                Output.warn("node \(node.number) is running; \(extraFile) takes effect when it restarts")
            }
        }
        try await startMembers(of: cluster, oldMembers: oldMembers)
        if !(try grow(cluster, to: target, configuration)).isEmpty {
            try await startMembers(of: cluster, oldMembers: [])
        }
        try await RelayControl(cluster).restartNodesForMode()
    }

    /// New nodes take the lowest free numbers.
    private func newNumbers(in cluster: Cluster, size: Int) -> [Int] {
        let members = cluster.members.map(\.number)
        return Array(Cluster.sizes.filter { !members.contains($0) }.prefix(max(0, size - members.count)))
    }

    /// Configures new nodes, and returns their numbers.
    private func grow(_ cluster: Cluster, to size: Int, _ configuration: NodeConfiguration) throws(LocalFailure)
        -> [Int]
    {
        let members = cluster.members
        let added = newNumbers(in: cluster, size: size)
        for node in added.map(cluster.node) {
            if node.isRemoved {
                Output.say(
                    "Node \(node.number) was removed from the cluster. "
                        + "Deleting its old data and adding it as a new node."
                )
                try NodeDirectory(node: node).delete()
            }
            try configuration.write(for: node, members: members.map(\.number) + added)
            // Without a peer in its configuration, the node would form a second cluster after losing its disk.
            if members.count == 1 { try configuration.add(member: node.number, to: members[0]) }
        }
        return added
    }

    /// Starts all members before waiting for any, because each needs a majority to become ready.
    ///
    /// - Parameter oldMembers: the nodes that may have been removed while they were down. Any other exit is a failure.
    private func startMembers(of cluster: Cluster, oldMembers: Set<Int>) async throws(LocalFailure) {
        let members = cluster.members
        // If all nodes are down, any recorded faults are left over from before a reboot.
        if !members.contains(where: \.isRunning) {
            try RelayControl(cluster).removeAll()
            try SyncTime(cluster).end()
        }
        try RelayControl(cluster).restartIfNeeded()
        for node in members where !node.isRunning { try node.launch() }
        for node in members where node.process?.isPaused == true {
            Output.warn("waiting for node \(node.number), which is paused; \(Invocation.chaos("heal")) resumes it")
        }
        var exited: [(node: ClusterNode, failure: LocalFailure)] = []
        for node in members {
            do {
                if let remark = try await node.waitUntilReady() { Output.warn(remark) }
            } catch {
                guard node.isRunning || !oldMembers.contains(node.number) else {
                    exited.append((node, error))
                    continue
                }
                for earlier in exited { Output.report(earlier.failure) }
                throw error
            }
        }
        // A node that was removed while it was down exits as soon as it reaches its former peers.
        if !exited.isEmpty { try await cluster.refreshMembership() }
        if let first = exited.first(where: { !$0.node.isRemoved }) { throw first.failure }
    }

    /// Fails before anything is created if a node could not start, and warns if it would lack another protocol.
    private func checkPorts(of cluster: Cluster, size: Int, _ configuration: NodeConfiguration) throws(LocalFailure) {
        let members = cluster.members
        let added = newNumbers(in: cluster, size: size)
        let nodesToStart = members.filter { !$0.isRunning } + added.map(cluster.node)
        for node in nodesToStart { try node.awaitRelease() }
        var check = PortCheck(cluster)
        check.size = members.count + added.count
        if let relay { check.usesRelay = relay != .off }
        if let relaysClients { check.usesClientRelay = relaysClients }
        let restartingNodes = RelayControl(cluster).nodesToRestart(
            isOn: check.usesRelay, forClients: check.usesClientRelay)
        var takenPorts: [String] = []
        for node in nodesToStart + restartingNodes {
            let keepsConfiguration = extraFile == nil && !added.contains(node.number)
            let contents =
                keepsConfiguration
                ? Files.bytes(node.configuration) ?? [] : configuration.contents(for: node, members: [])
            try check.run(for: node, contents: contents)
            takenPorts += check.missingProtocols(of: node, contents: contents)
        }
        guard !takenPorts.isEmpty else { return }
        Output.warn("starting without the ports that are taken: \(takenPorts.joined(separator: ", "))\(check.advice)")
    }
}

extension Cluster {
    /// The table of nodes and addresses that is printed after a start.
    package var summary: [String] {
        func row(_ cells: String...) -> String {
            zip(cells, [5, 8, 16, 16, 23, 0]).map { $0 + String(repeating: " ", count: max(0, $1 - $0.count)) }
                .joined(separator: " ")
        }
        let contents = members.map { Files.bytes($0.configuration) ?? [] }
        func ports(_ key: String) -> [Int] { contents.compactMap { NodeConfiguration.port(key, in: $0) } }
        let hasTLS = !ports("listeners.ssl.default").isEmpty
        var lines = [row("node", "pid", "AMQP", "AMQPS", "HTTP", "log")]
        for node in members {
            lines.append(
                row(
                    "\(node.number)", node.processID.map(String.init) ?? "-", node.address(.amqp),
                    hasTLS ? node.address(.amqps) : "-", node.httpURL, Output.short(node.log)))
        }
        for zone in zones {
            lines.append("Nodes in \(zone.name): " + zone.nodes.map { "\($0.number)" }.joined(separator: ", "))
        }
        // A release without AMQP over WebSocket has none of these protocols, although it accepts their keys.
        for listener in NodeConfiguration.listeners where !ports("web_amqp.tcp.port").isEmpty {
            guard let title = listener.title, !ports(listener.key).isEmpty else { continue }
            let label = title + ":" + String(repeating: " ", count: max(0, 22 - title.count))
            lines.append(label + ports(listener.key).map(String.init).joined(separator: ", "))
        }
        if hasTLS {
            lines.append("AMQPS clients must trust the certificate \(Output.short(ClusterSecrets(self).certificate)).")
        }
        if let latency = RelayControl(self).mode.latency {
            let delay = latency > 0 ? ", which delays each message by \(latency) ms" : ""
            lines.append("The nodes talk through the relay\(delay).")
        }
        if ClientRelayControl(self).isOn {
            lines.append("Clients connect through the client relay, which slows them down.")
        }
        let userKeys = members.first.map { NodeConfiguration.ownKeys(in: Files.bytes($0.configuration) ?? []) } ?? []
        if !userKeys.isEmpty {
            lines.append(
                "Settings from --config stay until --fresh or another --config: \(userKeys.joined(separator: ", ")).")
        }
        return lines + ["The cluster is ready."]
    }
}
