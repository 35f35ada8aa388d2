import LogStore
import PeerLink
import Primitives
import QueueClient
import QueueHost
import Raft
import Replication
import Topology

/// A cluster of shards, initially three, with simulated network, disks and time. Every output of a shard is carried out
/// at once and in order, unless the test delays it.
final class ToyNodes {
    static let nodes = [NodeID(1), NodeID(2), NodeID(3)]
    static let quorumOnAllNodes = QueuePlacement.quorum(members: nodes, preferredLeader: NodeID(1))

    /// A configuration with a very low snapshot threshold.
    static var frequentSnapshots: ShardConfiguration {
        var configuration = ShardConfiguration()
        configuration.snapshotThreshold = 64
        return configuration
    }

    var shards: [Shard] = []
    var now = Instant.zero + .seconds(1)
    /// The offset of the nodes' wall clocks, in milliseconds. Changing it makes the clocks jump.
    var wallClockOffset: UInt64 = 0 {
        didSet {
            for shard in shards { for peer in shard.peerNodes { reportClock(of: peer, to: shard) } }
        }
    }
    private var wall: WallTime { WallTime(milliseconds: wallClockOffset + now.nanoseconds / 1_000_000) }
    private var heartbeats: UInt64 = 0
    /// Nodes whose disks accept writes but do not complete them.
    var stalled: Set<NodeID> = []
    /// Nodes that are partitioned from all others.
    var cut: Set<NodeID> = []
    /// Pairs of nodes that cannot reach each other.
    private var cutLinks: Set<Set<NodeID>> = []
    /// Payloads from the first node to the second wait for `deliverDelayed`.
    var delayedLink: [NodeID] = []
    private var delayedPayloads: [Bytes] = []
    /// The bytes of all payloads that each node was sent.
    var bytesReceived: [NodeID: Int] = [:]
    /// Entries that a node's disk cannot read.
    var damaged: [NodeID: (group: GroupID, index: LogIndex)] = [:]
    /// The feature level that a node announces, if not the newest.
    var levels: [NodeID: FeatureLevel] = [:]
    var events: [NodeID: [ShardEvent]] = [:]
    var applied: [NodeID: [TopologyApplied]] = [:]
    /// Replies to queue image requests, by request ID.
    private(set) var images: [UInt64: QueueImageAnswer] = [:]
    var scanChunks: [ScanChunkAnswer] = []
    /// Replies to metadata queries, by request ID.
    private(set) var metadataAnswers: [UInt64: Bool] = [:]
    /// Everything that was written.
    var records: [NodeID: [LogRecord]] = [:]
    private var unsyncedWrites: [NodeID: [LogCompletion]] = [:]
    /// The segment that disks report for new entries. After a restart, all entries are in the first.
    var activeSegment: UInt32 = 1
    /// Whether disk reads wait for `completeDelayedReads`.
    var delaysReads = false
    /// The bytes that disks have read as whole entries, and as parts of entries.
    var bytesRead = (whole: 0, partial: 0)
    /// If set, partial reads return a corrupt byte at this offset of every entry.
    var corruptOffsetInPartialReads: Int?
    private var heldReads: [() -> Void] = []
    /// Receives the messages that queue leaders send to gateways.
    var onLeaderMessage: (LeaderMessage, GroupID, NodeID) -> Void = { _, _, _ in }
    private let configuration: ShardConfiguration
    /// The services that shards are created with from now on.
    var services: [any MachineService.Type]
    /// The data directory and incarnation of each node.
    private(set) var identities: [NodeID: PeerIdentity] = [:]

    static func directoryID(_ node: NodeID) -> DirectoryID { DirectoryID(high: 7, low: UInt64(node.rawValue)) }

    static let members = nodes.map { GroupDescriptor.Member(node: $0, directoryID: directoryID($0)) }

    /// The zones of the first nodes, in node order.
    private let zones: [String]

    init(
        _ configuration: ShardConfiguration = ShardConfiguration(), groups: [NodeID: [RecoveredGroup]] = [:],
        services: [any MachineService.Type] = [QueueService.self], zones: [String] = []
    ) {
        self.zones = zones
        self.services = services
        self.configuration = configuration
        for node in ToyNodes.nodes {
            shards.append(makeShard(node, ToyNodes.directoryID(node), Incarnation(1), groups[node]))
        }
    }

