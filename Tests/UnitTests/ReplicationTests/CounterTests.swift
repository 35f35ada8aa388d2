import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// A state machine that sums the bytes of its commands. The sum resets five seconds after the last command.
private struct Counter: GroupState {
    static let initial = Counter()
    var appliedIndex = LogIndex.zero
    var sum: UInt64 = 0
    private var end: UInt64 = 0

    var approximateSnapshotSize: Int { 24 }
    var nextTimeout: WallTime? { sum > 0 ? WallTime(milliseconds: end) : nil }

    mutating func apply(_ entry: Entry, into effects: inout [Never]) {
        appliedIndex = entry.index
        if entry.header.timestamp.milliseconds >= end { sum = 0 }
        guard entry.header.kind == .commands, !entry.headers.isEmpty else { return }
        for byte in entry.headers.toArray() { sum += UInt64(byte) }
        end = entry.header.timestamp.milliseconds + 5_000
    }

    func encodeSnapshot(into writer: inout ByteWriter) {
        for number in [appliedIndex.rawValue, sum, end] { writer.write(number) }
    }
}

extension Counter {
    init(snapshot: Bytes) throws(DecodingFailure) {
        self = try snapshot.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try Counter(appliedIndex: LogIndex(reader.read()), sum: reader.read(), end: reader.read())
        }
    }
}

/// A replica of a counter. It has no clients, so the defaults of `HostedMachine` suffice.
private final class HostedCounter: HostedMachine {
    let replica: ReplicaHandle
    private(set) var counter = Counter.initial

    init(_ replica: ReplicaHandle) { self.replica = replica }

    var state: any GroupState { counter }

    func apply(_ entry: Entry, now: Instant) {
        var effects: [Never] = []
        counter.apply(entry, into: &effects)
    }

    func restore(_ state: any GroupState, at index: LogIndex) {
        if let restored = state as? Counter { counter = restored }
    }
}

private final class CounterService: MachineService {
    static let kind = GroupKind(200)
    static var stateType: any GroupState.Type { Counter.self }
    private(set) var counters: [GroupID: HostedCounter] = [:]

    init(host: MachineHost) {}

    func makeMachine(for replica: ReplicaHandle) -> any HostedMachine {
        let counter = HostedCounter(replica)
        counters[replica.group] = counter
        return counter
    }
}

/// Runs a custom state machine next to a queue.
@Suite struct CounterTests {
    private let group = GroupID(1 << 40)
    private let descriptor = GroupDescriptor(
        members: ToyNodes.members, preferredLeader: NodeID(1), kind: CounterService.kind)

    private func counter(on shard: Shard) -> HostedCounter? {
        (shard.service(for: CounterService.kind) as? CounterService)?.counters[group]
    }

    private func add(_ count: Int, _ nodes: ToyNodes) {
        for _ in 0..<count {
            for shard in nodes.shards { counter(on: shard)?.replica.propose(batch("\u{2}")) }
            nodes.advance(milliseconds: 1)
        }
        nodes.advance(milliseconds: 600)
    }

    private func sums(_ nodes: ToyNodes) -> [UInt64?] { nodes.shards.map { counter(on: $0)?.counter.sum } }

    @Test(arguments: [0, 1 << 20])
    func aCounterIsReplicatedSnapshottedAndRecovered(inlineStateLimit: Int) throws {
        var configuration = ToyNodes.frequentSnapshots
        configuration.inlineStateLimit = inlineStateLimit
        let nodes = ToyNodes(configuration, services: [QueueService.self, CounterService.self])
        nodes.found()
        for shard in nodes.shards { try shard.create(group, descriptor, now: nodes.now) }
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.advance(milliseconds: 50)
        let queue = try #require(nodes.declareQueue())
        let client = ToyClient(queue, nodes)
        client.publish("a")
        nodes.onLeaderMessage = { _, _, _ in }
        add(5, nodes)
        #expect(sums(nodes) == [10, 10, 10])

        // The disconnected node gets a snapshot, because the entries have been compacted.
        nodes.cut(NodeID(3))
        add(20, nodes)
        let base = nodes[1].inspector.base(of: group)
        #expect(sums(nodes) == [50, 50, 10] && base > LogIndex(20))
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(sums(nodes) == [50, 50, 50])
        #expect(nodes.events[NodeID(3), default: []].contains(.snapshotInstalled(group, base, from: NodeID(1))))

        // All nodes restore their snapshots before any of them has read an entry.
        nodes.restart()
        #expect(sums(nodes).allSatisfy { (40...50).contains($0 ?? 0) })
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 500)
        add(1, nodes)
        #expect(sums(nodes) == [52, 52, 52])
        #expect(nodes.shards.map { $0.queues.machine(of: queue.group)?.messagesReady } == [1, 1, 1])

        nodes.advance(milliseconds: 5_000)
        #expect(sums(nodes) == [0, 0, 0])
    }

    @Test func aGroupOfAnUnregisteredKindIsNotCreated() {
        let nodes = ToyNodes.registered()
        let error = #expect(throws: UnknownGroupKind.self) { try nodes[1].create(group, descriptor, now: nodes.now) }
        #expect(error?.description == "group \(group.rawValue) is of kind 200, which this release does not support")
        #expect(nodes[1].replicaState(of: group) == nil)
    }

    @Test func aStoredGroupOfAnUnregisteredKindIsRefusedAndKept() throws {
        let nodes = ToyNodes(services: [QueueService.self, CounterService.self])
        nodes.found()
        for shard in nodes.shards { try shard.create(group, descriptor, now: nodes.now) }
        nodes.advance(milliseconds: 50)
        add(3, nodes)

        nodes.services = [QueueService.self]
        nodes.restart()
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 500)
        #expect(nodes[1].lifecycle.unknownGroups.map(\.group) == [group])
        #expect(nodes[1].replicaState(of: group) == nil && nodes[1].queues.machine(of: group) == nil)

        nodes.services = [QueueService.self, CounterService.self]
        nodes.restart()
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 500)
        #expect(nodes[1].lifecycle.unknownGroups.isEmpty && sums(nodes) == [6, 6, 6])
    }
}
