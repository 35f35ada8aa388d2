import Messages
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The invariants of shovels. It reads from the committed logs what their source and target queues have stored.
final class LinkChecker {
    private struct Queue {
        let name: String
        var machine = QueueMachine()
        /// The numbers in the bodies of all messages that it has ever stored, in order.
        var stored: [UInt64] = []
        /// How many messages with each number it has ever stored.
        var copies: [UInt64: Int] = [:]
        /// For a source, the numbers of the messages that it still has, and how many with each number have left it.
        var live: [MessageID: UInt64] = [:]
        var acknowledged: [UInt64: Int] = [:]
    }

    private unowned let simulation: Simulation
    private var queues: [GroupID: Queue] = [:]
    /// Committed entries were lost, or a queue was given up, so the logs no longer tell what was moved.
    private var hasLostHistory = false

    init(_ simulation: Simulation) { self.simulation = simulation }

    private var isComparable: Bool { !hasLostHistory && simulation.abandoned.isEmpty }

    private func queue(_ name: String) -> Queue? {
        simulation.checker.topology.queue(name, vhost: "/").flatMap { queues[$0.group] }
    }

    /// Follows a committed entry, and returns whether its queue belongs to a shovel.
    func apply(_ entry: Entry) -> Bool {
        let name = queues[entry.group]?.name ?? simulation.checker.topology.queue(group: entry.group)?.name
        guard let name, let route = LinkRoute.all.first(where: { name.hasPrefix($0.name) }) else { return false }
        var queue = queues.removeValue(forKey: entry.group) ?? Queue(name: name)
        // The checker looks at what a faulty machine stores, so it needs the same fault.
        if let plant = simulation.plant, plant.needsShovels {
            queue.machine.planted.activeBug = plant.queueBug(of: NodeID(1))
        }
        var effects: [QueueEffect] = []
        let (before, published) = (queue.stored.count, queue.machine.traffic.published)
        queue.machine.apply(entry, into: &effects)
        for (id, number) in queue.machine.traffic.published > published ? messages(of: entry, in: queue.machine) : [] {
            queue.stored.append(number)
            queue.copies[number, default: 0] += 1
            if name == route.source { queue.live[id] = number }
        }
        if name == route.source && isComparable { checkAcknowledgements(of: &queue, route) }
        queues[entry.group] = queue
        guard name != route.source, isComparable else { return true }
        simulation.coverage.add(.linkMessage, UInt64(queue.stored.count - before))
        simulation.coverage.add(.linkRepeat, UInt64(repeats(in: entry)))
        let sent = self.queue(route.source)?.stored ?? []
        for place in before..<queue.stored.count where route.isExact {
            guard place >= sent.count || sent[place] != queue.stored[place] else { continue }
            let isRepeated = queue.stored[..<place].contains(queue.stored[place])
            simulation.fail(
                isRepeated ? "links move once" : "links keep order",
                "\(name) stored message \(queue.stored[place]) at position \(place)")
        }
        return true
    }

    /// At all times, each target has stored at least as many copies of a content as have left the source.
    private func checkAcknowledgements(of source: inout Queue, _ route: LinkRoute) {
        guard Int(source.machine.messagesReady + source.machine.messagesUnacknowledged) < source.live.count else {
            return
        }
        let remaining = Set(source.machine.liveMessages())
        let gone = source.live.filter { !remaining.contains($0.key) }
        for id in gone.keys { source.live[id] = nil }
        for number in gone.values.sorted() {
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
            return entry.bodies[location.range].withUnsafeBytes {
                (try? MessageView($0)).flatMap { MessageStamp($0.body) }
            }
            .map { (id, $0.message) }
        }
    }

    private func repeats(in entry: Entry) -> Int {
        entry.headers.withUnsafeBytes { headers in
            var (reader, count) = (CommandReader(headers), 0)
            while let command = try? reader.next() {
                if case .enqueue(let run) = command, run.options.mayRepeat { count += 1 }
            }
            return count
        }
    }

    /// Forgets a group whose entries are lost or will be applied again.
    func forget(_ group: GroupID) { if queues.removeValue(forKey: group) != nil { hasLostHistory = true } }

    func compareStates(of process: SimulatedProcess) {
        for (group, queue) in queues.sorted(by: { $0.key < $1.key }) {
            guard let machine = process.shard(of: group).queues.machine(of: group),
                machine.appliedIndex == queue.machine.appliedIndex, machine.stateHash() != queue.machine.stateHash()
            else { continue }
            simulation.fail("equal states", "\(group) of \(process.node) differs at \(machine.appliedIndex)")
        }
    }

    func hasReadyMessages(_ name: String) -> Bool { queue(name)?.machine.messagesReady ?? 0 > 0 }

    /// A source queue that still has messages.
    var unfinishedWork: String? {
        for route in LinkRoute.all {
            guard let machine = queue(route.source)?.machine else { return "\(route.source) has no entries" }
            let (ready, held) = (machine.messagesReady, machine.messagesUnacknowledged)
            if ready + held > 0 { return "\(route.source) has \(ready) ready and \(held) unacknowledged messages" }
        }
        return nil
    }

    /// With all sources empty, each target must have stored every message at least as often as its source did.
    func account() {
        for route in LinkRoute.all where isComparable {
            for target in route.targets {
                var owed: [UInt64: Int] = [:]
                for number in queue(route.source)?.stored ?? [] { owed[number, default: 0] += 1 }
                for number in queue(target)?.stored ?? [] { owed[number, default: 0] -= 1 }
                simulation.coverage.add(.linkDuplicate, UInt64(owed.values.reduce(0) { $0 + max(0, -$1) }))
                guard let lost = owed.filter({ $0.value > 0 }).keys.min() else { continue }
                simulation.fail("links lose nothing", "\(target) lacks message \(lost) of \(route.source)")
            }
        }
    }
}
