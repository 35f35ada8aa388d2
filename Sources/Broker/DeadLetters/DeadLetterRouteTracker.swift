import Gateway
import Primitives
import Topology

/// Decides which changes of the topology can affect the blocked dead letters of a queue.
struct DeadLetterRouteTracker {
    /// The settings that the routes depend on, besides bindings and target queues.
    private struct Inputs: Equatable {
        var vhost = ""
        var arguments: [TopologyValue?] = []
        /// The exchanges that a dead letter can reach, each with its alternate exchanges.
        var exchanges: [Bytes: [String]] = [:]

        init(of group: GroupID, in topology: Topology) {
            guard let queue = topology.queue(group: group) else { return }
            vhost = queue.vhost
            let queueArguments = topology.effectiveArguments(of: queue)
            arguments = [
                queueArguments["dead-letter-exchange"], queueArguments["dead-letter-routing-key"],
                queueArguments["dead-letter-strategy"],
            ]
            guard case .string(let deadLetterExchange)? = arguments[0] else { return }
            exchanges = topology.reachableExchanges(from: deadLetterExchange, vhost: vhost)
        }

        func reaches(_ exchange: String, in vhost: String) -> Bool {
            vhost == self.vhost && exchanges[Bytes(exchange)] != nil
        }
    }

    private let group: GroupID
    private var inputs: Inputs
    /// A dead letter that was routed before this topology generation may now have a different route.
    private(set) var changedGeneration: UInt64

    init(of group: GroupID, in topology: Topology) {
        self.group = group
        inputs = Inputs(of: group, in: topology)
        changedGeneration = topology.generation
    }

    /// Tells the backlog's scan which queues may have gained a route.
    mutating func note(_ changes: [TopologyChange], in topology: Topology, backlog: inout DeadLetterBacklog) {
        var mayChangeInputs = inputs.arguments.isEmpty
        var mayLoseRoute = false
        var gains: [BacklogScan.RouteGain] = []
        for change in changes {
            switch change {
            case .queueCreated(let queue) where inputs.reaches("", in: queue.vhost):
                if backlog.unroutableKeys?.contains(Bytes(queue.name)) ?? true { gains.append(.queue(queue.group)) }
            case .bindingCreated(let binding) where inputs.reaches(binding.source, in: binding.vhost):
                if case .queue(let name) = binding.destination {
                    if let queue = topology.queue(name, vhost: binding.vhost) { gains.append(.queue(queue.group)) }
                } else {
                    gains.append(.anyQueue)
                }
            case .bindingDeleted(let binding) where inputs.reaches(binding.source, in: binding.vhost):
                if change.mayAddRoute(in: topology) { gains.append(.anyQueue) } else { mayLoseRoute = true }
            case .exchangeCreated(let exchange), .exchangeDeleted(let exchange):
                if inputs.reaches(exchange.name, in: exchange.vhost) { mayChangeInputs = true }
            case .policySet(let policy), .policyCleared(let policy):
                if policy.vhost == inputs.vhost { mayChangeInputs = true }
            case .queueDeleted: if backlog.hasOversizedDeadLetter { mayLoseRoute = true }
            case .replaced: gains.append(.anyQueue)
            default: break
            }
        }
        if mayChangeInputs || gains.contains(.anyQueue) {
            let current = Inputs(of: group, in: topology)
            if current != inputs { gains.append(.anyQueue) }
            inputs = current
        }
        let mayFitNow = mayChangeInputs && backlog.hasOversizedDeadLetter
        if mayLoseRoute || mayFitNow || !gains.isEmpty { changedGeneration = topology.generation }
        for gain in gains where !backlog.isEmpty { backlog.scan.note(gain) }
    }
}