    /// - Parameter groups: the recovered groups; nil for an empty data directory.
    private func makeShard(
        _ node: NodeID, _ directoryID: DirectoryID, _ incarnation: Incarnation, _ groups: [RecoveredGroup]? = nil
    ) -> Shard {
        identities[node] = PeerIdentity(node: node, directoryID: directoryID, incarnation: incarnation)
        var recovered = RecoveredDirectory(
            directoryID: directoryID, incarnation: incarnation, isFresh: groups == nil, mayVote: true,
            groups: groups ?? [],
            removedGroups: [])
        recovered.previousIncarnation = Incarnation(incarnation.rawValue - 1)
        recovered.lastFrame = UInt64(groups == nil ? 0 : records[node]?.count ?? 0)
        var configuration = configuration
        if Int(node.rawValue) <= zones.count { configuration.zone = zones[Int(node.rawValue) - 1] }
        return Shard(
            node: node, peers: ToyNodes.nodes.filter { $0 != node }, recovered: recovered,
            configuration: configuration, services: services,
            seed: UInt64(node.rawValue) + UInt64(incarnation.rawValue - 1) << 16, now: now
        )
    }

    /// A cluster whose nodes are registered.
    static func registered(_ configuration: ShardConfiguration = ShardConfiguration(), zones: [String] = []) -> ToyNodes
    {
        let cluster = ToyNodes(configuration, zones: zones)
        cluster.found()
        cluster.advance(milliseconds: 50)
        cluster.register()
        return cluster
    }

    func register() {
        for node in ToyNodes.nodes {
            _ = self[1].propose(
                .registerNode(
                    NodeRecord(
                        id: node, name: "", directoryID: ToyNodes.directoryID(node), peerAddress: "", clientAddress: "",
                        managementAddress: "")), now: now)
        }
    }

    /// Disconnects the node and restarts it on an empty data directory.
    func loseDisk(of node: NodeID, newStore: DirectoryID) {
        cut(node)
        unsyncedWrites[node] = nil
        records[node] = nil
        let incarnation = Incarnation((identities[node]?.incarnation.rawValue ?? 0) + 1)
        shards[Int(node.rawValue) - 1] = makeShard(node, newStore, incarnation)
        self[node.rawValue].createMetadataGroup(members: ToyNodes.members, now: now)
    }

    /// Crashes all nodes at once and restarts them from their disks. Disk reads wait for `completeDelayedReads`.
    func restart() {
        delaysReads = true
        unsyncedWrites = [:]
        for node in ToyNodes.nodes { cut(node) }
        for node in ToyNodes.nodes {
            let incarnation = Incarnation((identities[node]?.incarnation.rawValue ?? 0) + 1)
            shards[Int(node.rawValue) - 1] = makeShard(
                node, ToyNodes.directoryID(node), incarnation, recovered(of: node))
        }
        for node in ToyNodes.nodes { heal(node) }
    }

    /// Restarts a disconnected node from its disk.
    func restart(_ node: NodeID) {
        unsyncedWrites[node] = nil
        let incarnation = Incarnation((identities[node]?.incarnation.rawValue ?? 0) + 1)
        var groups = recovered(of: node)
        if let (group, index) = damaged[node], let position = groups.firstIndex(where: { $0.group == group }) {
            groups[position].damaged = [index]
            groups[position].mayLead = false
        }
        shards[Int(node.rawValue) - 1] = makeShard(node, ToyNodes.directoryID(node), incarnation, groups)
    }

    /// Rebuilds a node's groups from the records that it wrote. Supports only snapshots of one chunk.
    func recovered(of node: NodeID) -> [RecoveredGroup] {
        var groups: [GroupID: RecoveredGroup] = [:]
        var state = Bytes()
        for record in records[node] ?? [] {
            switch record {
            case .groupCreated(let group, let created):
                groups[group] = RecoveredGroup(
                    group: group, term: .zero, vote: nil, created: created, configuration: nil, snapshot: nil,
                    entries: [])
            case .hardState(let group, let term, let vote):
                groups[group]?.term = term
                groups[group]?.vote = vote
            case .configuration(let group, let bytes): groups[group]?.configuration = bytes
            case .entry(let entry): groups[entry.group]?.entries += [ToyNodes.location(of: record)].compactMap { $0 }
            case .groupRemoved(let group, _): groups[group] = nil
            case .snapshotChunk(let chunk): state = chunk.bytes
            case .snapshotCurrent(let mark):
                guard var group = groups[mark.group] else { continue }
                let all = group.retained + group.entries
                group.snapshot = RecoveredSnapshot(index: mark.index, term: mark.term, bytes: state, live: mark.live)
                group.snapshot?.replacesLog = mark.replacesLog
                group.retained = all.filter { entry in mark.live.contains { $0.contains(entry.index) } }
                group.entries = all.filter { $0.index > mark.index }
                groups[mark.group] = group
            case .truncate(let group, let from): groups[group]?.entries.removeAll { $0.index >= from }
            }
        }
        return groups.values.sorted { $0.group < $1.group }
    }

    /// Completes the delayed disk reads. Later reads complete at once.
    func completeDelayedReads() {
        delaysReads = false
        let reads = heldReads
        heldReads = []
        for read in reads { read() }
        runUntilIdle()
    }

