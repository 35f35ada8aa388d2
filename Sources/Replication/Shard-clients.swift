package import Primitives
package import QueueClient
import QuorumQueue
import Raft
import Topology

/// A look at a queue's state that waits until a quorum has confirmed the leader and its machine has caught up.
struct StatusRead {
    enum Purpose {
        case counts(GatewayID, requestID: UInt64)
        case image
        /// Of the metadata: how far they are.
        case metadata(NodeID, question: UInt64)
    }

    let purpose: Purpose
    /// The last entry of what came before the question, committed or not: the answer shows it.
    let floor: LogIndex
    /// Nil until the quorum has answered.
    var index: LogIndex?
}

/// What a shard has asked.
struct Questions {
    /// See `Shard.nextQuestion`.
    var last: UInt64 = 0
    /// Looked up by number only, never iterated.
    var statusReads: [UInt64: StatusRead] = [:]
}

/// A node whose sessions at a queue are suspended, and the incarnation they belong to.
struct SessionExpiry {
    var group: GroupID
    var node: NodeID
}

// The leader's side of the queue clients, here and on other nodes.
extension Shard {
    /// A message of this node's own queue client.
    package func receive(_ message: ClientMessage, group: GroupID, now: Instant) {
        self.now = now
        receive(message, group: group, from: node)
    }

    func receive(_ message: ClientMessage, group: GroupID, from sender: NodeID) {
        guard let replica = replicas[group], let queue = replica.queue, let leadership = replica.leadership else {
            refuse(message, group: group)
            return
        }
        if case .status(let gateway, let requestID) = message {
            readStatus(replica, gateway: gateway, requestID: requestID)
            return
        }
        refreshRules(replica)
        var answers: [(GatewayID, LeaderMessage)] = []
        let action = inPlace(&queue.machine) { leadership.port.receive(message, machine: $0, into: &answers) }
        if case .propose(let batch) = action { leadership.pending.append(batch) }
        deliver(answers, group: group)
        proposeOwnCommands(replica, queue)
        enqueue(replica)
    }

    /// Bytes of this node's queue clients' commands that may be forwarded to a leader in this tick, without bound when
    /// it is here; nil while the link has more than it can take.
    package func commandRoom(to leader: NodeID) -> Int? {
        guard let peer = peers[leader], let box = peers.outboxes[leader] else { return Int.max }
        if peer.isBackedUp { return nil }
        return peer.isAppendsTurn ? 0 : max(0, configuration.tickBytesLimit - box.outbox.byteCount)
    }

    /// Sends this node's queue client's message to a leader elsewhere.
    package func forward(_ message: ClientMessage, group: GroupID, to leader: NodeID) {
        peers.outboxes[leader]?.outbox.append(.client, group: group, sizeHint: message.sizeHint) {
            message.encode(into: &$0)
        }
    }

    /// Who leads a group, as far as this node knows, and in which term. For a group without a replica here, of which
    /// nobody has told: one of its members that is up, who will know, in term 0.
    package func leader(of group: GroupID) -> (node: NodeID?, term: Term) {
        if let replica = replicas[group] { return (replica.knownLeader, replica.raft.term) }
        if let distant = elections.distantLeaders[group], isUp(distant.node) { return (distant.node, distant.term) }
        let members = topology.queue(group: group)?.members ?? []
        return (members.first { isUp($0) }, .zero)
    }

    /// Whether a node is heard; true for this one.
    package func isUp(_ other: NodeID) -> Bool { other == node || peers[other]?.isUp ?? false }

    private func refuse(_ message: ClientMessage, group: GroupID) {
        var answers: [(GatewayID, LeaderMessage)] = []
        if replicas[group] == nil && topology.isDeleted(group) {
            answers.append((message.gateway, .groupGone))
        } else {
            let replica = replicas[group]
            let distant = replica == nil ? elections.distantLeaders[group] : nil
            LeaderPort.disown(
                message, term: replica?.raft.term ?? distant?.term ?? .zero,
                hint: replica?.knownLeader ?? distant?.node, into: &answers)
        }
        deliver(answers, group: group)
    }

    /// Hands messages to the gateways: this node's own directly, the others over their links.
    func deliver(_ messages: [(GatewayID, LeaderMessage)], group: GroupID) {
        for (gateway, message) in messages {
            if gateway.node == node {
                output.leaderMessages.append((group, node, gateway.shard, message))
            } else {
                let isFirst = gateway.shard == 0
                peers.outboxes[gateway.node]?.outbox.append(
                    isFirst ? .leader : .leaderToLoop, group: group, sizeHint: message.sizeHint
                ) {
                    if !isFirst { $0.write(gateway.shard) }
                    message.encode(into: &$0)
                }
            }
        }
    }

    /// Tells this node's gateways that a committed command deleted the queue.
    func tellGroupGone(_ group: GroupID) {
        output.leaderMessages.append((group, node, nil, .groupGone))
    }

    // MARK: Leading

