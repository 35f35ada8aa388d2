import Primitives
import Replication
import Topology

/// Creates and deletes the same metadata objects through random nodes, and continues as soon as any node applies a
/// change. A node that was cut off may therefore resend a request that has since been undone.
///
/// No other client uses these objects, so after every committed entry they must match the last applied change.
final class MetadataRounds: SimulationComponent {
    private struct State: Equatable {
        var hasHost = false
        var hasQueue = false
        var isBound = false
        /// The queue's `max-length`, as set by a policy.
        var limit: Int64?
    }

    private struct Change {
        var request: TopologyRequestID
        var next: State
        var since: Instant
    }

    unowned let simulation: Simulation
    private var number = 1
    /// Earlier virtual hosts that may still exist.
    private var leftoverVhosts: [String] = []
    private var state = State()
    private var change: Change?

    /// The time after which a node has given up a request that was not applied.
    private static let timeout = Interval.seconds(12)

    init(_ simulation: Simulation) { self.simulation = simulation }

    var vhostName: String { "round-\(number)" }

    /// Requests the next change, unless the last one is still pending.
    func nextStep() {
        if let change {
            let isAlive = simulation.process(change.request.node)?.shard.incarnation == change.request.incarnation
            if !isAlive || now - change.since >= MetadataRounds.timeout { restart() }
            return
        }
        guard topology.isBootstrapped, let process = simulation.process(anyNode), process.isAnnounced,
            process.busyUntil <= now, process.shard.topologyLeader != nil
        else { return }
        let (command, next) = nextChange()
        let counter = process.propose(command)
        let request = TopologyRequestID(node: process.node, incarnation: process.shard.incarnation, counter: counter)
        change = Change(request: request, next: next, since: now)
    }

    /// Continues with a new virtual host, because the outcome of the last change is unknown.
    func restart() {
        leftoverVhosts.append(vhostName)
        number += 1
        state = State()
        change = nil
    }

    private func nextChange() -> (TopologyCommand, State) {
        if let leftover = leftoverVhosts.popLast() { return (.deleteVirtualHost(leftover), state) }
        var next = state
        guard state.hasHost else {
            next.hasHost = true
            return (.putVirtualHost(VirtualHostRecord(name: vhostName)), next)
        }
        switch random.next(below: 8) {
        case 0:
            return (.deleteVirtualHost(vhostName), State())
        case 1...3 where !state.hasQueue:
            next.hasQueue = true
            return (.declareQueue(declaration), next)
        case 1...5 where state.hasQueue:
            next.isBound.toggle()
            return (state.isBound ? .unbind(binding) : .bind(binding), next)
        default:
            next.limit = state.limit == nil || random.oneIn(2) ? (state.limit ?? 0) + 1 : nil
            guard let limit = next.limit else { return (.deletePolicy(.user, vhost: vhostName, name: "limit"), next) }
            let policy = PolicyRecord(
                kind: .user, vhost: vhostName, name: "limit", pattern: ".*", scope: .queues,
                definition: ["max-length": .int(limit)])
            return (.putPolicy(policy), next)
        }
    }

    private var declaration: QueueDeclaration {
        let members = Array(nodes.prefix(3))
        return QueueDeclaration(
            vhost: vhostName, name: "kept", durable: true, autoDelete: false,
            placement: .quorum(members: members, preferredLeader: members[0]))
    }

    private var binding: Binding {
        Binding(vhost: vhostName, source: "amq.direct", destination: .queue("kept"), routingKey: "key")
    }

    func applied(_ applied: TopologyApplied) {
        guard let change, change.request == applied.request else { return }
        self.change = nil
        switch applied.outcome {
        case .done, .queue: state = change.next
        // The requesting process had already ended.
        case .stale: return
        default: return fail("metadata", "a change was refused: \(applied.outcome)")
        }
        simulation.coverage.add(.metadataRound)
        // Isolating the requesting node keeps it from learning the outcome for a while.
        let node = change.request.node
        if faults.isActive && random.oneIn(4) { faults.isolate(node, isOneWay: random.oneIn(2)) }
    }

    /// Describes how the metadata differs from the last applied change; nil if it matches.
    func difference(in topology: Topology) -> String? {
        var actual = State(hasHost: topology.virtualHost(vhostName) != nil)
        actual.hasQueue = topology.queue("kept", vhost: vhostName) != nil
        actual.isBound = !topology.bindings(source: "amq.direct", vhost: vhostName).isEmpty
        if case .int(let limit)? = topology.policies(.user, vhost: vhostName).first?.definition["max-length"] {
            actual.limit = limit
        }
        return actual == state ? nil : "requested \(state), but found \(actual)"
    }
}
