import Primitives
import Replication
import Topology

/// Cuts one peer link, or two, or all but a ring. Every node must then confirm a publish or block its publisher.
struct LastingCuts: SimulationComponent {
    static let invariant = "nodes answer"
    private static let probeTime = Interval.seconds(5)

    let script: Script
    var simulation: Simulation { script.simulation }

    func runIfDrawn() throws {
        guard simulation.failure == nil, options.leaderKills == 0, options.scenario == nil,
            random.oneIn(simulation.size == 5 ? 1 : 3), simulation.lostNode == nil, health.canSpare([])
        else { return }
        try keepCut(chooseLinks(), members: Array(shuffledNodes().prefix(3)))
    }

    /// Cuts node 4 off from the leader of a queue, with two cuts or with a ring.
    func cutSeveral() throws {
        let cuts = options.seed.isMultiple(of: 2) ? [(1, 4), (2, 5)] : [(1, 4), (4, 2), (2, 5), (5, 3), (3, 1)]
        try keepCut(cuts.map { (NodeID(UInt16($0)), NodeID(UInt16($1))) }, members: [NodeID(1), NodeID(2), NodeID(5)])
    }

    private func keepCut(_ links: [(NodeID, NodeID)], members: [NodeID]) throws {
        let queue = try ScriptedQueue(script, members: members, name: FreshQueues.prefix + "probed")
        try queue.publish(through: members[0])
        // Several cuts can keep a node from the metadata leader. If it is still starting, it then accepts no client.
        if links.count > 1 { try script.wait("all nodes have started") { processes.allSatisfy(\.isAnnounced) } }
        for (a, b) in links {
            simulation.trace.note(a, "stays cut", UInt64(b.rawValue), 0)
            script.cut(a, b)
        }
        simulation.coverage.add(links.count == 1 ? .lastingCut : .severalLastingCuts)
        try script.sleep(.seconds(2))
        if links.count == 1 {
            let limit = .seconds(5) + health.idlePassTime
            simulation.eventually("all nodes serve while a link stays cut", within: limit) { unreachableLeader }
        }
        try probe(queue, mayBlock: links.count > 1)
        try script.require(processes.contains(where: \.isReady), invariant: Self.invariant, "no node is ready")
        for (a, b) in links {
            network.heal(a, b)
            network.heal(b, a)
        }
    }

    private func shuffledNodes() -> [NodeID] { simulation.nodes.map { (random.next(), $0) }.sorted(by: <).map(\.1) }

    private func chooseLinks() -> [(NodeID, NodeID)] {
        let nodes = shuffledNodes()
        switch random.next(below: 3) {
        case 0 where nodes.count >= 5: return [(nodes[0], nodes[1]), (nodes[2], nodes[3])]
        case 1 where nodes.count == 5: return (0..<5).map { (nodes[$0], nodes[($0 + 2) % 5]) }
        default: return [(nodes[0], nodes[1])]
        }
    }

    private var unreachableLeader: String? {
        for group in cluster.expectedGroups where cluster.members(of: group).count >= 3 {
            for process in processes {
                guard let leader = process.shard.leader(of: group).node,
                    leader == process.node || process.shard.isUp(leader) && process.shard.isLinked(leader),
                    simulation.process(leader)?.serves(group) == true
                else { return "\(process.node) reaches no leader of \(group); " + health.states(of: group) }
            }
        }
        return nil
    }

    private func probe(_ queue: ScriptedQueue, mayBlock: Bool) throws {
        var unconfirmedNodes = Set(processes.map(\.node))
        var connections: [NodeID: SimulatedConnection] = [:]
        let deadline = now + Self.probeTime + health.idlePassTime
        while !unconfirmedNodes.isEmpty && now < deadline {
            // A node that is still starting refuses connections, so its client tries again.
            for process in processes where connections[process.node] == nil {
                process.loop(after: .zero) { [node = process.node] in
                    guard connections[node] == nil else { return }
                    connections[node] = process.clients.openConnection()
                    guard let channel = connections[node]?.openChannel() else { return }
                    queue.publisher(on: channel) { _ in unconfirmedNodes.remove(node) }(MessageStamp.size)
                }
            }
            try script.sleep(.milliseconds(50))
            let blockedNodes = unconfirmedNodes.filter { mayBlock && connections[$0]?.isBlocked == true }
            simulation.coverage.add(.blockedProbe, UInt64(blockedNodes.count))
            unconfirmedNodes.subtract(blockedNodes)
        }
        try script.require(
            unconfirmedNodes.isEmpty, invariant: Self.invariant,
            "\(unconfirmedNodes.sorted()) neither confirm nor block; " + health.states(of: queue.group))
    }
}
