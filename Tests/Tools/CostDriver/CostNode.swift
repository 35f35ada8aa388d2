import DeadLetters
import Gateway
import GatewayHost
import LogStore
import Logging
import NIOEmbedded
import NodeRuntime
import NodeTypes
import PeerLink
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// A node in one thread: production's broker, shard, node log and peer frames, with a shell that does at once what
/// production gives to threads and sockets.
final class CostNode {
    private unowned let cluster: CostCluster
    let shard: Shard
    let eventLoop = EmbeddedEventLoop()
    private(set) var gateway: GatewayLoop!
    private var log: NodeLog<FileDisk>
    private var reader: EntryReader<FileDisk>
    /// What became durable since the last turn.
    private var durable: [LogCompletion] = []
    private var reads: [ReadRequest] = []
    private var work: [SnapshotWork] = []
    private var inbox: [(from: NodeID, bytes: Bytes)] = []
    private var links: [NodeID: Link] = [:]
    private var completions: [UInt64: (Result<TopologyOutcome, ProposeFailure>) -> Void] = [:]
    /// Timers that were set in a measured turn. They start only after it, so that work which the broker spreads over
    /// several turns is not measured as one.
    private var newTimers: [(delay: Interval, action: () -> Void)] = []
    private var needsFlush = false
    private lazy var announcer = makeAnnouncer()
    /// The node is part of the cluster.
    var isReady: Bool { announcer.isAnnounced }

    /// The connection with a peer.
    private final class Link {
        var incoming = PeerFrameReader(limit: PeerFrame.maximumPayload)
        var outgoing = ByteWriter()
    }

    init(
        _ id: NodeID, of nodes: [NodeID], directory: String, configuration: BrokerConfiguration,
        shard limits: ShardConfiguration, cluster: CostCluster
    )
        throws
    {
        self.cluster = cluster
        let disk = try FileDisk(path: "\(directory)/node\(id.rawValue)")
        var random = SeededRandom(seed: UInt64(id.rawValue))
        let recovered: RecoveredDirectory
        (log, recovered) = try NodeLog.open(disk: disk, randomness: &random)
        reader = EntryReader(disk: disk)
        shard = Shard(
            node: id, peers: nodes.filter { $0 != id }, recovered: recovered, configuration: limits,
            services: [QueueService.self],
            seed: random.next(), now: cluster.now)
        gateway = GatewayLoop(
            node: self, configuration: configuration,
            logger: Logger(label: "cost", factory: { _ in SwiftLogNoOpLogHandler() }), seed: random.next(),
            now: cluster.now)
        gateway.features = [DeadLetterPublisher(gateway)]
    }

    /// The cluster is founded, and all links stand.
    func begin(with members: [GroupDescriptor.Member]) {
        shard.createMetadataGroup(members: members, now: cluster.now)
        for member in members where member.node != nodeID {
            let identity = PeerIdentity(node: member.node, directoryID: member.directoryID, incarnation: Incarnation(1))
            links[member.node] = Link()
            shard.peerLinkUp(identity, now: cluster.now)
            shard.nodeUp(member.node, identity.incarnation, now: cluster.now)
            gateway.receive(.liveness(.up(member.node, Incarnation(1))))
        }
        needsFlush = true
    }

    /// Bytes of a peer's link.
    func deliver(_ bytes: Bytes, from peer: NodeID) { inbox.append((peer, bytes)) }

    /// Something came by another way; the next turn looks at it.
    func wake() { needsFlush = true }

    /// Whether a turn would have nothing to do.
    var isIdle: Bool { !needsFlush && inbox.isEmpty && durable.isEmpty && reads.isEmpty && work.isEmpty }

    /// Takes what has come and does all that follows from it.
    func turn() throws {
        defer { for (delay, action) in newTimers.take() { eventLoop.schedule(after: delay, action) } }
        guard !isIdle else { return }
        try receive()
        for request in reads.take() { try complete(request) }
        for work in work.take() {
            shard.at(cluster.now).snapshotJobs.finished(work.id, cluster.offLoop { work.run() })
        }
        if !durable.isEmpty { shard.logCompleted(durable.take(), now: cluster.now) }
        for _ in 0..<4 {
            needsFlush = false
            gateway.flush()
            try perform(shard.flush(now: cluster.now, wall: cluster.wall))
            if !needsFlush { break }
        }
        for peer in links.keys.sorted() {
            guard let bytes = links[peer]?.outgoing.take(), !bytes.isEmpty else { continue }
            cluster[peer].deliver(bytes, from: nodeID)
        }
        try cluster.offLoop { try writeLog() }
        if shard.hasPostponedWork { needsFlush = true }
    }

    /// Lets time pass.
    func tick() {
        shard.tick(now: cluster.now)
        gateway.receive(.tick(cluster.now))
        announcer.announce(metadataLeader: shard.topologyLeader)
        needsFlush = true
    }

    private func receive() throws {
        for (peer, bytes) in inbox.take() {
            guard let link = links[peer] else { continue }
            try bytes.withUnsafeBytes { buffer in
                var offset = 0
                while let frame = try link.incoming.next(buffer, at: &offset) {
                    guard shard.receive(frame.payload, from: peer, now: cluster.now) else {
                        throw CostFailure("a peer's payload was not understood")
                    }
                }
            }
        }
    }

