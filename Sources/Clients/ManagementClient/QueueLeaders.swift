import ManagementFormat

extension QueueLeaders {
    init(queues: [QueueSummary], nodes: [NodeStatus]) {
        let running = Set(nodes.filter(\.running).map(\.name))
        let withoutLeader = queues.filter { $0.isReplicated && $0.leader.map(running.contains) != true }
        self.init(queues: queues.count, leaderless: withoutLeader.map(\.name).filter { !$0.isEmpty })
        leaders = queues.compactMap(\.leader).reduce(into: [:]) { $0[$1, default: 0] += 1 }
    }
}