    /// The no-op of this term is applied: the machine knows everything that was ever confirmed.
    func startServing(_ replica: Replica, _ queue: HostedQueue) {
        upgrade(replica)
        configure(replica)
        replica.leadership?.port.caughtUp(machine: queue.machine)
        proposeOwnCommands(replica, queue)
        renewLease(replica)
        announce(replica)
        let gateways = queue.machine.gatewayNodes.map(\.node)
        for gateway in gateways + peerNodes.filter({ !gateways.contains($0) }) { reconcileGateway(replica, gateway) }
    }

    /// Makes the machine agree with what this node knows of another: sessions of a dead process are closed, those of a
    /// node that is not heard are suspended, those of one that is back go on.
    func reconcileGateway(_ replica: Replica, _ gateway: NodeID) {
        var calls: [(GatewayID, LeaderMessage)] = []
        if isUp(gateway) { replica.leadership?.port.nodeUp(gateway, into: &calls) }
        deliver(calls, group: replica.group)
        guard isUp(gateway) else { return gatewayLost(replica, gateway) }
        guard let machine = replica.queue?.machine,
            let current = gateway == node ? incarnation : peers[gateway]?.incarnation
        else { return }
        let known = machine.gatewayNodes.first { $0.node == gateway }?.incarnation
        let isNews =
            known.map { current > $0 || machine.suspendedNodes.contains(gateway) } ?? mayBeOpening(gateway, replica)
        if isNews { proposeOwn(replica) { $0.gatewayUp(gateway, current) } }
    }

    /// Whether the last words of a node's gateways, which may open or resume sessions, are not applied yet.
    private func mayBeOpening(_ gateway: NodeID, _ replica: Replica) -> Bool {
        hasUnapplied(replica) && replica.leadership?.port.hasHeard(gateway) ?? false
    }

    private func hasUnapplied(_ replica: Replica) -> Bool {
        replica.hasPending || replica.applied < replica.raft.lastIndex
    }

    /// A gateway's node is not heard any more: its sessions get no deliveries, and are closed after a while.
    func gatewayLost(_ replica: Replica, _ gateway: NodeID) {
        replica.leadership?.port.linkReset(gateway)
        guard let machine = replica.queue?.machine, mayHaveSession(gateway, replica) else { return }
        // What is not applied yet may be this leader's own word that the node is back.
        if hasUnapplied(replica) || !machine.suspendedNodes.contains(gateway) {
            proposeOwn(replica) { $0.gatewayDown(gateway) }
        }
        let patience = disconnectedTimeout(replica, of: gateway)
        timers.sessions.insert(SessionExpiry(group: replica.group, node: gateway), at: now + patience)
    }

    /// The process of a node has ended: the queues led here need not wait for its sessions.
    func expireSessions(of gateway: NodeID) {
        for replica in allReplicas where replica.isServing && mayHaveSession(gateway, replica) {
            timers.sessions.insert(SessionExpiry(group: replica.group, node: gateway), at: now)
        }
    }

    private func mayHaveSession(_ gateway: NodeID, _ replica: Replica) -> Bool {
        guard let machine = replica.queue?.machine else { return false }
        return mayBeOpening(gateway, replica) || machine.gatewayNodes.contains { $0.node == gateway }
    }

    /// How long consumers of a node that is not heard keep what they hold.
    private func disconnectedTimeout(_ replica: Replica, of gateway: NodeID) -> Interval {
        if peers[gateway]?.end == .certain { return .zero }
        guard let record = topology.queue(group: replica.group),
            case .int(let own)? = topology.effectiveArguments(of: record)["consumer-disconnected-timeout"]
        else { return configuration.sessionExpiry }
        return .milliseconds(UInt64(clamping: min(own, 1 << 40)))
    }

    func runExpiries() {
        while let expiry = timers.sessions.pop(due: now) {
            guard let replica = replicas[expiry.group], replica.isServing, let peer = peers[expiry.node], !peer.isUp,
                // It may have been back in between; a later expiry is due then.
                now - peer.lostAt >= disconnectedTimeout(replica, of: expiry.node)
            else { continue }
            proposeOwn(replica) { $0.gatewayExpired(expiry.node) }
        }
    }

    private func proposeOwnCommands(_ replica: Replica, _ queue: HostedQueue) {
        var encoder = CommandEncoder()
        inPlace(&queue.machine) { replica.leadership?.port.ownCommands(machine: $0, into: &encoder) }
        if !encoder.isEmpty { submit(encoder.take(), to: replica) }
    }

    // MARK: Effects

    /// The effects of an entry, on the leader; on other replicas they are dropped.
    func performEffects(_ replica: Replica, _ queue: HostedQueue) {
        guard let leadership = replica.leadership else { return }
        leadership.port.perform(effects)
        if queue.machine.traffic.ended != leadership.counted.ended { noteEndings(replica) }
        proposeOwnCommands(replica, queue)
        if leadership.lease != nil || queue.machine.isSealed { noteUse(replica) }
    }

