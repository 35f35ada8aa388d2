import ManagementClient
import ManagementFormat
import Primitives

// What the nodes know about their cluster.
extension Cluster {
    func client(of nodes: [ClusterNode], timeout seconds: Int) -> ManagementClient {
        // The scripts have always used this variable. For `warren local`, it may be meant for another cluster.
        let token = Invocation.script == nil ? nil : Invocation.variable("WARREN_TOKEN")
        return ManagementClient(
            nodes: nodes.compactMap { NodeAddress($0.httpURL) }, user: "guest", password: "guest",
            token: token?.split(whereSeparator: \.isWhitespace).first.map(String.init), silenceLimit: .seconds(seconds))
    }

    /// Asks a running node for the members, and records which nodes `warren cluster forget` has removed.
    package func refreshMembership() async throws(LocalFailure) {
        for asked in members {
            guard let process = asked.process, !process.isPaused else { continue }
            let rows = await asked.listNodes()
            var numbers = Set(rows.compactMap { $0["id"]?.integer }.map(Int.init))
            if numbers == Set(members.map(\.number)) { return }
            // The address may be another cluster's, and a node that is starting or partitioned may know old members.
            guard rows.contains(where: { $0["os_pid"]?.text == "\(process.id)" }),
                await asked.notReadyReason(timeout: 3) == nil
            else { continue }
            numbers = await asked.memberNumbers()
            guard !numbers.isEmpty else { continue }
            for node in configuredNodes {
                // A process that is not a member is about to join, or about to exit.
                for _ in 0..<20 where !numbers.contains(node.number) && node.isRunning {
                    try Interruption.wait(.milliseconds(100))
                    numbers.formUnion(await asked.memberNumbers())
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
    package func leader(of queue: String, vhost: String) async throws(LocalFailure) -> ClusterNode {
        let client = client(of: try requireMembers(), timeout: 600)
        if let caveat = await client.preferMajority() { Output.warn(caveat) }
        let path = queue == "amq.mqtt-store" ? ["warren", "mqtt", vhost] : ["queues", vhost, queue]
        let name: String
        do {
            name = try await client.get(path)["leader"]?.string ?? ""
        } catch {
            guard case .refused(404, _) = error else { throw .failed(error.description) }
            throw .failed("there is no queue '\(queue)' in virtual host '\(vhost)'")
        }
        guard name.hasPrefix("warren-"), let number = Int(name.dropFirst(7).prefix { $0 != "@" }) else {
            let hint = members.allSatisfy(\.isRunning) ? "" : "; \(Invocation.chaos("heal")) restarts killed nodes"
            throw .failed("queue '\(queue)' has no leader\(hint)")
        }
        guard node(number).isRunning else {
            throw .failed("node \(number), the last known leader of '\(queue)', is not running")
        }
        return node(number)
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
    /// - Returns: nil then, and otherwise the reason.
    func awaitSpareReplicas() async throws(LocalFailure) -> String? {
        let deadline = Instant.current + .seconds(60)
        while true {
            let verdict: (isOk: Bool, reason: String)
            do { verdict = try await client(timeout: 60).check(["node-is-quorum-critical"]) } catch {
                return error.description
            }
            if verdict.isOk { return nil }
            guard Instant.current < deadline else { return verdict.reason }
            try Interruption.wait(.milliseconds(100))
        }
    }

    /// Restarts the node while the cluster keeps serving.
    package func restartSafely() async throws(LocalFailure) {
        if let reason = try await awaitSpareReplicas() {
            throw .failed("cannot restart node \(number) safely: \(reason); the remaining nodes were not restarted")
        }
        try stop()
        try await start()
    }
}
