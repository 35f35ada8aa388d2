import Messages
import Primitives
import QueueHost
import QuorumQueue
import Topology

/// Checks shovels and federation links against the committed logs of their queues.
final class LinkChecker {
    private struct Queue {
        let name: String
        var machine = QueueMachine()
        /// Replaces `machine` for a stream.
        var stream: StreamModel?
        /// The numbers in the bodies of all messages that the queue has ever stored, in order.
        var stored: [UInt64] = []
        /// How many messages with each number the queue has ever stored.
        var copies: [UInt64: Int] = [:]
        /// For a source, the numbers of the messages that it still has, and how many with each number have left it.
        var live: [MessageID: UInt64] = [:]
        var acknowledged: [UInt64: Int] = [:]
    }

    private unowned let simulation: Simulation
    private var queues: [GroupID: Queue] = [:]
    /// Whether committed entries were lost or a queue was abandoned, so that the logs no longer show what was moved.
    private var hasLostHistory = false
    private let routes: [LinkRoute]
    /// The first group of each queue that still exists, by the queue's alias.
    private var groups: [String: GroupID] = [:]
    /// For each link that was seen running: the length of its source and the index of the metadata at that time.
    private var starts: [String: (length: Int, metadata: LogIndex)] = [:]
    /// The messages that the upstream of the federated exchange has confirmed to their publisher.
    private var confirmed: [UInt64] = []

    init(_ simulation: Simulation, routes: [LinkRoute]) {
        self.simulation = simulation
        self.routes = routes
    }

    private var isEnabled: Bool { !hasLostHistory && simulation.queueChecker.abandoned.isEmpty }

    private func queue(_ name: String) -> Queue? {
        (simulation.topology.queue(name)?.group ?? groups[name]).flatMap { queues[$0] }
    }

    func noteRunning(_ route: LinkRoute) {
        guard starts[route.name] == nil else { return }
        starts[route.name] = (queue(route.source)?.stored.count ?? 0, simulation.topology.lastApplied)
    }

    func hasRun(_ route: LinkRoute, asKnownTo process: SimulatedProcess) -> Bool {
        starts[route.name].map { process.broker.oldestTopology.lastApplied >= $0.metadata } ?? false
    }

    func noteConfirmed(_ number: UInt64) { confirmed.append(number) }

    /// The messages that a link must deliver to its targets, in order. A shovel from the end of a stream may begin at
    /// any offset up to the stream's end at the time when the shovel was first seen running.
    private func expected(by route: LinkRoute) -> ArraySlice<UInt64> {
        let stored = queue(route.source)?.stored ?? []
        guard route.kind == .stream(start: nil) else { return stored[...] }
        let first = queue(route.targets[0])?.stored.first.flatMap { stored.firstIndex(of: $0) }
        return stored.dropFirst(min(first ?? .max, starts[route.name]?.length ?? .max))
    }

    /// Follows a committed entry, and returns whether its queue belongs to a link.
    func apply(_ entry: Entry) -> Bool {
        let name = queues[entry.group]?.name ?? simulation.topology.queue(group: entry.group)?.name
        guard let name, let route = routes.first(where: { $0.alias(of: name) != nil }), let name = route.alias(of: name)
        else { return false }
        var queue = queues.removeValue(forKey: entry.group) ?? Queue(name: name)
        if groups[name].flatMap({ simulation.topology.queue(group: $0) }) == nil { groups[name] = entry.group }
        if route.readsStream && name == route.source {
            var stream = queue.stream.take() ?? StreamModel()
            queue.stored += stream.apply(entry).compactMap { LinkChecker.number(of: $0.message) }
            queue.stream = stream
            queues[entry.group] = queue
            return true
        }
        // The reference machine needs the planted bug too, so that the checks see what the replicas store.
        if let plant = simulation.plant, plant.needsShovels {
            queue.machine.planted.activeBug = plant
        }
        var effects: [QueueEffect] = []
        let storedBefore = queue.stored.count
        let published = queue.machine.traffic.published
        queue.machine.apply(entry, into: &effects)
        for (id, number) in queue.machine.traffic.published > published ? messages(of: entry, in: queue.machine) : [] {
            queue.stored.append(number)
            queue.copies[number, default: 0] += 1
            if name == route.source { queue.live[id] = number }
        }
        if name == route.source && isEnabled { checkAcknowledgements(of: &queue, route) }
        queues[entry.group] = queue
        guard name != route.source, isEnabled else { return true }
        simulation.coverage.add(.linkMessage, UInt64(queue.stored.count - storedBefore))
        simulation.coverage.add(.linkRepeat, UInt64(repeats(in: entry)))
        if route.readsStream { simulation.coverage.add(.linkStreamRecord, UInt64(queue.stored.count - storedBefore)) }
        if route.component == .upstream {
            simulation.coverage.add(.linkFederated, UInt64(queue.stored.count - storedBefore))
        }
        let expectedMessages = expected(by: route)
        for index in storedBefore..<queue.stored.count where route.isExact {
            guard
                index >= expectedMessages.count
                    || expectedMessages[expectedMessages.startIndex + index] != queue.stored[index]
            else { continue }
            let isRepeated = queue.stored[..<index].contains(queue.stored[index])
            simulation.fail(
                isRepeated ? "links move once" : "links keep order",
                "\(name) stored message \(queue.stored[index]) at position \(index)")
        }
        return true
    }