    private func perform(_ output: ShardOutput) throws {
        if !output.records.isEmpty { cluster.offLoop { log.stage(output.records, ticket: output.ticket) } }
        if !output.releases.isEmpty { log.release(output.releases) }
        for (peer, payload) in output.payloads {
            guard let link = links[peer] else { continue }
            PeerFrame(kind: .message, payload: payload).encode(into: &link.outgoing)
        }
        reads += output.reads
        work += output.snapshotWork
        for event in output.events {
            switch event {
            case .violation, .malformedMessage, .readFailed, .entryDamaged: throw CostFailure("\(event)")
            default: break
            }
        }
        output.forEachEvent(with: shard.queues.takeOutput()) { event in
            gateway.receive(event)
            guard case .topologyApplied(let applied) = event else { return }
            for one in applied where one.request.node == nodeID {
                completions.removeValue(forKey: one.request.counter)?(.success(one.outcome))
            }
        }
    }

    private func writeLog() throws {
        while let write = try log.prepareFrame() {
            try log.disk.write(write.file, at: write.offset, write.parts)
            try log.disk.sync(write.file)
            durable += log.frameDurable(write)
            try log.prepareSegments()
        }
    }

    private func complete(_ request: ReadRequest) throws {
        if let bodies = request.bodies {
            let outcome = cluster.offLoop { reader.readBodies(bodies) }
            return shard.at(cluster.now).entryLoader.bodiesRead(request.id, outcome)
        }
        var entries: [Entry] = []
        for result in cluster.offLoop({ reader.read(request.locations) }) { entries.append(try result.get()) }
        shard.readCompleted(request.id, .success(entries), now: cluster.now)
    }

    // MARK: The node's entry in the metadata

    private func makeAnnouncer() -> NodeAnnouncer {
        let guest = UserRecord(
            name: "guest", passwordHash: PasswordHash(password: "guest", salt: 1), tags: ["administrator"])
        let record = NodeRecord(
            id: nodeID, name: "node\(nodeID.rawValue)", directoryID: shard.directoryID, peerAddress: "",
            clientAddress: "",
            managementAddress: "")
        return NodeAnnouncer(self, record: record, defaults: TopologyBootstrap(user: guest))
    }
}

extension CostNode: BrokerNode {
    func newSecret() -> String { "secret" }

    var nodeID: NodeID { shard.node }
    var incarnation: Incarnation { shard.incarnation }
    var members: [NodeID] { shard.clusterMembers }
    var topology: Topology { shard.topology }

    func leader(of group: GroupID) -> (node: NodeID?, term: Term) { shard.leader(of: group) }
    func commandBudget(to node: NodeID) -> Int? { shard.commandBudget(to: node) }

    func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        shard.queues.send(message, group: group, to: node, now: cluster.now)
        needsFlush = true
    }

    func whenSent(to node: NodeID, _ done: @escaping () -> Void) { done() }
    func setBackedUp(loop: UInt16, _ isBackedUp: Bool) { shard.queues.setBackedUp(loop: loop, isBackedUp) }

    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        completions[shard.propose(command, now: cluster.now).counter] = completion
        needsFlush = true
    }

    func sendToGateway(_ gatewayID: GatewayID, _ payload: Bytes) {
        shard.sendToGateway(of: gatewayID.node, loop: gatewayID.loop, payload)
        needsFlush = true
    }

    /// A measured cluster has no faults, and its clients wait for each change of the metadata.
    func confirmMetadata(_ completion: @escaping (Bool) -> Void) { completion(true) }

    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        preconditionFailure("a measured cluster has no MQTT stores")
    }

    // Nor has it idle queues, traces or alarms.
    func expediteElection(of group: GroupID) {}
    func wakeQueue(_ group: GroupID) {}
    func trace(_ trace: String, in group: GroupID) {}
    func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool) {}
    func setAlarmedNodes(_ nodes: [NodeID]) {}
    func countKeys(_ done: @escaping ([Int]) -> Void) {}
    func forgetKeys(above ceiling: Int, for node: NodeID, logger: Logger) {}

    func isUp(_ node: NodeID) -> Bool { shard.isUp(node) }
    func isLinked(_ node: NodeID) -> Bool { shard.isUp(node) }
    func hasEnded(_ node: NodeID) -> Bool { false }
    func setNeedsFlush() { needsFlush = true }
    /// The clock runs during a measured turn, so that the broker can limit the length of its turns.
    var instant: Instant { cluster.now + (cluster.meter?.elapsed ?? .zero) }
    var wallTime: WallTime { cluster.wall }
    var clockCorrection: Int64 { shard.clock.correction }

    func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        if cluster.meter == nil { eventLoop.schedule(after: delay, action) } else { newTimers.append((delay, action)) }
    }
}

extension Array {
    /// Leaves nothing behind.
    mutating func take() -> [Element] {
        defer { self = [] }
        return self
    }
}