    /// Sends what the port has collected, as far as bodies are in memory and links take it.
    func flushPort(_ replica: Replica) {
        guard replica.leadership?.port.needsFlush ?? false, let queue = replica.queue else { return }
        var source = ReplicaBodies(shard: self, replica: replica, queue: queue)
        var messages: [(GatewayID, LeaderMessage)] = []
        replica.leadership?.port.flush(
            from: &source, isBackedUp: { self.peers[$0]?.isBackedUp ?? false }, byteLimit: configuration.tickBytesLimit,
            into: &messages)
        deliver(messages, group: replica.group)
    }

    /// The link to a peer has more than it can take, or can take more again: deliveries to it wait or go on.
    package func setBackedUp(_ peer: NodeID, _ isBackedUp: Bool, now: Instant) {
        self.now = now
        guard peers[peer]?.isBackedUp ?? isBackedUp != isBackedUp else { return }
        peers[peer]?.isBackedUp = isBackedUp
        for replica in allReplicas where replica.isLeader {
            if replica.peers.contains(peer) { step(replica) { $0.setPaused(peer, isBackedUp, into: &$1) } }
            if !isBackedUp { enqueue(replica) }
        }
    }

    // MARK: Counts

    private func readStatus(_ replica: Replica, gateway: GatewayID, requestID: UInt64) {
        noteDeclaration(replica)
        ask(replica, for: .counts(gateway, requestID: requestID))
    }

    /// - Returns: the number of the question.
    @discardableResult
    func ask(_ replica: Replica, for purpose: StatusRead.Purpose) -> UInt64 {
        let context = nextQuestion()
        let last = replica.raft.lastIndex
        questions.statusReads[context] = StatusRead(purpose: purpose, floor: replica.hasPending ? last.next : last)
        replica.statusContexts.append(context)
        askFollowers(replica, context)
        return context
    }

    /// Asks the followers whether this node leads the group; `readIndexAnswered` has the answer.
    func askFollowers(_ replica: Replica, _ context: UInt64) {
        if !replica.raft.hasUncommitted && !replica.raft.hasPendingReads { replica.leadership?.lastProgress = now }
        step(replica) { $0.readIndex(context: context, into: &$1) }
        activate(replica)
        enqueue(replica)
    }

    func readIndexAnswered(_ replica: Replica, readable: [(context: UInt64, index: LogIndex)], failed: [UInt64]) {
        for read in readable {
            if let floor = questions.statusReads[read.context]?.floor {
                questions.statusReads[read.context]?.index = max(read.index, floor)
            }
            leadershipAnswered(replica, read.context, index: read.index)
        }
        for context in failed {
            leadershipAnswered(replica, context, index: nil)
            guard let read = questions.statusReads.removeValue(forKey: context) else { continue }
            switch read.purpose {
            case .counts(let gateway, let requestID):
                refuse(.status(gateway: gateway, requestID: requestID), group: replica.group)
            case .image: refuseImage(context)
            // Whoever asks does so again.
            case .metadata: break
            }
        }
        if !readable.isEmpty { enqueue(replica) }
    }

    func dropStatusReads(of replica: Replica) {
        dropImage(of: replica)
        for context in replica.statusContexts {
            let read = questions.statusReads.removeValue(forKey: context)
            if case .image? = read?.purpose { refuseImage(context) }
        }
    }

    /// Answers the requests whose index is applied.
    func answerStatusReads(_ replica: Replica) {
        guard !replica.statusContexts.isEmpty else { return }
        replica.statusContexts.removeAll { context in
            guard let read = questions.statusReads[context] else { return true }
            guard let index = read.index, index <= replica.applied else { return false }
            switch read.purpose {
            case .metadata(let asker, let question): tellMetadata(to: asker, question: question)
            case .counts(let gateway, let requestID):
                // The answer is that it is gone, and comes with the deletion.
                guard let machine = replica.queue?.machine, !isLeft(replica),
                    replica.leadership?.lease?.end ?? .open == .open
                else {
                    return false
                }
                deliver([(gateway, .status(requestID: requestID, of: machine))], group: replica.group)
            case .image:
                guard let machine = replica.queue?.machine else { return false }
                takeImage(replica, of: machine, id: context)
            }
            questions.statusReads[context] = nil
            return true
        }
    }
}

/// Finds bodies in the entries in memory, and has the others read.
struct ReplicaBodies: MessageBodySource {
    let shard: Shard
    let replica: Replica
    let queue: HostedQueue

    mutating func bodies(of delivery: Delivery) -> MessageBodies? {
        guard let entry = replica.entry(at: delivery.index, for: .delivery) else {
            shard.read(replica, from: delivery.index, for: .delivery)
            return nil
        }
        let first = Int(delivery.firstOrdinal)
        return MessageBodies(first..<first + Int(delivery.count), of: queue.table(of: entry), in: entry.bodies)
    }

    func isGone(_ delivery: Delivery) -> Bool {
        replica.tail[delivery.index] == nil && replica.locations[delivery.index] == nil
            && !replica.refersTo(delivery.index)
    }
}
