import ArgumentParser
import LocalCluster

struct FaultTarget {
    let node: ClusterNode
    /// `leader` or `follower`, if the user chose the node by its role.
    let role: String?

    var label: String { "\(node.number)" + (role.map { " (\($0))" } ?? "") }
}

/// The queue to which the words `leader` and `follower` refer.
struct RoleOptions: ParsableArguments {
    static let nodeHelp = "The node's number, 'leader' or 'follower'"

    @Option(help: "The queue whose leader or follower is meant. (default: that of 'warren measure', or of the load)")
    var queue: String?

    @Option(help: "The virtual host of that queue.")
    var vhost = "/"

    static func isRole(_ word: String) -> Bool { ["leader", "follower"].contains(word.lowercased()) }

    /// - Parameter excludedNode: a node that `follower` must not resolve to.
    func target(_ word: String, in cluster: Cluster, besides excludedNode: ClusterNode? = nil) async throws
        -> FaultTarget
    {
        guard Self.isRole(word) || word.contains(where: \.isNumber) else {
            throw LocalFailure.failed("expected a node number, not '\(word)'; 'leader' and 'follower' also name a node")
        }
        guard Self.isRole(word) else { return FaultTarget(node: try cluster.member(named: word), role: nil) }
        let (queue, vhost) = try chosenQueue(in: cluster)
        let (leader, followers) = try await cluster.roles(in: queue, vhost: vhost)
        guard word.lowercased() == "follower" else { return FaultTarget(node: leader, role: "leader") }
        guard let follower = followers.first(where: { $0.number != excludedNode?.number }) else {
            throw LocalFailure.failed("queue '\(queue)' has no \(followers.isEmpty ? "" : "other ")running follower")
        }
        return FaultTarget(node: follower, role: "follower")
    }

    private func chosenQueue(in cluster: Cluster) throws -> (name: String, vhost: String) {
        _ = try cluster.requireMembers()
        if let queue { return (queue, vhost) }
        if let measuredQueue = cluster.measurements.filter(\.isOfCluster).compactMap({ measurement in
            measurement.queue.map { ($0, measurement.vhost) }
        }).first {
            return measuredQueue
        }
        guard cluster.load.isRunning else {
            throw LocalFailure.failed("no queue is being measured; name the queue whose node you mean with --queue")
        }
        return (LocalLoad.queue, "/")
    }
}
