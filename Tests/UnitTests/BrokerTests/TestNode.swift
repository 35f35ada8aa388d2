import Gateway
import GatewayHost
import LogStore
import Logging
import Loops
import NIOCore
import NIOEmbedded
import NodeRuntime
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// One node of a `TestCluster`: the server's shard, wiring and gateways, with embedded event loops and a log in memory.
final class TestNode: WiredNode {
    private unowned let cluster: TestCluster
    let shard: Shard
    let queues: QueueService
    private(set) var wiring: NodeWiring!
    /// The main loop is the first.
    private let loops: [TestLoop]
    private(set) var wantsFlush = false
    private(set) var log: [GroupID: [LogIndex: Entry]] = [:]
    private var pendingReads: [ReadRequest] = []
    /// The most bytes of commands that were sent to other nodes in one turn.
    private(set) var maxForwardedBytes = 0
    /// The most metadata changes that were applied in one turn.
    private(set) var maxChangesPerFlush = 0

    /// Whether reads from the log are held back, as on a stalled disk.
    var holdsReads = false
    /// The index of an event loop that is stalled.
    var stalledLoop: Int?
    /// If set, the main gateway sees this copy of the metadata instead of the shard's.
    var pinnedTopology: Topology?
    /// Stops the node from updating its lease, so that the test can set it.
    var isLeasePinned = false
    /// If set, this answers the metadata checks instead of the metadata leader.
    var isCurrent: (() -> Bool)?
    /// If set, metadata checks wait here for the test's answer.
    var heldMetadataChecks: [(Bool) -> Void]?

    var gateways: GatewayLoops { wiring.gateways }
    var gateway: GatewayLoop { gateways.main }

    init(
        _ shard: Shard, in cluster: TestCluster, loops count: Int, configuration: BrokerConfiguration,
        bridge: (any TopicBridge.Type)?
    ) {
        self.cluster = cluster
        self.shard = shard
        queues = shard.queues
        loops = (0..<count).map { TestLoop(in: cluster, seed: UInt64(shard.node.rawValue) << 16 + UInt64($0)) }
        let gateways = GatewayLoops(
            node: self, configuration: configuration, bridge: bridge, main: loops[0], others: Array(loops.dropFirst()),
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }), seed: UInt64(nodeID.rawValue),
            now: instant)
        let record = NodeRecord(
            id: nodeID, name: "warren@\(nodeID.rawValue)", directoryID: shard.directoryID, peerAddress: "",
            clientAddress: "",
            managementAddress: "")
        let guest = UserRecord(
            name: "guest", passwordHash: PasswordHash(password: "guest", salt: 7), tags: ["administrator"])
        wiring = NodeWiring(self, gateways: gateways, record: record, defaults: TopologyBootstrap(user: guest))
    }

    /// The gateway of an event loop, by its number.
    func gateway(on loop: Int) -> GatewayLoop {
        runLoops()
        return gateways.accessors[loop]()!
    }

    func setBackedUp(_ isBackedUp: Bool, to peer: NodeID) {
        shard.setBackedUp(peer, isBackedUp, now: instant)
        if !isBackedUp { wiring.handle(.peerLinkDrained(peer)) }
    }

    /// Passes the pending events between the event loops, and runs the timers that are due within `time`.
    func runLoops(for time: Interval = .zero) {
        if isLeasePinned { gateways.flushed() } else { wiring.flushed() }
        for (number, loop) in loops.enumerated().reversed() where number != stalledLoop {
            loop.eventLoop.advanceTime(by: .nanoseconds(Int64(time.nanoseconds)))
        }
    }

    /// Flushes the gateways and the shard, performs the shard's I/O, and returns whether there was any work.
    func runIteration() -> Bool {
        if !holdsReads { completeReads() }
        if wantsFlush {
            wantsFlush = false
            wiring.flush()
        }
        let output = shard.flush(now: instant, wall: wallTime)
        var queueOutput = queues.takeOutput()
        let hadOutput = !output.isEmpty || !queueOutput.isEmpty
        let commandBytes = output.payloads.map { peer, payload in cluster.deliver(payload, from: nodeID, to: peer) }
        maxForwardedBytes = max(maxForwardedBytes, commandBytes.reduce(0, +))
        maxChangesPerFlush = max(maxChangesPerFlush, output.topologyApplied.reduce(0) { $0 + $1.changes.count })
        queueOutput.leaderMessages.removeAll { !cluster.queue($0.group).recordAndShouldDeliver($0.message) }
        output.forEachEvent(with: queueOutput, wiring.handle)
        write(output)
        pendingReads += output.reads
        for work in output.snapshotWork { shard.at(instant).snapshotJobs.finished(work.id, work.run()) }
        for case .violation(let group, let violation) in output.events { preconditionFailure("\(group): \(violation)") }
        runLoops()
        return hadOutput || wantsFlush || shard.hasPostponedWork
    }

    private func write(_ output: ShardOutput) {
        guard !output.records.isEmpty else { return }
        var locations: [EntryLocation] = []
        for case .entry(let entry) in output.records {
            log[entry.group, default: [:]][entry.index] = entry
            locations.append(
                EntryLocation(
                    group: entry.group, index: entry.index, term: entry.term, segment: 1, offset: 0,
                    length: UInt32(entry.bytes.count), checksum: CRC32C.checksum(entry.bytes)))
        }
        shard.logCompleted([LogCompletion(ticket: output.ticket, locations: locations)], now: instant)
    }

    private func completeReads() {
        while let read = pendingReads.popLast() {
            if let bodies = read.bodies {
                shard.at(instant).entryLoader.bodiesRead(read.id, bodies.run { log[$0.group]?[$0.index]?.bytes[$1] })
            } else {
                let entries = read.locations.compactMap { log[$0.group]?[$0.index] }
                shard.readCompleted(read.id, .success(entries), now: instant)
            }
        }
    }

    // MARK: BrokerNode

    var topology: Topology { pinnedTopology ?? shard.topology }
    var instant: Instant { cluster.now }
    var wallTime: WallTime { loops[0].wallTime }
    func newSecret() -> String { loops[0].newSecret() }
    func setNeedsFlush() { wantsFlush = true }
    func setDiskAlarm(_ isRaised: Bool) {}
    func schedule(after delay: Interval, _ work: @escaping () -> Void) { loops[0].schedule(after: delay, work) }

    func confirmMetadata(_ completion: @escaping (Bool) -> Void) {
        if heldMetadataChecks != nil {
            heldMetadataChecks?.append(completion)
        } else if let isCurrent {
            completion(isCurrent())
        } else {
            wiring.requests.confirm(completion)
        }
    }
}

/// An embedded event loop on the cluster's clock, by which leases expire. Only the test's thread uses it.
private final class TestLoop: LoopExecutor, @unchecked Sendable {
    let eventLoop = EmbeddedEventLoop()
    private unowned let cluster: TestCluster
    private var random: SeededRandom

    init(in cluster: TestCluster, seed: UInt64) {
        self.cluster = cluster
        random = SeededRandom(seed: seed)
    }

    var isCurrent: Bool { true }
    var instant: Instant { cluster.now }
    var wallTime: WallTime { WallTime(milliseconds: 1_700_000_000_000 + instant.nanoseconds / 1_000_000) }
    func execute(_ task: @escaping @Sendable () -> Void) { eventLoop.execute(task) }
    func schedule(after delay: Interval, _ work: @escaping () -> Void) { eventLoop.schedule(after: delay, work) }
    func newSecret() -> String { "secret\(random.next())" }
    func newSeed() -> UInt64 { random.next() }
}
