import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Replication
import Topology

/// Changes queue and cluster membership: RabbitMQ's routes for quorum queue members and for rebalancing, and
/// `DELETE /api/nodes/{name}`. All are for administrators.
struct Membership {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("queues/quorum/:vhost/:name/status") { _, context in try await status(context) }
        group.post("queues/quorum/:vhost/:name/replicas/add") { request, context in
            let name = try await request.json(context).text(of: "node")
            return try await change(context) { broker, queue in
                let node = try Membership.node(named: name, broker)
                return ((queue.members + [node]).uniqueSorted, queue.preferredLeader)
            }
        }
        group.delete("queues/quorum/:vhost/:name/replicas/delete") { request, context in
            try await remove(try await request.json(context).text(of: "node"), removalCheck(request), context)
        }
        group.post("queues/quorum/:vhost/:name/transfer") { request, context in try await transfer(request, context) }
        group.post("queues/quorum/replicas/on/:node/grow") { request, context in
            try await grow(on: try context.part("node"), try await request.json(context), context.principal)
        }
        group.delete("queues/quorum/replicas/on/:node/shrink") { request, context in
            try await shrink(on: try context.part("node"), removalCheck(request), context.principal)
        }
        group.post("rebalance/queues") { request, context in
            let body = try await request.json(context)
            let excludedNames = body["without"]?.array?.compactMap(\.string) ?? []
            try context.principal.checkAdministrator()
            let isDeparture = body["departing"]?.bool == true
            if isDeparture { try await checkDepartures(of: excludedNames) }
            let count = try await rebalance(without: excludedNames, removalCheck(request))
            if isDeparture { try await recordDepartures(of: excludedNames) }
            return count
        }
        group.post("warren/moves/reserve") { _, context in
            try context.principal.checkAdministrator()
            return try await reserve()
        }
        group.delete("nodes/:name") { _, context in
            try context.principal.checkAdministrator()
            let name = try context.part("name")
            try await view.propose { broker in
                let node = try Membership.node(named: name, broker)
                guard let directoryID = broker.mainShard.registeredDirectory(of: node) else {
                    throw HTTPError(.notFound)
                }
                return .forgetNode(node, directoryID)
            }.check()
            return Response(status: .noContent)
        }
    }

    private func removalCheck(_ request: Request) -> RemovalCheck {
        RemovalCheck(view: view, isForced: request.query["force"] == "true")
    }

    // MARK: One queue

    private typealias Members = (members: [NodeID], leader: NodeID)

    private func change(
        _ context: ManagementContext,
        _ members: @escaping @Sendable (NodeBroker, QueueRecord) throws -> Members
    ) async throws -> Response {
        try context.principal.checkAdministrator()
        let vhost = try context.part("vhost")
        let name = try context.part("name")
        try await view.proposeWithRetry { broker in
            let queue = try Membership.group(name, vhost: vhost, broker)
            let (nodes, leader) = try members(broker, queue)
            return ConditionalChange(QueueRebalancer.Move(of: queue, to: nodes, preferredLeader: leader))
        }.check()
        return Response(status: .noContent)
    }

    private func remove(_ node: String, _ check: RemovalCheck, _ context: ManagementContext) async throws -> Response {
        try context.principal.checkAdministrator()
        let vhost = try context.part("vhost")
        let name = try context.part("name")
        let removal = try await view.read { broker in
            let queue = try Membership.group(name, vhost: vhost, broker)
            let rest = try Membership.members(of: queue, without: try Membership.node(named: node, broker))
            return RemovalCheck.Removal(record: queue, members: rest.members)
        }
        let forcedRemovals = try await check.check([removal])
        let successResponse = try await change(context) { broker, queue in
            try Membership.members(of: queue, without: try Membership.node(named: node, broker))
        }
        try await check.release(forcedRemovals)
        return successResponse
    }

    private struct PendingTransferView: ResponseEncodable {
        var pending = "the node's replica is not ready to lead yet, and takes over when it is"
    }

    private func transfer(_ request: Request, _ context: ManagementContext) async throws -> Response {
        let target = try await request.json(context).text(of: "node")
        let successResponse = try await change(context) { broker, queue in
            let node = try Membership.node(named: target, broker)
            guard queue.members.contains(node) else {
                throw HTTPError(.badRequest, message: "\(target) has no replica of queue '\(queue.name)'")
            }
            return (queue.members, node)
        }
        let vhost = try context.part("vhost")
        let name = try context.part("name")
        let group = try await view.read { try Membership.group(name, vhost: vhost, $0).group }
        if try await LeaderTransfers(view: view).complete(group) { return successResponse }
        return try EditedResponse(status: .accepted, response: PendingTransferView()).response(
            from: request, context: context)
    }

    /// A replicated queue, or the MQTT store, whose replicas are managed like those of a queue.
    static func group(_ name: String, vhost: String, _ broker: NodeBroker) throws -> QueueRecord {
        let mqttStore = name == QueueRecord.mqttStoreName ? broker.topology.mqttStore(vhost: vhost) : nil
        return try mqttStore ?? queue(name, vhost: vhost, broker)
    }

    static func queue(_ name: String, vhost: String, _ broker: NodeBroker) throws -> QueueRecord {
        guard let queue = broker.topology.queue(name, vhost: vhost) else { throw HTTPError(.notFound) }
        guard !queue.isTransient else {
            throw HTTPError(.badRequest, message: "queue '\(name)' is not a quorum queue: it exists on one node only")
        }
        return queue
    }

    /// A node of the cluster by its name, with or without the host, or by its number.
    static func node(named name: String, _ broker: NodeBroker) throws -> NodeID {
        let topology = broker.topology
        let found = broker.members.first {
            Nodes.name(of: $0, in: topology).isNode(name) || "\($0.rawValue)" == name
        }
        guard let found else { throw HTTPError(.notFound, message: "there is no node '\(name)' in the cluster") }
        return found
    }

    private static func members(of queue: QueueRecord, without node: NodeID) throws -> Members {
        let members = queue.members.filter { $0 != node }
        guard let first = members.first else {
            throw HTTPError(.badRequest, message: "queue '\(queue.name)' has no other replica")
        }
        return (members, members.contains(queue.preferredLeader) ? queue.preferredLeader : first)
    }

    private func status(_ context: ManagementContext) async throws -> [MemberView] {
        let vhost = try context.part("vhost")
        let name = try context.part("name")
        let principal = context.principal
        let (group, members) = try await view.read { broker in
            _ = try VirtualHosts.find(vhost, principal, broker)
            let queue = try Membership.group(name, vhost: vhost, broker)
            return (queue.group, queue.replicas.map { Nodes.name(of: $0.node, in: broker.topology) })
        }
        let states = try await view.askAllNodes(MembersRequest(group: group.rawValue)).compactMap { $0 }
        return members.map { name in states.first { $0.node == name } ?? MemberView(node: name, state: "noproc") }
    }

    // MARK: Many queues

    /// The maximum number of proposals in flight.
    private static let batchSize = 64

    /// The maximum number of planning rounds when concurrent changes keep invalidating moves.
    private static let maxPlanningRounds = 10

    private struct Plan {
        var moves: [QueueRebalancer.Move]
        /// The number of queues that stay under-replicated because there are too few nodes.
        var short: Int?
        var vacatedNodes: [NodeID] = []

        /// The removals to check: the planned moves, and unfinished earlier moves off a vacated node.
        func removals(among records: [QueueRecord]) -> [RemovalCheck.Removal] {
            let targets = Dictionary(moves.map { ($0.queue, $0.members) }) { first, _ in first }
            return records.compactMap { record in
                let isWaiting = record.membership?.leaving.contains(where: vacatedNodes.contains) ?? false
                let members = targets[record.id] ?? (isWaiting ? record.members : nil)
                return members.map { RemovalCheck.Removal(record: record, members: $0) }
            }
        }
    }

    /// Applies a plan's replica moves, and plans again if queues were deleted or changed members meanwhile. Planning
    /// runs off the event loop.
    ///
    /// - Parameters:
    ///   - check: nil if no plan removes a replica.
    ///   - returnsLeaders: also moves the leaderships that are not at their preferred leaders.
    private func perform(
        _ check: RemovalCheck?, returnsLeaders: Bool = false,
        _ plan: @escaping @Sendable ([QueueRecord]) async throws -> Plan
    ) async throws -> RebalanceResult {
        try await view.changeSerializer.perform {
            var count = RebalanceResult()
            var plannedIDs: Set<UInt64> = []
            for _ in 1...Membership.maxPlanningRounds {
                let records = try await view.read { $0.topology }.groups
                let next = try await plan(records)
                let forcedRemovals = try await check?.check(next.removals(among: records)) ?? []
                let appliedCount = try await applyMoves(next.moves)
                try await check?.release(forcedRemovals)
                count.queues += appliedCount
                count.short = next.short
                plannedIDs.formUnion(next.moves.map(\.queue))
                if appliedCount == next.moves.count { break }
            }
            if returnsLeaders {
                count.queues += try await LeaderTransfers(view: view).returnAll().count { !plannedIDs.contains($0) }
            }
            return count
        }
    }

    /// - Returns: the number of moves applied. The others were based on an outdated membership.
    private func applyMoves(_ moves: [QueueRebalancer.Move]) async throws -> Int {
        var appliedCount = 0
        var rest = moves[...]
        while !rest.isEmpty {
            appliedCount += try await withThrowingTaskGroup(of: Bool.self) { group in
                for move in rest.prefix(Membership.batchSize) {
                    group.addTask {
                        let outcome = try await view.propose { _ in ConditionalChange(move) }
                        guard outcome != .stale else { return false }
                        try outcome.check()
                        return true
                    }
                }
                return try await group.reduce(0) { $0 + ($1 ? 1 : 0) }
            }
            rest = rest.dropFirst(Membership.batchSize)
        }
        return appliedCount
    }

    /// Spreads replicas and leaderships over all nodes except `excludedNames`, and replaces lost replicas. A node that
    /// is down keeps its replicas, because it may return soon.
    private func rebalance(without excludedNames: [String], _ check: RemovalCheck) async throws -> RebalanceResult {
        try await perform(check, returnsLeaders: true) { records in
            let excludedNodes = try await view.read { broker in
                try excludedNames.map { try Membership.node(named: $0, broker) }
            }
            var planner = try await rebalancer(of: records, without: excludedNodes)
            return Plan(moves: planner.moves(), short: planner.underReplicatedCount, vacatedNodes: excludedNodes)
        }
    }

    /// Assigns the replicas that queues lack to nodes that are down.
    private func reserve() async throws -> RebalanceResult {
        try await perform(nil) { records in
            var planner = try await rebalancer(of: records, without: [])
            return Plan(moves: planner.reservations(), short: planner.underReplicatedCount)
        }
    }

    private func rebalancer(of records: [QueueRecord], without excludedNodes: [NodeID]) async throws -> QueueRebalancer
    {
        let (nodes, zones) = try await view.read { broker in
            let members = broker.members.filter { !excludedNodes.contains($0) }
            return (broker.loop?.declarer.eligibleNodes(among: members), broker.topology.zonesByNode)
        }
        guard let nodes, !nodes.live.isEmpty else { throw HTTPError(.badRequest, message: "no other node is up") }
        let targetCounts = try await view.mapInTimeSlices(records) { $1.loop?.declarer.targetReplicaCount(of: $0) ?? 0 }
        let replicaCounts = Dictionary(uniqueKeysWithValues: zip(records.map(\.id), targetCounts))
        return QueueRebalancer(records, over: nodes, zones: zones) { replicaCounts[$0.id] ?? 0 }
    }

    /// Refuses to remove a node that is not online if one of its queues has no quorum.
    private func checkDepartures(of names: [String]) async throws {
        // Wait briefly for a node that has just started, because it may restore its queues' quorum.
        let deadline = ContinuousClock.now + .seconds(1)
        while ContinuousClock.now < deadline,
            try await view.read({ broker in
                broker.mainShard.peerNodes.contains(where: broker.mainShard.states.hasJustStarted)
            }
            )
        {
            try await Task.sleep(for: .milliseconds(50))
        }
        for name in names {
            let (node, topology) = try await view.read { (try Membership.node(named: name, $0), $0.topology) }
            let queuesWithoutQuorum = try await view.mapInTimeSlices(topology.groups) { queue, broker -> String? in
                let voters = topology.voters(among: queue.holders)
                guard !queue.isTransient, voters.contains(node), !broker.isOnline(node, for: queue),
                    !broker.hasQuorum(queue)
                else { return nil }
                return TopologyResource.queue(queue.name, vhost: queue.vhost).description
            }.compactMap { (name: String?) in name }
            guard !queuesWithoutQuorum.isEmpty else { continue }
            throw HTTPError(
                .conflict,
                message: "without node '\(name)', there is no quorum to move "
                    + queuesWithoutQuorum.prefix(10).joined(separator: ", ")
                    + (queuesWithoutQuorum.count > 10 ? " and \(queuesWithoutQuorum.count - 10) more" : "")
                    + ": start their nodes with their data, use 'warren recover --lost', or delete those queues")
        }
    }

    private func recordDepartures(of names: [String]) async throws {
        for name in names {
            let command = try await view.read { broker -> TopologyCommand? in
                broker.topology.departure(of: try Membership.node(named: name, broker), at: broker.wallTime)
            }
            if let command { try await view.propose { _ in command }.check() }
        }
    }

    /// Adds a member on a node to all queues (`"strategy": "all"`), or to those with an even member count. Queues at
    /// the member limit are skipped.
    private func grow(on name: String, _ body: JSON, _ principal: Principal) async throws -> RebalanceResult {
        try principal.checkAdministrator()
        let strategy = body["strategy"]?.string ?? "all"
        guard strategy == "all" || strategy == "even" else {
            throw HTTPError(.badRequest, message: "strategy must be 'all' or 'even'")
        }
        let queues = try Membership.pattern("queue_pattern", of: body)
        let vhosts = try Membership.pattern("vhost_pattern", of: body)
        return try await perform(nil) { records in
            let node = try await view.read { try Membership.node(named: name, $0) }
            let moves = records.compactMap { queue -> QueueRebalancer.Move? in
                guard !queue.isTransient, !queue.members.contains(node), queues.matches(queue.name),
                    vhosts.matches(queue.vhost), strategy == "all" || queue.members.count.isMultiple(of: 2),
                    queue.members.count < TopologyLimit.replicas
                else { return nil }
                return QueueRebalancer.Move(
                    of: queue, to: (queue.members + [node]).uniqueSorted, preferredLeader: queue.preferredLeader)
            }
            return Plan(moves: moves)
        }
    }

    /// An omitted pattern matches every name.
    private static func pattern(_ key: String, of body: JSON) throws -> PermissionPattern {
        PermissionPattern(body[key] == nil ? ".*" : try body.pattern(key))
    }

    /// Removes all replicas on a node, except those that are their queue's only one.
    private func shrink(on name: String, _ check: RemovalCheck, _ principal: Principal) async throws -> RebalanceResult
    {
        try principal.checkAdministrator()
        return try await perform(check) { records in
            let node = try await view.read { try Membership.node(named: name, $0) }
            let moves = records.compactMap { queue -> QueueRebalancer.Move? in
                guard !queue.isTransient, queue.members.contains(node),
                    let (members, leader) = try? Membership.members(of: queue, without: node)
                else { return nil }
                return QueueRebalancer.Move(of: queue, to: members, preferredLeader: leader)
            }
            return Plan(moves: moves, vacatedNodes: [node])
        }
    }
}

extension ConditionalChange {
    init(_ move: QueueRebalancer.Move) { self.init(basis: move.basis, command: move.command) }
}

extension [NodeID] {
    fileprivate var uniqueSorted: [NodeID] { Set(self).sorted() }
}