    /// Admits a new node with the next free ID and connects it to all others.
    func addNode() -> NodeID {
        let node = NodeID(UInt16(shards.count) + 1)
        let shard = makeShard(node, ToyNodes.directoryID(node), Incarnation(1))
        shards.append(shard)
        shard.createMetadataGroup(members: ToyNodes.members, now: now)
        let record = NodeRecord(
            id: node, name: "", directoryID: ToyNodes.directoryID(node), peerAddress: "", clientAddress: "",
            managementAddress: "")
        _ = self[1].propose(.admitNode(record), now: now)
        runUntilIdle()
        for other in shards where other.node != node {
            reportPeerUp(other, to: node)
            reportPeerUp(shard, to: other.node)
        }
        runUntilIdle()
        return node
    }

    subscript(node: UInt16) -> Shard { shards[Int(node) - 1] }

    /// Bootstraps the cluster and connects all nodes except `absent`.
    func found(without absent: NodeID? = nil) {
        for shard in shards { shard.createMetadataGroup(members: ToyNodes.members, now: now) }
        for shard in shards where shard.node != absent {
            for peer in ToyNodes.nodes where peer != shard.node && peer != absent { reportPeerUp(shard, to: peer) }
        }
        runUntilIdle()
    }

    /// Declares a durable queue in an existing virtual host. By default it is on all nodes and led by node 1.
    ///
    /// - Returns: the queue's record on node 1; nil if that node has not applied the declaration.
    @discardableResult
    func declareQueue(
        _ name: String = "q", vhost: String = "v", autoDelete: Bool = false, arguments: TopologyArguments = [:],
        placement: QueuePlacement = ToyNodes.quorumOnAllNodes
    ) -> QueueRecord? {
        let declaration = QueueDeclaration(
            vhost: vhost, name: name, durable: true, autoDelete: autoDelete, arguments: arguments, placement: placement)
        _ = self[1].propose(.declareQueue(declaration), now: now)
        runUntilIdle()
        return self[1].topology.queue(name, vhost: vhost)
    }

    private func reportPeerUp(_ shard: Shard, to peer: NodeID) {
        guard let identity = identities[peer] else { return }
        shard.peerLinkUp(identity, knowing: levels[peer] ?? .newest, now: now)
        shard.nodeUp(peer, identity.incarnation, now: now)
        reportClock(of: peer, to: shard)
    }

    private func reportClock(of peer: NodeID, to shard: Shard) {
        heartbeats += 1
        shard.receive(clock: wall, sequence: heartbeats, from: peer, now: now)
    }

    /// Partitions a node from all others.
    func cut(_ node: NodeID) {
        cut.insert(node)
        for peer in shards.map(\.node) where peer != node {
            for (shard, other) in [(self[peer.rawValue], node), (self[node.rawValue], peer)] {
                shard.peerLinkDown(other, now: now)
                shard.nodeSuspected(other, now: now)
            }
        }
        runUntilIdle()
    }

    /// Reconnects a node to all others.
    func heal(_ node: NodeID) {
        cut.remove(node)
        for peer in shards.map(\.node) where peer != node {
            reportPeerUp(self[peer.rawValue], to: node)
            reportPeerUp(self[node.rawValue], to: peer)
        }
        runUntilIdle()
    }

    /// Cuts the link between two nodes, which both still reach the third.
    func cutLink(_ a: NodeID, _ b: NodeID) {
        cutLinks.insert([a, b])
        for (one, other) in [(a, b), (b, a)] {
            self[one.rawValue].peerLinkDown(other, now: now)
            self[one.rawValue].nodeSuspected(other, now: now)
        }
        runUntilIdle()
    }

    /// Links two nodes and no others.
    func link(_ a: NodeID, _ b: NodeID) {
        cutLinks.remove([a, b])
        cut.subtract([a, b])
        reportPeerUp(self[a.rawValue], to: b)
        reportPeerUp(self[b.rawValue], to: a)
        runUntilIdle()
    }

    func deliverDelayed() {
        for payload in delayedPayloads {
            _ = self[delayedLink[1].rawValue].receive(payload, from: delayedLink[0], now: now)
        }
        (delayedPayloads, delayedLink) = ([], [])
        runUntilIdle()
    }

    /// Carries out the shards' outputs until no shard has any left.
    func runUntilIdle() {
        var isBusy = true
        while isBusy {
            isBusy = false
            for shard in shards {
                let output = shard.flush(now: now, wall: wall)
                let queueOutput = shard.queues.takeOutput()
                guard !output.isEmpty || !queueOutput.isEmpty || shard.hasPostponedWork else { continue }
                isBusy = true
                perform(output, queueOutput, of: shard)
            }
        }
    }

