import ManagementClient
import ManagementFormat
import Primitives

// Membership and leadership, as the nodes' HTTP API reports them.
extension Cluster {
    func client(of nodes: [ClusterNode], timeout seconds: Int) -> ManagementClient {
        // Only the scripts use `WARREN_TOKEN`. Under `warren local`, it may be meant for another cluster.
        let token = Invocation.script == nil ? nil : Invocation.variable("WARREN_TOKEN")
        return ManagementClient(
            nodes: nodes.compactMap { NodeAddress($0.httpURL) }, user: "guest", password: "guest",
            token: token?.split(whereSeparator: \.isWhitespace).first.map(String.init), silenceLimit: .seconds(seconds))
    }

    /// Asks a running node for the members, and records which nodes `warren cluster forget` has removed.
    package func refreshMembership() async throws(LocalFailure) {
        for member in members {
            guard let process = member.process, !process.isPaused else { continue }
            let rows = await member.listNodes()
            var numbers = Set(rows.compactMap { $0["id"]?.integer }.map(Int.init))
            if numbers == Set(members.map(\.number)) { return }
            // Do not trust a node of another cluster at this address, or an unready one, whose members may be stale.
            guard rows.contains(where: { $0["os_pid"]?.text == "\(process.id)" }),
                await member.notReadyReason(timeout: 3) == nil
            else { continue }
            numbers = await member.memberNumbers()
            guard !numbers.isEmpty else { continue }
            for node in configuredNodes {
                // A running node that is not a member is about to join or to exit, so wait up to two seconds.
                for _ in 0..<20 where !numbers.contains(node.number) && node.isRunning {
                    try Interruption.wait(.milliseconds(100))
                    numbers.formUnion(await member.memberNumbers())
                }
                if numbers.contains(node.number) {
                    try Files.remove(node.removalFile)
                } else if !node.isRunning {
                    try Files.write("", to: node.removalFile)
                }
            }
            return
        }
    }

    /// Returns the running node that leads a queue. The name `amq.mqtt-store` stands for the virtual host's MQTT store.
    package func leader(of queue: String, vhost: String, warns: Bool = true) async throws(LocalFailure) -> ClusterNode {
        let client = client(of: try requireMembers(), timeout: 600)
        if let caveat = await client.preferMajority(), warns { Output.warn(caveat) }
        guard let leader = node(called: try await describe(queue, vhost: vhost, through: client).leader) else {
            throw noLeader(of: queue)
        }
        guard leader.isRunning else {
            throw .failed("node \(leader.number), the last known leader of '\(queue)', is not running")
        }
        return leader
    }

    /// Returns a queue's leader and its running followers, waiting for an election in progress.
    package func roles(
        in queue: String, vhost: String
    ) async throws(LocalFailure) -> (leader: ClusterNode, followers: [ClusterNode]) {
        let deadline = Instant.current + .seconds(10)
        while true {
            let running = try requireMembers().filter { $0.state == .running }
            guard !running.isEmpty else { throw noLeader(of: queue) }
            let client = client(of: running, timeout: 10)
            _ = await client.preferMajority()
            let description = try await describe(queue, vhost: vhost, through: client)
            if let leader = node(called: description.leader), leader.state == .running {
                let replicas = description.members?.compactMap { node(called: $0)?.number }
                return (leader, running.filter { $0.number != leader.number && replicas?.contains($0.number) != false })
            }
            guard Instant.current < deadline, running.count >= majority(of: members.count) else {
                throw noLeader(of: queue)
            }
            try Interruption.wait(.milliseconds(50))
        }
    }

    /// An MQTT store reports its leader and members as a queue does.
    private func describe(
        _ queue: String, vhost: String, through client: ManagementClient
    ) async throws(LocalFailure) -> QueueSummary {
        let path = queue == "amq.mqtt-store" ? ["warren", "mqtt", vhost] : ["queues", vhost, queue]
        do {
            return QueueSummary(json: try await client.get(path))
        } catch {
            guard case .refused(404, _) = error else { throw .failed(error.description) }
            throw .failed("there is no queue '\(queue)' in virtual host '\(vhost)'")
        }
    }

    private func node(called name: String?) -> ClusterNode? {
        guard let name, name.hasPrefix("warren-") else { return nil }
        return Int(name.dropFirst(7).prefix { $0 != "@" }).map(node)
    }

    private func noLeader(of queue: String) -> LocalFailure {
        let hint = members.allSatisfy(\.isRunning) ? "" : "; \(Invocation.chaos("heal")) restarts killed nodes"
        return .failed("queue '\(queue)' has no leader\(hint)")
    }
}

extension ClusterNode {
    /// Empty if the node does not answer.
    fileprivate func listNodes() async -> [JSON] { (try? await client(timeout: 3).get(["nodes"]))?.array ?? [] }

    fileprivate func memberNumbers() async -> Set<Int> {
        Set(await listNodes().compactMap { $0["id"]?.integer }.map(Int.init))
    }

    /// Waits for up to a minute until no queue would lose its majority without this node.
    ///
    /// - Returns: nil on success, and otherwise why the node is still needed.
    func awaitNotQuorumCritical() async throws(LocalFailure) -> String? {
        let deadline = Instant.current + .seconds(60)
        while true {
            let healthCheck: (isOk: Bool, reason: String)
            do { healthCheck = try await client(timeout: 60).check(["node-is-quorum-critical"]) } catch {
                return error.description
            }
            if healthCheck.isOk { return nil }
            guard Instant.current < deadline else { return healthCheck.reason }
            try Interruption.wait(.milliseconds(100))
        }
    }

    /// Restarts the node while the cluster keeps serving.
    package func restartSafely() async throws(LocalFailure) {
        if let reason = try await awaitNotQuorumCritical() {
            throw .failed("cannot restart node \(number) safely: \(reason); the remaining nodes were not restarted")
        }
        try stop()
        try await start()
    }
}
