import Bench
import ClientObserver
import FaultProbes
package import LocalCluster

/// Injects faults one at a time, aimed at a user's own clients. All nodes are ready before each fault.
package struct FaultSequence: Sendable {
    /// The maximum time in seconds for which a node stays down. Many libraries retry after five.
    static let maximumDowntime = 8.0
    private static let defaultPause = 2.0

    private let cluster: Cluster
    private let watch: RunWatch
    private let relay: ClientRelayControl
    private let injector: FaultInjector
    /// The pause in seconds before each fault; nil for the default.
    private let calm: Double?
    private let aims: Bool
    private var plan: FaultPlan
    private var lastHitTimes: [String: Double] = [:]
    private var hitByDown: Set<String> = []
    private var isFirstFault = true
    private var hasRepeatedLoss = false

    /// - Parameters:
    ///   - calm: the pause in seconds before each fault; nil for two, and less before the first of the default faults.
    ///   - aims: whether a fault hits a node that has clients, instead of the node that the plan has drawn.
    package init(_ plan: FaultPlan, on cluster: Cluster, watch: RunWatch, calm: Double?, aims: Bool) {
        self.plan = plan
        self.cluster = cluster
        self.watch = watch
        self.calm = calm
        self.aims = aims
        relay = ClientRelayControl(cluster)
        injector = FaultInjector(commands: .executable(Invocation.executable), nodes: cluster.members.count)
    }

    /// Runs until the task is cancelled. The caller has to heal a fault that is still in effect then.
    package consuming func run() async {
        do {
            // The first pause must not pass while the program starts, or the fault would hit its first handshake.
            if plan.needsClient { try await awaitClient() }
            if plan.isDefault && calm == nil {
                try await poll(for: Self.defaultPause) { $0.contains { $0.activity.firstMessage != nil } }
                try await pause(seconds: 0.3)
            } else {
                try await pause(seconds: calm ?? Self.defaultPause)
            }
            while true {
                try await injectNext()
                let end = ClientJournal.now + (calm ?? Self.defaultPause)
                await watch.readFailovers()
                try await pause(seconds: max(0, end - ClientJournal.now))
            }
        } catch {
            guard !Task.isCancelled else { return }
            Output.warn("no further faults: \(error)")
            await watch.recordEarlyEnd(error)
        }
    }

    private mutating func injectNext() async throws {
        if plan.isDefault { try await awaitClient() }
        // Repeat `lose-acks` once, or a consumer that starts late would get no redelivery in a short run.
        let repeatsLoss = await watch.hasUntestedConsumer() && plan.isDefault && !hasRepeatedLoss && !isFirstFault
        hasRepeatedLoss = hasRepeatedLoss || repeatsLoss
        isFirstFault = false
        switch repeatsLoss ? .connection(.loseAcks, seconds: 0) : plan.next() {
        case .connection(let kind, let seconds):
            try await inject(kind, seconds: seconds)
        case .down(let plannedNode):
            try await keepDown(
                try await chooseTargetNode(preferring: watch.clientsOfOneNode().subtracting(hitByDown)) ?? plannedNode)
        case .node(var fault):
            // Keep the plan's node for a corruption, because only one node's data may ever be damaged.
            if fault.kind != .corrupt, let node = try await chooseTargetNode() {
                if fault.peer == node { fault.peer = fault.node }
                fault.node = node
            }
            let hitsAllNodes = [.killAll, .powerAll, .ring].contains(fault.kind)
            let nodes = hitsAllNodes ? [] : [fault.node, fault.peer].compactMap(\.self)
            let record = FaultRecord(kind: fault.kind.rawValue, text: fault.text, nodes: nodes, isPlanned: true)
            announce(record, hitting: try relay.begin(record))
            if let problem = try await injector.injectAndHeal(fault).problem, !Task.isCancelled { Output.warn(problem) }
            try await heal()
        }
    }

    private mutating func inject(_ kind: ConnectionFault, seconds: Double) async throws {
        try await awaitClient()
        try await awaitMessagesInFlight()
        let (amount, amountText): (Int?, String) =
            kind == .latency ? (200, " by 200 ms") : kind == .bandwidth ? (16 << 10, " to 16 KiB/s") : (nil, "")
        var fault = FaultRecord(
            kind: kind.rawValue, text: kind.text + amountText + (seconds > 0 ? " for \(Int(seconds)) s" : ""))
        fault.amount = amount
        // Some clients open a connection for each message, so the fault may have to wait for one.
        repeat {
            try relay.begin(fault)
            try await pause(seconds: 0.02)
        } while try await watch.connections(hitBy: fault).isEmpty && ClientJournal.now < fault.began + 2
        if fault.isLoss {
            // Give busy connections time to lose data. Ignore cancellation, so that the fault is still printed.
            try? await poll(for: 2) { [fault] connections in
                !connections.contains {
                    $0.end == nil && $0.opened < fault.began && $0.activity.lastMessage ?? $0.opened > fault.began - 2
                }
            }
            try relay.end(fault, resets: true)
        }
        announce(fault, hitting: try await watch.connections(hitBy: fault))
        try await pause(seconds: seconds)
        try relay.end(fault)
    }

    private mutating func keepDown(_ node: Int) async throws {
        let fault = FaultRecord(
            kind: "down", text: "kill node \(node) and keep it down", nodes: [node], isPlanned: true)
        let hit = try relay.begin(fault)
        try cluster.node(node).kill(isFault: true)
        announce(fault, hitting: hit)
        hitByDown.formUnion(hit.map(\.name))
        try await pause(seconds: 1)
        try await poll(for: Self.maximumDowntime - 1) { open in
            let moved = open.filter { $0.activity.opened ?? 0 > fault.began }
            return moved.count >= max(1, hit.count)
                && Set(hit.map(\.name.withoutCounters)).isSubset(of: moved.map(\.name.withoutCounters))
        }
        try await heal()
    }

    /// Healing also tells the relay that the fault has ended.
    private func heal() async throws {
        try Task.checkCancellation()
        for node in await watch.newCrashes() { Output.warn("node \(node) exited unexpectedly") }
        try Healing(cluster).endFaults(isQuiet: true)
        for node in cluster.members { try node.launch() }
        let deadline = ClientJournal.now + 60
        for node in cluster.members {
            while let reason = await node.notReadyReason(timeout: 10), !reason.contains(ClusterNode.nonVoterReason) {
                guard node.isRunning, ClientJournal.now < deadline else {
                    Output.warn("node \(node.number) is not ready: \(reason)")
                    break
                }
                try await pause(seconds: 0.1)
            }
        }
    }

    private mutating func announce(_ fault: FaultRecord, hitting connections: [ConnectionRecord]) {
        for connection in connections where fault.connectionFault == nil { lastHitTimes[connection.name] = fault.began }
        Output.warn(
            "\(fault.text), at \((fault.began - watch.began).fixed(1)) s: hit \(connections.summary(for: fault))")
    }

    // MARK: Choosing the target node

    /// Picks the node with the most preferred clients, then the least recently hit client, then the most traffic.
    private func chooseTargetNode(preferring preferred: Set<String> = []) async throws -> Int? {
        guard aims else { return nil }
        // Read the counters now, because a node loses them when it is killed.
        await watch.readCounters()
        try await awaitMessagesInFlight()
        func rank(_ connections: [ConnectionRecord]) -> [Double] {
            let names = connections.map(\.name)
            let lastHit = names.map { lastHitTimes[$0] ?? 0 }.min() ?? 0
            let busy = connections.count(where: \.isBusy)
            return [Double(preferred.intersection(names).count), -lastHit, Double(busy), -Double(connections[0].node)]
        }
        let nodes = Dictionary(grouping: try await watch.recentConnections(), by: \.node)
        return nodes.max { rank($0.value).lexicographicallyPrecedes(rank($1.value)) }?.key
    }

    private func awaitClient() async throws {
        while try await watch.recentConnections().isEmpty { try await pause(seconds: 0.05) }
    }

    private func awaitMessagesInFlight() async throws {
        try await poll(for: 0.2) { $0.isEmpty || $0.contains(where: \.isBusy) }
    }

    private func poll(for seconds: Double, until condition: ([ConnectionRecord]) -> Bool) async throws {
        let end = ClientJournal.now + seconds
        while !condition(try await watch.recentConnections()), ClientJournal.now < end {
            try await pause(seconds: min(0.1, seconds / 20))
        }
    }
}