    private func readRange(_ range: Range<Int>, at location: EntryLocation, of shard: Shard) -> Bytes? {
        if let damage = damaged[shard.node], damage == (location.group, location.index) { return nil }
        guard var bytes = entry(location, of: shard)?.bytes[range].toArray() else { return nil }
        if let offset = corruptOffsetInPartialReads, range.contains(offset) { bytes[offset - range.lowerBound] ^= 1 }
        bytesRead.partial += range.count
        return Bytes(bytes)
    }

    private func perform(_ output: ShardOutput, _ queueOutput: QueueOutput, of shard: Shard) {
        events[shard.node, default: []] += output.events
        applied[shard.node, default: []] += output.topologyApplied
        for request in output.reads {
            let read = { [self] in
                if let bodies = request.bodies {
                    let outcome = bodies.run { readRange($1, at: $0, of: shard) }
                    return shard.at(now).entryLoader.bodiesRead(request.id, outcome)
                }
                bytesRead.whole += request.byteCount
                let readable = request.locations.prefix { location in
                    damaged[shard.node].map { $0 != (location.group, location.index) } ?? true
                }
                let entries = readable.compactMap { entry($0, of: shard) }
                let failure = readable.isEmpty ? request.locations.first.map(EntryReadFailure.damaged) : nil
                shard.readCompleted(request.id, failure.map { .failure($0) } ?? .success(entries), now: now)
            }
            if delaysReads { heldReads.append(read) } else { read() }
        }
        records[shard.node, default: []] += output.records
        if !output.records.isEmpty {
            var locations = output.records.compactMap(ToyNodes.location)
            for index in locations.indices { locations[index].segment = activeSegment }
            unsyncedWrites[shard.node, default: []].append(LogCompletion(ticket: output.ticket, locations: locations))
        }
        for (to, payload) in output.payloads where !cut.contains(to) && !cut.contains(shard.node) {
            guard !cutLinks.contains([to, shard.node]) else { continue }
            guard delayedLink != [shard.node, to] else {
                delayedPayloads.append(payload)
                continue
            }
            bytesReceived[to, default: 0] += payload.count
            _ = shards[Int(to.rawValue) - 1].receive(payload, from: shard.node, now: now)
        }
        for (group, leader, _, message) in queueOutput.leaderMessages { onLeaderMessage(message, group, leader) }
        for (request, answer) in queueOutput.images { images[request] = answer }
        scanChunks += queueOutput.scanChunks.map(\.answer)
        for (request, isConfirmed) in output.metadataAnswers { metadataAnswers[request] = isConfirmed }
        for request in output.metadataSyncRequests { shard.metadataQueries.answer(request) }
        for work in output.snapshotWork { shard.at(now).snapshotJobs.finished(work.id, work.run()) }
        completeWrites(of: shard)
    }

    private static func location(of record: LogRecord) -> EntryLocation? {
        guard case .entry(let entry) = record else { return nil }
        return EntryLocation(
            group: entry.group, index: entry.index, term: entry.term, segment: 1, offset: 0,
            length: UInt32(entry.bytes.count), checksum: CRC32C.checksum(entry.bytes))
    }

    private func entry(_ location: EntryLocation, of shard: Shard) -> Entry? {
        for case .entry(let entry) in records[shard.node] ?? []
        where entry.group == location.group && entry.index == location.index && entry.term == location.term {
            return entry
        }
        return nil
    }

    private func completeWrites(of shard: Shard) {
        guard !stalled.contains(shard.node), let completions = unsyncedWrites.removeValue(forKey: shard.node) else {
            return
        }
        // Each record counts as a frame.
        shard.startHistories.noteDurable(frame: UInt64(records[shard.node]?.count ?? 0))
        shard.logCompleted(completions, now: now)
    }

    /// Bytes of entries that wait for a stalled disk.
    func heldBytes(of node: NodeID) -> Int {
        unsyncedWrites[node, default: []].flatMap(\.locations).reduce(0) { $0 + Int($1.length) }
    }

    /// Ends the stall of a node's disk and completes its pending writes.
    func release(_ node: NodeID) {
        stalled.remove(node)
        completeWrites(of: shards[Int(node.rawValue) - 1])
        runUntilIdle()
    }

    /// Lets time pass, a millisecond at a time.
    func advance(milliseconds: Int) {
        for _ in 0..<milliseconds {
            now = now + .milliseconds(1)
            for shard in shards where shard.nextDeadline <= now { shard.tick(now: now) }
            runUntilIdle()
        }
    }

    /// Returns the newest topology snapshot that a node has written. Supports only snapshots of one chunk.
    func topologySnapshot(of node: NodeID) -> RecoveredSnapshot? {
        recovered(of: node).first { $0.group == .topology }?.snapshot
    }

    func topology(of node: UInt16) -> ReplicaState? { self[node].replicaState(of: .topology) }
}
