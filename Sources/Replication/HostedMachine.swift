package import Primitives
package import QuorumQueue
import Topology

/// A replica's state machine, with what the shard makes of its effects. Called once an entry at most, never once a
/// message.
protocol HostedMachine: AnyObject {
    /// A copy: not for the way of a message.
    var state: any GroupState { get }
    /// It needs no entry's body any more.
    var refersToNothing: Bool { get }
    var nextTimeout: WallTime? { get }
    /// Clients of every node wait for their own copy: all followers get entries, and hear of commits, at once.
    var isUrgent: Bool { get }

    func apply(_ entry: Entry, of replica: Replica, in shard: Shard)
    /// The replica leads, and has applied all that was ever committed.
    func startServing(_ replica: Replica, in shard: Shard)
}

extension HostedMachine {
    var refersToNothing: Bool { state.liveIndices.isEmpty }
    var nextTimeout: WallTime? { state.nextTimeout }
    var isUrgent: Bool { false }

    func startServing(_ replica: Replica, in shard: Shard) {}
}

/// A queue: its leader serves clients.
final class HostedQueue: HostedMachine {
    var machine: QueueMachine
    /// Messages so far, sampled while there are some.
    var samples = TrafficSamples()
    var head = QueueHead()
    /// What a backup reads.
    var image: QueueImage?
    /// When somebody was called for its dead letters; nil when somebody has come.
    var lastDeadLetterCall: Instant?
    /// The table of the entry that was last delivered from.
    private var lastTable: (index: LogIndex, term: Term, table: MessageTable)?

    init(_ machine: QueueMachine) { self.machine = machine }

    var state: any GroupState { machine }
    var refersToNothing: Bool { inPlace(&machine) { $0.isEmpty } }
    var nextTimeout: WallTime? { inPlace(&machine) { $0.nextTimeout } }

    /// Messages wait although there are consumers.
    var isBacklogged: Bool { inPlace(&machine) { $0.consumerCount > 0 && $0.messagesReady > 0 } }

    var sample: QueueSample {
        QueueSample(
            traffic: machine.traffic, ready: machine.messagesReady, unacknowledged: machine.messagesUnacknowledged)
    }

    func apply(_ entry: Entry, of replica: Replica, in shard: Shard) {
        shard.effects.removeAll(keepingCapacity: true)
        // What a start applies happened before.
        if entry.header.kind == .commands && !replica.isCatchingUp {
            samples.noteActivity(at: shard.now, isBacklogged: isBacklogged, sample)
        }
        machine.apply(entry, into: &shard.effects)
        shard.performEffects(replica, self)
        if lastTable != nil && refersToNothing { lastTable = nil }
    }

    func startServing(_ replica: Replica, in shard: Shard) { shard.startServing(replica, self) }

    func table(of entry: Entry) -> MessageTable {
        if let lastTable, lastTable.index == entry.index, lastTable.term == entry.term { return lastTable.table }
        // The table outlives the entry, and a slice of the headers would keep the bodies in memory too.
        let headers = entry.header.kind == .commands ? entry.headers.withUnsafeBytes { Bytes(copying: $0) } : Bytes()
        let table = MessageTable(headers: headers, bodiesLength: entry.header.bodiesLength)
        lastTable = (entry.index, entry.term, table)
        return table
    }
}

/// The cluster's metadata. Their state is the shard's, which goes by it before their group is here.
private final class HostedMetadata: HostedMachine {
    private unowned let shard: Shard

    init(_ shard: Shard) { self.shard = shard }

    var state: any GroupState { shard.topology }
    var isUrgent: Bool { true }

    func apply(_ entry: Entry, of replica: Replica, in shard: Shard) { shard.applyTopology(entry) }
    func startServing(_ replica: Replica, in shard: Shard) { shard.startServingTopology(replica) }
}

/// A machine whose effects nobody waits for: its owner looks at its state.
private final class HostedState<State: GroupState>: HostedMachine {
    private var value: State

    init(_ value: State) { self.value = value }

    var state: any GroupState { value }

    func apply(_ entry: Entry, of replica: Replica, in shard: Shard) {
        var effects: [State.Effect] = []
        value.apply(entry, into: &effects)
    }
}

extension Shard {
    func stateType(of group: GroupID) -> any GroupState.Type { configuration.machines[group] ?? QueueMachine.self }

    /// Makes a state the replica's: the first, or a snapshot's.
    func put(_ state: some GroupState, at index: LogIndex, into replica: Replica) {
        replica.groupTime.adjust(to: state.time, at: now)
        switch state {
        case let machine as QueueMachine:
            if let queue = replica.queue { queue.machine = machine } else { replica.machine = HostedQueue(machine) }
        case let topology as Topology:
            replica.machine = HostedMetadata(self)
            replaceTopology(by: topology, at: index)
        default: replica.machine = HostedState(state)
        }
    }

    /// Creates this node's replica of a group that `ShardConfiguration.machines` names, unless it is here. Every member
    /// does so, with the same `founding`.
    package func create(_ group: GroupID, _ founding: GroupDescriptor, now: Instant) {
        self.now = now
        createReplica(group, founding)
    }

    /// Proposes commands to such a group. They may be lost with the leadership, and are where this node has none.
    package func propose(_ batch: CommandBatch, to group: GroupID) {
        if let replica = replicas[group] { submit(batch, to: replica) }
    }

    /// A group's state, as far as it is applied here.
    package func state(of group: GroupID) -> (any GroupState)? { replicas[group]?.machine?.state }
}