    /// Checks that each target has stored at least as many copies of a message body as have left the source.
    private func checkAcknowledgements(of source: inout Queue, _ route: LinkRoute) {
        guard Int(source.machine.messagesReady + source.machine.messagesUnacknowledged) < source.live.count else {
            return
        }
        let remaining = Set(source.machine.liveMessages())
        let departedMessages = source.live.filter { !remaining.contains($0.key) }
        for id in departedMessages.keys { source.live[id] = nil }
        for number in departedMessages.values.sorted() {
            source.acknowledged[number, default: 0] += 1
            for target in route.targets where queue(target)?.copies[number] ?? 0 < source.acknowledged[number] ?? 0 {
                simulation.fail("links lose nothing", "message \(number) left \(route.source) before \(target) had it")
            }
        }
    }

    private func messages(of entry: Entry, in machine: QueueMachine) -> [(id: MessageID, number: UInt64)] {
        let table = MessageTable(entry)
        return machine.liveMessages().filter { $0.index == entry.index }.compactMap { id in
            guard let location = table[Int(id.ordinal)] else { return nil }
            return LinkChecker.number(of: entry.bodies[location.range]).map { (id, $0) }
        }
    }

    private static func number(of envelope: Bytes) -> UInt64? {
        envelope.withUnsafeBytes { (try? MessageView($0)).flatMap { MessageStamp($0.body) } }?.message
    }

    private func repeats(in entry: Entry) -> Int {
        entry.commands.count { if case .enqueue(let run) = $0 { run.options.mayRepeat } else { false } }
    }

    func forget(_ group: GroupID) {
        if queues.removeValue(forKey: group) != nil { hasLostHistory = true }
    }

    func compareStates(of process: SimulatedProcess) {
        for (group, queue) in queues.sorted(by: { $0.key < $1.key }) {
            let model = queue.stream?.machine ?? queue.machine
            guard let machine = process.shard(of: group).queues.machine(of: group),
                machine.appliedIndex == model.appliedIndex, machine.stateHash() != model.stateHash()
            else { continue }
            simulation.fail("equal states", "\(group) of \(process.node) differs at \(machine.appliedIndex)")
        }
    }

    func hasReadyMessages(_ name: String) -> Bool { queue(name)?.machine.messagesReady ?? 0 > 0 }

    /// Describes a source queue that still has messages, or a stream with a record that was not moved.
    var unfinishedWork: String? {
        for route in routes {
            guard let machine = queue(route.source)?.machine else { return "\(route.source) has no entries" }
            if route.readsStream, isEnabled {
                guard starts[route.name] != nil else { return "\(route.name) has never run" }
                if let missingMessage = shortfall(of: route.targets[0], route).filter({ $0.value > 0 }).keys.min() {
                    return "\(route.targets[0]) lacks message \(missingMessage)"
                }
            }
            let ready = machine.messagesReady
            let unacknowledgedCount = machine.messagesUnacknowledged
            if ready + unacknowledgedCount > 0 {
                return "\(route.source) has \(ready) ready and \(unacknowledgedCount) unacknowledged messages"
            }
        }
        return nil
    }

    /// The number of copies of each message that a target still lacks.
    private func shortfall(of target: String, _ route: LinkRoute) -> [UInt64: Int] {
        var missing: [UInt64: Int] = [:]
        for number in expected(by: route) { missing[number, default: 0] += 1 }
        for number in confirmed where route.kind == .federatedExchange { missing[number] = 1 }
        return missing.merging((queue(target)?.copies ?? [:]).mapValues { -$0 }, uniquingKeysWith: +)
    }

    /// With all sources empty, each target must have stored every message at least as often as its source did.
    func checkFinalState() {
        for route in routes where isEnabled {
            for target in route.targets {
                let missing = shortfall(of: target, route)
                simulation.coverage.add(.linkDuplicate, UInt64(missing.values.reduce(0) { $0 + max(0, -$1) }))
                guard let missingMessage = missing.filter({ $0.value > 0 }).keys.min() else { continue }
                simulation.fail("links lose nothing", "\(target) lacks message \(missingMessage) of \(route.source)")
            }
        }
    }
}
