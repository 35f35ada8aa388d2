import Gateway
import GatewayHost
import LogStore
import NodeTypes
import PeerLink
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Raft
import Replication
import Testing
import Topology

/// Real nodes in one thread, on a virtual clock and a network that loses only what a test tells it to.
final class TestCluster {
    /// Inspects one queue, and injects faults into its traffic.
    final class Queue {
        fileprivate let group: GroupID
        private unowned let cluster: TestCluster
        /// Whether the leader's messages to the gateways are lost.
        var dropsReplies = false
        /// Remote nodes whose commands are lost.
        var mutedNodes: Set<NodeID> = []
        /// Bytes of bodies that the leaders have sent.
        private(set) var sentBytes = 0

        fileprivate init(_ group: GroupID, in cluster: TestCluster) {
            self.group = group
            self.cluster = cluster
        }

        /// The node that leads the queue, or the first node if none does.
        fileprivate var host: TestNode { cluster.leader(of: group) ?? cluster[1] }
        var machine: QueueMachine { host.queues.machine(of: group)! }
        var log: [Entry] { host.log[group, default: [:]].values.sorted { $0.index < $1.index } }

        /// Counts a leader's message, and returns whether it reaches its gateway.
        func recordAndShouldDeliver(_ message: LeaderMessage) -> Bool {
            if case .events(let batch) = message {
                for case .deliver(_, _, _, _, let bodies) in batch.events { sentBytes += bodies.bytes.count }
            }
            return !dropsReplies
        }
    }

    /// How long gateways and leaders defer a command, so that it can be batched into one entry with later commands.
    private static let batchingDelay = Interval.milliseconds(4)
    private(set) var nodes: [TestNode] = []
    private(set) var now = Instant(nanoseconds: 1_000_000_000_000)
    private var queues: [GroupID: Queue] = [:]
    /// The groups whose pre-votes are lost, so that they cannot elect a leader.
    private var leaderlessGroups: Set<GroupID> = []
    private let registered: UInt16

