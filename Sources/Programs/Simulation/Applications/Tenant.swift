import AMQP
import Messages
import Primitives
import QuorumQueue
import Topology

/// The virtual host of the `Applications`. Its queues have no `QueueModel`, because the broker's routing decides which
/// of them get a message, and when. A `DeliveryLedger` checks what their consumers receive instead.
final class Tenant {
    static let vhost = "applications"

    unowned let simulation: Simulation
    /// The state of each queue after the entries that any replica has applied.
    private(set) var machines: [GroupID: QueueMachine] = [:]
    private var messages: [GroupID: [Position: UInt64]] = [:]
    /// The queues whose spool (hinted handoff) has lost its writer. They may get messages twice, and out of order.
    private(set) var replayedQueues: Set<GroupID> = []
    /// The messages that a queue had stored when a memory alarm made it forget which dead letters it has.
    private(set) var forgottenMessages: [GroupID: Set<UInt64>] = [:]
    private var declaredAt: LogIndex?
    private var declaringChannel: SimulatedChannel?

    init(_ simulation: Simulation) { self.simulation = simulation }

    var topology: Topology { simulation.topology }
    var isDeclared: Bool { declaredAt != nil }

    func queue(_ name: String) -> QueueRecord? { topology.queue(name, vhost: Self.vhost) }
    func machine(of name: String) -> QueueMachine? { queue(name).flatMap { machines[$0.group] } }

    // MARK: Clients

    /// Returns nil until the node knows all declarations.
    func connect(to process: SimulatedProcess) -> SimulatedConnection? {
        guard let declaredAt, process.broker.oldestApplied >= declaredAt else { return nil }
        return process.clients.openConnection(vhost: Self.vhost)
    }

    /// Creates the virtual host, then its permissions, and then the declared objects: one step in each call.
    func declare(_ declarations: [Method], through process: SimulatedProcess) {
        guard process.isAnnounced, declaringChannel?.isOpen != true else { return }
        guard process.broker.oldestTopology.permissions(user: "guest", vhost: Self.vhost) != nil else {
            let grant = TopologyCommand.setPermissions(
                user: "guest", vhost: Self.vhost, configure: ".*", write: ".*", read: ".*")
            let exists = topology.virtualHost(Self.vhost) != nil
            _ = process.propose(exists ? grant : .putVirtualHost(VirtualHostRecord(name: Self.vhost)))
            return
        }
        guard let connection = process.clients.openConnection(vhost: Self.vhost) else { return }
        let channel = connection.openChannel()
        declaringChannel = channel
        for method in declarations { channel.sendRequest(method) }
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: 1))) { [unowned self, unowned connection] _ in
            declaredAt = topology.lastApplied
            connection.leave()
        }
    }

    // MARK: Committed entries

    func observe(_ changes: [TopologyChange], in topology: Topology) {
        for case .queueCreated(let queue) in changes where queue.vhost == Self.vhost {
            machines[queue.group] = QueueMachine()
            machines[queue.group]?.planted.activeBug =
                simulation.plant?.isInDeadLetters == true ? simulation.plant : nil
        }
        for group in topology.spools.queues where !topology.spools.orphans(of: group).isEmpty {
            if replayedQueues.insert(group).inserted { simulation.coverage.add(.orphanedSpool) }
        }
    }

    /// Returns false if the entry belongs to another virtual host.
    func apply(_ entry: Entry) -> Bool {
        var effects: [QueueEffect] = []
        guard machines[entry.group]?.apply(entry, into: &effects) != nil else { return false }
        simulation.trace.log("\(entry.group) of the applications, \(entry.index): \(entry.commands)")
        guard entry.header.kind == .commands else { return true }
        for case .forgetGaps in entry.commands {
            forgottenMessages[entry.group] = Set((messages[entry.group] ?? [:]).values)
        }
        let table = MessageTable(entry)
        for ordinal in 0..<table.count {
            let stamp = table[ordinal].flatMap { location in
                entry.bodies[location.range].withUnsafeBytes {
                    (try? MessageView($0))?.withAMQP091 { MessageStamp($0.body) }
                }
            }
            messages[entry.group, default: [:]][Position(index: entry.index, ordinal: ordinal)] = stamp?.message
        }
        return true
    }

    func contents(of name: String) -> [(position: Position, message: UInt64, wait: LiveMessageState)] {
        guard let group = queue(name)?.group else { return [] }
        var waitingMessages: [(position: Position, message: UInt64, wait: LiveMessageState)] = []
        machines[group]?.forEachMessageState { waitingMessages.append(($0, messages[group]?[$0] ?? 0, $1)) }
        return waitingMessages.sorted { $0.position < $1.position }
    }

    /// How many messages a queue was sent, including those that it has dropped as duplicates.
    func loggedCount(of name: String) -> Int { queue(name).flatMap { messages[$0.group]?.count } ?? 0 }

    func isDelayed(_ message: UInt64) -> Bool {
        contents(of: QueueRecord.delayQueueName).contains { $0.message == message && $0.wait == .delayed }
    }
}
