import AMQP
import Logging
import NodeTypes
package import Primitives
package import Topology

/// Turns a request for a new queue into a declaration for the metadata: chooses the queue's type and its replicas.
package final class QueueDeclarer {
    private unowned let gateway: GatewayLoop
    private var placer = DeclarationPlacer()
    private var hasReportedPlacementTag = false
    private var ignoredSettings = IgnoredSettings()

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    private var node: any BrokerNode { gateway.node }

    /// The type for queues that are declared without one in a virtual host; nil if they get classic defaults.
    package func defaultQueueType(in vhost: String) -> QueueType? {
        node.topology.virtualHost(vhost).flatMap { QueueType(rawValue: $0.defaultQueueType) }
            ?? gateway.configuration.queueDefaults.type ?? (node.topology.hasLegacyDefaults ? .quorum : nil)
    }

    /// The type of a queue whose arguments name none; nil if nothing implies a type. `x-max-priority` implies a classic
    /// queue. An argument that streams lack implies a quorum queue even if the default type is stream.
    func type(impliedBy arguments: FieldTable, in vhost: String) -> QueueType? {
        guard arguments["x-max-priority"] == nil else { return .classic }
        guard let type = defaultQueueType(in: vhost) else {
            return arguments.fields.contains { ArgumentRule.quorumOnly.contains($0.name) } ? .quorum : nil
        }
        let needsQueue =
            type == .stream
            && arguments.fields.contains {
                ArgumentRule.foreignToStreams.contains($0.name) || WorkQueueKey(argument: $0.name) != nil
            }
        return needsQueue ? .quorum : type
    }

    /// Validates and places a queue from imported definitions like a client's queue, but without permission checks.
    ///
    /// - Parameters:
    ///   - type: the queue's type, if the definitions give it outside the arguments.
    ///   - hasClassicDefaults: the queue had no type where it was exported, and gets none here.
    /// - Throws: if the name is reserved or the arguments are invalid.
    package func declaration(
        _ request: QueueRequest, vhost: String, type: QueueType? = nil, hasClassicDefaults: Bool = false,
        ignoresLocalNode: Bool = false, user: String
    ) throws(Refusal) -> QueueDeclaration {
        try QueueRequest.check(name: request.name, vhost: vhost)
        // A declaration without a type accepts the type of an existing queue.
        let isNew = node.topology.queue(request.name, vhost: vhost) == nil
        let impliedType =
            isNew && !hasClassicDefaults ? type ?? self.type(impliedBy: request.arguments, in: vhost) : nil
        let arguments = try QueueArguments(request, vhost: vhost, defaultType: impliedType)
        return declaration(
            request, arguments, vhost: vhost, user: user, connection: nil, ignoresLocalNode: ignoresLocalNode)
    }

    /// - Parameter connection: the owner of an exclusive queue.
    func declaration(
        _ request: QueueRequest, _ arguments: QueueArguments, vhost: String, user: String, connection: UInt64?,
        ignoresLocalNode: Bool = false
    ) -> QueueDeclaration {
        // Earlier releases accept any tag, so an unsupported tag is logged instead of refused.
        if let tag = request.arguments["x-member-placement-tag"], tag.text != "az",
            !hasReportedPlacementTag
        {
            hasReportedPlacementTag = true
            gateway.logger.warning(
                "x-member-placement-tag has no effect: replicas are always spread by node_tags.az",
                metadata: ["vhost": "\(vhost)", "queue": "\(request.name)"])
        }
        var declaration = QueueDeclaration(
            vhost: vhost, name: request.name, durable: request.durable, autoDelete: request.autoDelete,
            arguments: arguments.arguments,
            placement: .transient(owner: node.nodeID, incarnation: node.incarnation, connection: connection), user: user
        )
        declaration.wantsClassicDefaults = arguments.wantsClassicDefaults
        guard !isNodeLocal(request) else { return declaration }
        // Policies also decide where a queue is placed.
        let settings = node.topology.effectiveArguments(ofNew: declaration)
        let defaults = gateway.configuration.queueDefaults
        let locators = [
            declaration.arguments["x-queue-leader-locator"] == nil
                ? declaration.arguments["x-queue-master-locator"] : nil,
            settings["queue-leader-locator"], settings["queue-master-locator"],
        ]
        let locator =
            locators.first { value in TopologyArguments.leaderLocators.contains { value == .string($0) } } ?? nil
        // A placement that will not be used must not count as load.
        let placerBefore = placer
        defer { if node.topology.queue(request.name, vhost: vhost) != nil { placer = placerBefore } }
        declaration.placement = placeQuorumQueue(
            size: arguments.isStream ? streamReplicaCount(settings) : arguments.groupSize ?? defaults.groupSize,
            isBalanced: locator.map { $0 != .string("client-local") } ?? defaults.balancesLeaders,
            ignoresLocalNode: ignoresLocalNode)
        return declaration
    }

    /// Whether a new queue ends with this node. A queue that is only non-durable is replicated, so that restarting one
    /// node does not affect the others' clients.
    private func isNodeLocal(_ request: QueueRequest) -> Bool {
        guard request.autoDelete, !request.exclusive else { return request.exclusive }
        let mayReplicate = node.topology.isEnabled(.replicatedAutoDelete)
        return !request.durable || !mayReplicate || gateway.planted(.autoDeleteKeptLocal)
    }

    /// By default, a stream has a replica on every node, up to `TopologyLimit.replicas`.
    private func streamReplicaCount(_ settings: TopologyArguments) -> Int {
        if case .int(let size)? = settings["initial-cluster-size"], size > 0 { return Int(clamping: size) }
        return max(node.members.count, gateway.configuration.queueDefaults.groupSize)
    }

    package func targetReplicaCount(of queue: QueueRecord) -> Int {
        if queue.type == .stream { return streamReplicaCount(node.topology.effectiveArguments(of: queue)) }
        if case .int(let size)? = queue.arguments["x-quorum-initial-group-size"] { return Int(clamping: size) }
        return gateway.configuration.queueDefaults.groupSize
    }

    /// Chooses the replicas of a new queue. This node is one of them, unless `ignoresLocalNode` is set, it is being
    /// removed, or it has an alarm. If it is a replica, it is also the preferred leader, unless `isBalanced` is set.
    package func placeQuorumQueue(size: Int, isBalanced: Bool, ignoresLocalNode: Bool = false) -> QueuePlacement {
        let localNode = node.nodeID
        var candidates = node.members
        if !candidates.contains(localNode) { candidates.append(localNode) }
        // Rotation makes event loops that see the same counts break ties differently.
        let start = Int(gateway.nextNumber() % UInt64(candidates.count))
        let nodes = eligibleNodes(among: Array(candidates[start...] + candidates[..<start]))
        return placer.place(
            size: size, anchor: ignoresLocalNode ? nil : localNode, among: nodes,
            isBalanced: isBalanced || ignoresLocalNode,
            in: node.topology)
    }

    package func eligibleNodes(among members: [NodeID]) -> EligibleNodes {
        // A small cluster has no per-node (`perNodeAlarms`) alarms, because any alarm blocks all of its publishers.
        let ignoresAlarms =
            gateway.planted(.alarmedNodeChosen) || !gateway.isMainLoop && gateway.planted(.alarmsKeptOnMainLoop)
        let alarmed = ignoresAlarms ? [] : gateway.alarms.active.perNodeAlarms.keys.sorted()
        return EligibleNodes(
            members, isUp: { $0 == node.nodeID || node.isUp($0) && gateway.leaseStatus.state(of: $0) == .serving },
            alarmed: alarmed,
            in: node.topology,
            at: node.wallTime)
    }

    func reportIgnoredSettings(of queue: QueueRecord) {
        let warnings = IgnoredSettings.of(queue, in: node.topology, gateway.configuration)
        ignoredSettings.log(warnings, of: queue, to: gateway.logger)
    }
}

extension QueueDeclaration {
    package init(delayQueueOf vhost: String, on gateway: GatewayLoop) {
        let size = gateway.configuration.queueDefaults.groupSize
        self.init(delayQueueOf: vhost, placement: gateway.declarer.placeQuorumQueue(size: size, isBalanced: false))
    }
}
