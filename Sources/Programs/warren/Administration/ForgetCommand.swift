import ArgumentParser
import Management
import ManagementClient
import ManagementFormat

struct ForgetCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "forget", abstract: "Moves all replicas off a node and removes the node from the cluster.",
        discussion: """
            The node may be running or permanently lost. Its queues first get replicas on other nodes, if there are \
            enough of them. A running node exits once it has been removed. Its data directory can never be used again: \
            delete it before you add the node back.
            """)

    @Argument(help: "The node's name or number.")
    var name: String

    @OptionGroup var removal: ForcedRemoval
    @OptionGroup var wait: MoveWait
    @OptionGroup var connection: NodeOptions

    private struct RemovalProgress {
        var reason = ""
        var movedQueues: Int64 = 0
        var underReplicatedQueues: Int64 = 0
    }

    func run(_ initialClient: ManagementClient) async throws(ManagementFailure) -> Bool {
        let nodes = try await initialClient.listNodes()
        guard let node = nodes.first(where: { $0.isNode(name) }) else {
            printError("there is no node '\(name)' in the cluster")
            return false
        }
        let remainingNodes = nodes.filter { $0.id != node.id || $0.name != node.name }
        let client = try await clientOfRemainingNode(initialClient, without: node, among: remainingNodes)
        var attempts = RemovalProgress()
        var progress = MoveWait.Progress()
        let isDone = try await Polling.wait(seconds: wait.noWait ? 0 : wait.timeout) {
            () async throws(ManagementFailure) in
            if try await remove(client, &attempts) { return true }
            _ = try? await progress.pollMoves(client)
            return false
        }
        guard isDone || !wait.noWait else {
            print("Moving the replicas off node '\(name)'. Repeat this command to remove it from the cluster.")
            return true
        }
        guard isDone else {
            let moves = try await PendingMoves(client, for: nil).map { "; waiting for \($0)" } ?? ""
            printError("node '\(name)' is still in the cluster after \(wait.timeout) s: \(attempts.reason)\(moves)")
            return false
        }
        let displayName = NodeNames(nodes)[node.name]
        let hasStoppedVoting = try await waitUntilNotVoter(of: node.id, client)
        if !hasStoppedVoting {
            printError("\(displayName) still votes on the metadata; if it is running, let it run until it exits")
        }
        if attempts.movedQueues > 0 {
            print("Reassigned the replicas or the leader of \(plural(attempts.movedQueues, "queue")).")
        }
        print("Removed \(displayName) from the cluster. Delete its data directory before you add it again.")
        print(ClusterCommand.membershipSummary(remainingNodes))
        if attempts.underReplicatedQueues > 0 {
            try await reportMissingReplicas(attempts.underReplicatedQueues, client, among: remainingNodes)
        }
        return hasStoppedVoting
    }

    /// Returns a client of a remaining node, if one answers, because the removed node may exit before it responds.
    private func clientOfRemainingNode(
        _ client: ManagementClient, without node: NodeStatus, among remainingNodes: [NodeStatus]
    ) async throws(ManagementFailure) -> ManagementClient {
        guard try await client.overview().node == node.name else { return client }
        for other in remainingNodes where other.running {
            let address = other.management_address
            guard let probeClient = await client.client(for: address, silenceLimit: .seconds(1)),
                (try? await probeClient.overview())?.node == other.name
            else { continue }
            return await client.client(for: address, silenceLimit: ManagementClient.silenceLimit) ?? client
        }
        return client
    }

    /// Removes the node if it has no replicas, and otherwise moves them. Returns whether the node is removed.
    private func remove(_ client: ManagementClient, _ attempts: inout RemovalProgress) async throws(ManagementFailure)
        -> Bool
    {
        do {
            try await client.delete(["nodes", name])
            return true
        } catch .refused(status: 404, _) {
            // The removed node exited before it responded, and the next node no longer knows it.
            return true
        } catch {
            // Status 400 means that the node cannot be removed yet, usually because it still has replicas.
            guard case .refused(400, let text) = error else { throw error }
            attempts.reason = text
        }
        // Each request keeps new queues off the node for a while, and moves the replicas that are already there.
        let plan = try await client.post(
            ["rebalance", "queues"], ["without": [.string(name)], "departing": .bool(true)], query: removal.query)
        attempts.movedQueues += try plan.required("queues")
        attempts.underReplicatedQueues = try plan.required("short")
        return false
    }

    /// Waits until the node no longer votes. Stopping several removed voters could cost the metadata its majority.
    private func waitUntilNotVoter(of id: UInt16?, _ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        try await Polling.wait(seconds: 30) { () async throws(ManagementFailure) in
            // The node that was asked may be the removed one, which exits.
            let nodes = (try? await client.listNodes()) ?? []
            return !nodes.contains { $0.id == id && $0.metadata_voter == true }
        }
    }

    /// Assigns the missing replicas to the nodes that are down, without waiting for nodes that may never return.
    private func reportMissingReplicas(
        _ count: Int64, _ client: ManagementClient, among nodes: [NodeStatus]
    ) async throws(ManagementFailure) {
        let downNodes = nodes.filter { !$0.running }.map(\.name)
        let answer = downNodes.isEmpty ? nil : try? await client.post(["warren", "moves", "reserve"])
        let plan = try? answer?.decoded(as: RebalanceResult.self)
        if let reservedCount = plan?.queues, reservedCount > 0 {
            let names = NodeNames(nodes).list(downNodes)
            print("The missing replicas of \(plural(reservedCount, "queue")) are copied once \(names) can be reached.")
        }
        let underReplicatedCount = plan?.short ?? Int(count)
        if underReplicatedCount > 0 {
            print("Too few nodes remain to fully replicate \(plural(underReplicatedCount, "queue")).")
        }
    }
}
