import Primitives
import Replication
import Topology

/// Somebody who makes and unmakes the same things in the metadata, each time through another node, and goes on as soon
/// as a change shows anywhere. So a node that was cut off may still ask for what others have undone.
///
/// Nobody else touches these things: behind every committed entry they are as the last change that took effect asked.
final class MetadataRounds {
    /// What there should be.
    private struct State: Equatable {
        var hasHost = false
        var hasQueue = false
        var isBound = false
        /// The queue's greatest length, by policy.
        var limit: Int64?
    }

    private struct Change {
        var request: TopologyRequestID
        var next: State
        var since: Instant
    }

    private unowned let simulation: Simulation
    /// Of the virtual host.
    private var number = 1
    /// Earlier ones that may be there still.
    private var leftovers: [String] = []
    private var state = State()
    private var change: Change?

    /// What was not applied for so long has been given up by its node.
    private static let timeout = Interval.seconds(12)

    init(_ simulation: Simulation) { self.simulation = simulation }

    private var host: String { "round-\(number)" }

    /// Asks for the next change, unless the last one is still awaited.
    func turn() {
        if let change {
            let isAlive = simulation.process(change.request.node)?.shard.incarnation == change.request.incarnation
            if !isAlive || simulation.now - change.since >= MetadataRounds.timeout { restart() }
            return
        }
        let topology = simulation.checker.topology
        guard topology.isBootstrapped, topology.featureLevel >= simulation.plan.featureLevel,
            let process = simulation.process(simulation.anyNode), process.isAnnounced,
            process.busyUntil <= simulation.now, process.shard.topologyLeader != nil
        else { return }
        let (command, next) = step()
        let counter = process.propose(command)
        let request = TopologyRequestID(node: process.node, incarnation: process.shard.incarnation, counter: counter)
        change = Change(request: request, next: next, since: simulation.now)
    }

    /// Nobody knows what becomes of the last change: it goes on with a host of another name.
    func restart() {
        leftovers.append(host)
        number += 1
        state = State()
        change = nil
    }

    private func step() -> (TopologyCommand, State) {
        if let leftover = leftovers.popLast() { return (.deleteVirtualHost(leftover), state) }
        var next = state
        guard state.hasHost else {
            next.hasHost = true
            return (.putVirtualHost(VirtualHostRecord(name: host)), next)
        }
        switch simulation.random.next(below: 8) {
        case 0:
            return (.deleteVirtualHost(host), State())
        case 1...3 where !state.hasQueue:
            next.hasQueue = true
            return (.declareQueue(declaration), next)
        case 1...5 where state.hasQueue:
            next.isBound.toggle()
            return (state.isBound ? .unbind(binding) : .bind(binding), next)
        default:
            next.limit = state.limit == nil || simulation.random.oneIn(2) ? (state.limit ?? 0) + 1 : nil
            guard let limit = next.limit else { return (.deletePolicy(.user, vhost: host, name: "limit"), next) }
            let policy = PolicyRecord(
                kind: .user, vhost: host, name: "limit", pattern: ".*", scope: .queues,
                definition: ["max-length": .int(limit)])
            return (.putPolicy(policy), next)
        }
    }

    private var declaration: QueueDeclaration {
        let members = Array(simulation.nodes.prefix(3))
        return QueueDeclaration(
            vhost: host, name: "kept", durable: true, autoDelete: false,
            placement: .quorum(members: members, preferredLeader: members[0]))
    }

    private var binding: Binding {
        Binding(vhost: host, source: "amq.direct", destination: .queue("kept"), routingKey: "key")
    }

    /// A request was applied for the first time anywhere.
    func applied(_ applied: TopologyApplied) {
        guard let change, change.request == applied.request else { return }
        self.change = nil
        switch applied.outcome {
        case .done, .queue: state = change.next
        // Its process was over.
        case .stale: return
        default: return simulation.fail("metadata", "a change was refused: \(applied.outcome)")
        }
        simulation.coverage.add(.metadataRound)
        // The node that asked has not heard of it yet, and does not for a while.
        let node = change.request.node
        if simulation.hasFaults && simulation.now >= simulation.truceUntil && simulation.random.oneIn(4) {
            simulation.isolate(node, isOneWay: simulation.random.oneIn(2))
        }
    }

    /// What is not as the last change asked for; nil when all is.
    func difference(in topology: Topology) -> String? {
        var found = State(hasHost: topology.virtualHost(host) != nil)
        found.hasQueue = topology.queue("kept", vhost: host) != nil
        found.isBound = !topology.bindings(source: "amq.direct", vhost: host).isEmpty
        if case .int(let limit)? = topology.policies(.user, vhost: host).first?.definition["max-length"] {
            found.limit = limit
        }
        return found == state ? nil : "requested \(state), but found \(found)"
    }
}