    /// - Parameters:
    ///   - loops: event loops of each node.
    ///   - registered: how many nodes are in the metadata. The metadata commands of the others are lost.
    ///   - level: the feature level that the nodes report to each other. A single node always has the newest.
    init(
        nodes count: UInt16 = 1, loops: Int = 1, registered: UInt16 = .max, level: FeatureLevel = .newest,
        configuration: BrokerConfiguration = BrokerConfiguration(), bridge: (any TopicBridge.Type)? = nil,
        shards adjust: (inout ShardConfiguration) -> Void = { _ in }
    ) {
        self.registered = registered
        // Elections take almost no time, and leadership never moves back to the preferred leader by itself.
        var shardConfiguration = ShardConfiguration()
        shardConfiguration.campaignStagger = .milliseconds(1)
        shardConfiguration.campaignRetry = .milliseconds(1)
        shardConfiguration.leaderReturnDelay = .seconds(86_400)
        adjust(&shardConfiguration)
        let members = (1...count).map {
            GroupDescriptor.Member(node: NodeID($0), directoryID: DirectoryID(high: 1, low: UInt64($0)))
        }
        nodes = members.map { member in
            let emptyDirectory = RecoveredDirectory(
                directoryID: member.directoryID, incarnation: Incarnation(1), isFresh: true, mayVote: true, groups: [],
                removedGroups: [])
            let shard = Shard(
                node: member.node, peers: members.map(\.node).filter { $0 != member.node }, recovered: emptyDirectory,
                configuration: shardConfiguration, services: [QueueService.self], seed: UInt64(member.node.rawValue),
                now: now)
            shard.createMetadataGroup(members: members, now: now)
            return TestNode(shard, in: self, loops: loops, configuration: configuration, bridge: bridge)
        }
        for node in nodes {
            for peer in nodes where peer !== node {
                link(node, to: peer, knowing: level)
                node.shard.nodeUp(peer.nodeID, peer.incarnation, now: now)
                node.shard.receive(clock: peer.wallTime, sequence: 1, from: peer.nodeID, now: now)
                node.wiring.handle(.liveness(.up(peer.nodeID, peer.incarnation)))
            }
        }
        tick(3_000)
        for node in nodes { #expect(node.wiring.announcer.isAnnounced == (node.nodeID.rawValue <= registered)) }
    }

    subscript(node: Int) -> TestNode { nodes[node - 1] }

    /// Changes the metadata through the first node.
    func change(_ command: TopologyCommand) {
        nodes[0].propose(command) { _ in }
        run()
    }

    // MARK: Running

    /// Runs until all nodes are idle. The clock advances only for work that a shard has deferred.
    func run() {
        for _ in 0..<10_000 {
            runUntilIdle()
            if nodes.contains(where: { $0.shard.nextDeadline <= now + Self.batchingDelay }) {
                advance(Self.batchingDelay, nodes)
            }
            for node in nodes { node.runLoops(for: Self.batchingDelay) }
            let isBusy = nodes.contains(where: \.wantsFlush)
            runUntilIdle()
            if !isBusy { return }
        }
        Issue.record("the cluster does not come to rest")
    }

    private func runUntilIdle() {
        for _ in 0..<10_000 where nodes.count(where: { $0.runIteration() }) == 0 { return }
        Issue.record("the cluster does not come to rest")
    }

    /// Advances the clock, and runs the timers of the shards of `runningNodes`.
    private func advance(_ time: Interval, _ runningNodes: [TestNode]) {
        now = now + time
        for node in runningNodes { node.shard.tick(now: now) }
    }

    /// Advances the clock, with a tick after each `step`. A long step simulates a pause of all processes.
    func tick(_ milliseconds: UInt64, step: Interval = .milliseconds(100)) {
        let end = now + .milliseconds(milliseconds)
        while now < end {
            let elapsed = min(step, end - now)
            advance(elapsed, nodes)
            for node in nodes {
                node.wiring.handle(.tick(now))
                node.runLoops(for: elapsed)
            }
            run()
        }
    }

    // MARK: Queues

    func group(_ name: String) -> GroupID? { nodes[0].topology.queue(name, vhost: "/")?.group }
    func queue(_ name: String) -> Queue? { group(name).map { queue($0) } }

    func queue(_ group: GroupID) -> Queue {
        let queue = queues[group] ?? Queue(group, in: self)
        queues[group] = queue
        return queue
    }

    /// Changes a queue's rules without changing the metadata. A new leader restores the declared rules.
    func configure(_ name: String, _ change: (inout QueueRules) -> Void) {
        var rules = queue(name)!.machine.rules
        change(&rules)
        commit(to: name) { $0.configure(rules, asOf: nodes[0].topology.lastApplied) }
    }

    /// Makes a queue expire the sessions of a node, as it does when that node has been unreachable for too long.
    func expire(_ node: NodeID, at name: String) {
        commit(to: name) {
            $0.gatewayDown(node)
            $0.gatewayExpired(node)
        }
    }

    private func commit(to name: String, _ build: (inout CommandEncoder) -> Void) {
        var encoder = CommandEncoder()
        build(&encoder)
        let batch = encoder.take()
        let queue = queue(name)!
        queue.host.shard.propose(
            Proposal(headers: batch.headers, bodies: batch.bodies, commandCount: batch.commandCount), to: queue.group)
        run()
    }

    // MARK: Elections

    private func leader(of group: GroupID) -> TestNode? {
        nodes.first { $0.shard.replicaState(of: group)?.isServing == true }
    }

    /// Leaves a group without a leader until `elect`. Each replica is told that a leader of a later term has resigned.
    func deposeLeader(_ group: GroupID) {
        precondition(nodes.count > 1, "a single replica always leads")
        // Every follower needs the whole log to be electable.
        advance(ShardConfiguration.deferredAppendDelay, nodes)
        runUntilIdle()
        leaderlessGroups.insert(group)
        var outbox = PeerOutbox()
        let resignation = RaftMessage.leaderGone(nodes[0].leader(of: group).term.next)
        outbox.append(.raft, group: group) { resignation.encode(into: &$0) }
        let payload = outbox.take()[0]
        for node in nodes { deliver(payload, from: NodeID(node === nodes[0] ? 2 : 1), to: node.nodeID) }
        runUntilIdle()
    }

    /// Holds an election that `node` wins, because the timers of the other nodes do not run.
    func elect(_ node: NodeID, _ group: GroupID) {
        deposeLeader(group)
        leaderlessGroups.remove(group)
        for _ in 0..<1_000 where leader(of: group) == nil {
            advance(.milliseconds(1), [self[Int(node.rawValue)]])
            runUntilIdle()
        }
        #expect(leader(of: group)?.nodeID == node, "\(node) was not elected")
    }

    // MARK: Network

    /// Delivers the messages of a payload that no fault affects, and returns the bytes of queue commands among them.
    @discardableResult
    func deliver(_ payload: Bytes, from sender: NodeID, to receiver: NodeID) -> Int {
        var commandBytes = 0
        for item in PeerPayloadItem.items(of: payload) {
            switch item.kind {
            case .topologyCommands where sender.rawValue > registered: continue
            case .raft where leaderlessGroups.contains(item.group): if case .preVote? = item.raftMessage { continue }
            case .client:
                guard case .commands(let sent)? = try? ClientMessage(decoding: item.content, from: sender) else {
                    break
                }
                if queue(item.group).mutedNodes.contains(sender) { continue }
                commandBytes += sent.batch.byteCount
            default: break
            }
            let isValid = self[Int(receiver.rawValue)].shard.receive(item.payload, from: sender, now: now)
            precondition(isValid, "\(sender) sent a malformed message")
        }
        return commandBytes
    }

    private func link(_ node: TestNode, to peer: TestNode, knowing level: FeatureLevel) {
        let identity = PeerIdentity(
            node: peer.nodeID, directoryID: peer.shard.directoryID, incarnation: peer.incarnation)
        node.shard.peerLinkUp(identity, knowing: level, now: now)
    }

    /// Closes the link between two nodes and opens a new one, on which they report the newest feature level.
    func reset(_ a: Int, _ b: Int) {
        for (node, peer) in [(a, b), (b, a)] {
            reportLinkDown(peer, at: node)
            link(self[node], to: self[peer], knowing: .newest)
        }
    }

    /// Tells `node` that its link to `lost` is closed. Messages from `lost` still arrive.
    func reportLinkDown(_ lost: Int, at node: Int) {
        self[node].shard.peerLinkDown(self[lost].nodeID, now: now)
        self[node].wiring.handle(.peerLinkReset(self[lost].nodeID))
    }
}
