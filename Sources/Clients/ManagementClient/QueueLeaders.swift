import ManagementFormat

/// The number of queues that each node leads, and the queues without a leader.
struct QueueLeaders: Sendable {
    let count: Int
    /// The number of led queues, by node name.
    let leads: [String: Int]
    let leaderless: [String]

    init(queues: [QueueSummary], nodes: [NodeStatus]) {
        let running = Set(nodes.filter(\.running).map(\.name))
        count = queues.count
        leads = queues.compactMap(\.leader).reduce(into: [:]) { $0[$1, default: 0] += 1 }
        let withoutLeader = queues.filter { $0.isReplicated && $0.leader.map(running.contains) != true }
        leaderless = withoutLeader.map(\.name).filter { !$0.isEmpty }
    }

    init(_ client: ManagementClient) async throws(ManagementFailure) {
        let answer = try await client.get(["warren", "leaders"])
        var leads: [String: Int] = [:]
        if let leaders = answer["leaders"], case .object(let members) = leaders {
            for node in members.keys { leads[node] = Int(try leaders.required(node)) }
        }
        count = Int(try answer.required("queues"))
        self.leads = leads
        leaderless = (answer["without_leader"]?.array ?? []).map(\.text)
    }
}
