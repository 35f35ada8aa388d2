import ManagementFormat

/// The number of queues that each node leads, and the queues without a leader.
struct QueueLeaders: Sendable {
    let count: Int
    /// By the names of the nodes.
    let leads: [String: Int]
    /// Replicated queues without a leader that runs.
    let leaderless: [String]

    /// - Parameters: the API's whole lists.
    init(queues: [JSON], nodes: [JSON]) {
        let running = Set(nodes.filter { $0["running"]?.bool == true }.compactMap { $0["name"]?.string })
        var leads: [String: Int] = [:]
        var leaderless: [String] = []
        for queue in queues {
            let leader = queue["leader"]?.string
            if let leader { leads[leader, default: 0] += 1 }
            let isLed = leader.map { running.contains($0) } ?? false
            if !isLed, queue.isReplicatedQueue, let name = queue["name"]?.string { leaderless.append(name) }
        }
        count = queues.count
        self.leads = leads
        self.leaderless = leaderless
    }

    private init(_ answer: JSON) {
        var leads: [String: Int] = [:]
        if case .object(let members)? = answer["leaders"] { leads = members.mapValues { Int($0.integer ?? 0) } }
        count = Int(answer["queues"]?.integer ?? 0)
        self.leads = leads
        leaderless = (answer["without_leader"]?.array ?? []).map(\.text)
    }

    /// Asks the API for the sums; a node of an older release for all queues.
    static func ask(_ client: ManagementClient, nodes: [JSON]) async throws(ManagementFailure) -> QueueLeaders {
        if let answer = try await client.getIfThere(["warren", "leaders"]) { return QueueLeaders(answer) }
        return QueueLeaders(queues: try await client.list(["queues"]), nodes: nodes)
    }
}
