import Primitives
import QueueClient
import QuorumQueue

/// Three nodes, each with a replica and a gateway of one queue, over a model of the Raft log and a faulty network.
final class ToyCluster {
    enum NetworkModel {
        /// Links are ordered and lossless until they are reset. Both sides are told of a reset.
        case resets
        /// Messages between nodes are also silently dropped, duplicated and reordered.
        case storms
    }

    /// A node's replica. A leader that was deposed may not know it yet.
    private final class Node {
        let id: NodeID
        let gateway: ToyGateway
        var machine = QueueMachine()
        var port: LeaderPort?
        var term = Term.zero
        var knownLeader: NodeID?
        /// The index of the term's no-op.
        var noopIndex = LogIndex.zero
        /// Batches that the leader has accepted but not yet appended to the log.
        var pendingBatches: [CommandBatch] = []
        /// The highest index that a deposed leader may still apply.
        var applyLimit = Int.max

        init(id: NodeID, gateway: ToyGateway) {
            self.id = id
            self.gateway = gateway
        }
    }

    /// Serves message bodies from the log. A random quarter of the requests fail as if the body were only on disk.
    private struct BodySource: MessageBodySource {
        let log: [Entry]
        var random: SeededRandom

        mutating func bodies(of delivery: Delivery) -> MessageBodies? {
            if random.oneIn(4) { return nil }
            let entry = log[Int(delivery.index.rawValue) - 1]
            return MessageBodies(delivery.ordinals, of: MessageTable(entry), in: entry.bodies)
        }
        func isGone(_ delivery: Delivery) -> Bool { false }
    }

    private enum Packet {
        case client(Bytes)
        case leader(Bytes)
    }

    private struct NetworkLink {
        var packets: [Packet] = []
        var isDown = false
    }

    private var random: SeededRandom
    private let network: NetworkModel
    private var isFaultFree = false
    private var nodes: [Node] = []
    private var now = Instant.zero
    private var term = Term.zero
    private var leader = 0
    /// Committed entries.
    private var log: [Entry] = []
    /// The leader's uncommitted entries.
    private var uncommittedEntries: [Entry] = []
    private var links: [NetworkLink]
    /// Leader-change notifications that are in flight to a gateway.
    private var leaderNotifications: [(node: Int, leader: NodeID, term: Term)] = []
    private(set) var ledger = Ledger()
    private(set) var elections = 0

    init(seed: UInt64, network: NetworkModel, behavior: ToyGateway.ClientBehavior) {
        random = SeededRandom(seed: seed)
        self.network = network
        links = Array(repeating: NetworkLink(), count: 9)
        for number in 1...3 as ClosedRange<UInt16> {
            nodes.append(Node(id: NodeID(number), gateway: ToyGateway(node: NodeID(number), behavior: behavior)))
        }
        elect(0)
    }

    // MARK: Running

    /// Runs one round of random client actions, faults and protocol progress.
    func step() {
        now = now + .milliseconds(5)
        for node in nodes { node.gateway.performRandomAction(&random, &ledger) }
        if random.oneIn(60) { elect(Int(random.next(below: 3))) }
        if random.oneIn(50) { reset(Int(random.next(below: 3)), Int(random.next(below: 3))) }
        if random.oneIn(20) { restoreLinks() }
        runProtocolRound()
    }

    /// Stops the faults. Returns true if every message is delivered, settled and confirmed within `rounds`.
    func quiesce(rounds: Int) -> Bool {
        isFaultFree = true
        restoreLinks()
        for first in 0..<3 { for second in 0..<first { reset(first, second) } }
        restoreLinks()
        for _ in 0..<rounds {
            now = now + .milliseconds(5)
            for node in nodes { node.gateway.drain() }
            runProtocolRound()
            let machine = nodes[leader].machine
            if machine.messagesReady == 0 && machine.messagesUnacknowledged == 0 && uncommittedEntries.isEmpty
                && nodes.allSatisfy({ $0.gateway.hasNoPendingWork && $0.pendingBatches.isEmpty })
            {
                return true
            }
        }
        return false
    }

    var stateHashes: [UInt64] {
        for node in nodes { apply(node, upTo: log.count) }
        return nodes.map { $0.machine.stateHash() }
    }

    private func runProtocolRound() {
        deliverLeaderNotifications()
        for from in 0..<3 { for to in 0..<3 { transmit(from, to) } }
        for node in nodes where node.port != nil && node !== nodes[leader] && (isFaultFree || random.oneIn(15)) {
            stepDown(node)
        }
        propose()
        commit()
        for node in nodes where isFaultFree || random.oneIn(2) { apply(node, upTo: min(log.count, node.applyLimit)) }
        for index in nodes.indices {
            flushPort(index)
            flushClient(index)
        }
    }

    // MARK: The log

    /// Makes a node the leader. Only a random prefix of the uncommitted entries survives.
    private func elect(_ index: Int) {
        elections += 1
        term = term.next
        nodes[leader].applyLimit = log.count
        if !uncommittedEntries.isEmpty {
            uncommittedEntries.removeLast(Int(random.next(below: UInt64(uncommittedEntries.count + 1))))
        }
        leader = index
        let node = nodes[index]
        if node.port != nil { stepDown(node) }
        node.applyLimit = .max
        node.term = term
        node.knownLeader = node.id
        node.port = LeaderPort()
        node.port?.lead(term: term)
        append(kind: .noop, [])
        node.noopIndex = LogIndex(UInt64(log.count + uncommittedEntries.count))
        for index in 0..<3 { leaderNotifications.append((index, node.id, term)) }
    }

    private func stepDown(_ node: Node) {
        var out: [(GatewayID, LeaderMessage)] = []
        node.port?.stepDown(term: term, hint: random.oneIn(2) ? nodes[leader].id : nil, into: &out)
        node.port = nil
        node.pendingBatches = []
        node.applyLimit = .max
        send(out, from: node)
    }

    private func append(kind: EntryKind, _ batches: ArraySlice<CommandBatch>) {
        var headers = ByteWriter()
        var bodies = ByteWriter()
        for batch in batches {
            headers.write(batch.headers)
            bodies.write(batch.bodies)
        }
        let head = headers.take()
        let body = bodies.take()
        let index = LogIndex(UInt64(log.count + uncommittedEntries.count + 1))
        let entry = head.withUnsafeBytes { head in
            body.withUnsafeBytes {
                Entry(kind: kind, group: group, index: index, term: term, timestamp: .zero, headers: head, bodies: $0)
            }
        }
        uncommittedEntries.append(entry)
    }

    private func propose() {
        let node = nodes[leader]
        while !node.pendingBatches.isEmpty {
            let count = min(node.pendingBatches.count, 1 + Int(random.next(below: 3)))
            append(kind: .commands, node.pendingBatches[..<count])
            node.pendingBatches.removeFirst(count)
        }
    }

    private func commit() {
        let count =
            isFaultFree ? uncommittedEntries.count : Int(random.next(below: UInt64(uncommittedEntries.count + 1)))
        log += uncommittedEntries[..<count]
        uncommittedEntries.removeFirst(count)
    }

    private func apply(_ node: Node, upTo end: Int) {
        while Int(node.machine.appliedIndex.rawValue) < end {
            let entry = log[Int(node.machine.appliedIndex.rawValue)]
            var effects: [QueueEffect] = []
            node.machine.apply(entry, into: &effects)
            node.port?.perform(effects)
            if node.port != nil && entry.index == node.noopIndex && entry.term == node.term {
                node.port?.caughtUp(machine: node.machine)
            }
        }
        encodeGatewayUpCommands(node)
    }

    private func encodeGatewayUpCommands(_ node: Node) {
        var encoder = CommandEncoder()
        node.port?.encodeGatewayUpCommands(machine: node.machine, into: &encoder)
        if !encoder.isEmpty { node.pendingBatches.append(encoder.take()) }
    }

    // MARK: The network

    private func deliverLeaderNotifications() {
        for _ in 0..<leaderNotifications.count where isFaultFree || random.oneIn(6) {
            let item = leaderNotifications.remove(at: Int(random.next(below: UInt64(leaderNotifications.count))))
            let node = nodes[item.node]
            if item.term > node.term || node.port == nil { node.knownLeader = item.leader }
            node.gateway.client.leaderChanged(to: item.leader, term: item.term)
        }
    }

    /// Drops the packets in flight between two nodes and tells both of the reset.
    private func reset(_ first: Int, _ second: Int) {
        guard first != second else { return }
        let isDown = !isFaultFree && random.oneIn(2)
        for (from, to) in [(first, second), (second, first)] {
            links[from * 3 + to] = NetworkLink(isDown: isDown)
            nodes[from].gateway.client.peerLinkReset(nodes[to].id)
            guard nodes[from].port != nil else { continue }
            nodes[from].port?.peerLinkReset(nodes[to].id)
            if random.oneIn(2) {
                var encoder = CommandEncoder()
                encoder.gatewayDown(nodes[to].id)
                nodes[from].pendingBatches.append(encoder.take())
            }
        }
    }

    private func restoreLinks() {
        for from in 0..<3 {
            for to in 0..<3 where links[from * 3 + to].isDown {
                links[from * 3 + to].isDown = false
                nodes[from].gateway.client.nodeUp(nodes[to].id)
                var out: [(GatewayID, LeaderMessage)] = []
                nodes[from].port?.nodeUp(nodes[to].id, into: &out)
                send(out, from: nodes[from])
            }
        }
    }

    private func enqueuePacket(_ packet: Packet, from: Int, to: Int) {
        if !links[from * 3 + to].isDown { links[from * 3 + to].packets.append(packet) }
    }

    private func send(_ out: [(GatewayID, LeaderMessage)], from node: Node) {
        for (gateway, message) in out {
            var writer = ByteWriter()
            message.encode(into: &writer)
            enqueuePacket(.leader(writer.take()), from: Int(node.id.rawValue) - 1, to: Int(gateway.node.rawValue) - 1)
        }
    }

    private func transmit(_ from: Int, _ to: Int) {
        let isLossy = network == .storms && !isFaultFree && from != to
        for _ in 0..<links[from * 3 + to].packets.count where isFaultFree || !random.oneIn(3) {
            let count = links[from * 3 + to].packets.count
            guard count > 0 else { return }
            let index = isLossy && random.oneIn(8) ? Int(random.next(below: UInt64(count))) : 0
            let packet = links[from * 3 + to].packets.remove(at: index)
            if isLossy && random.oneIn(25) { continue }
            if isLossy && random.oneIn(12) { links[from * 3 + to].packets.append(packet) }
            receivePacket(packet, from: from, at: to)
        }
    }

    private func receivePacket(_ packet: Packet, from: Int, at to: Int) {
        do {
            switch packet {
            case .client(let bytes):
                try lead(ClientMessage(decoding: bytes, from: nodes[from].id), at: nodes[to])
            case .leader(let bytes):
                var events: [QueueClientEvent] = []
                let message = try LeaderMessage(decoding: bytes)
                nodes[to].gateway.client.receive(message, from: nodes[from].id, into: &events)
                for event in events { nodes[to].gateway.handle(event, &ledger) }
            }
        } catch {
            ledger.violations.append("decoding: \(error)")
        }
    }

    private func lead(_ message: ClientMessage, at node: Node) {
        var out: [(GatewayID, LeaderMessage)] = []
        if node.port == nil {
            LeaderPort.replyNotLeader(message, term: node.term, hint: node.knownLeader, into: &out)
        } else if case .propose(let batch) = node.port?.receive(message, machine: node.machine, into: &out) {
            node.pendingBatches.append(batch)
        }
        encodeGatewayUpCommands(node)
        send(out, from: node)
    }

    private func flushPort(_ index: Int) {
        guard nodes[index].port?.needsFlush == true else { return }
        var out: [(GatewayID, LeaderMessage)] = []
        var source = BodySource(log: log, random: SeededRandom(seed: random.next()))
        let isFull = !isFaultFree && random.oneIn(5)
        nodes[index].port?.flush(from: &source, isBackedUp: { _ in isFull }, into: &out)
        send(out, from: nodes[index])
    }

    private func flushClient(_ index: Int) {
        var out: [(NodeID, ClientMessage)] = []
        nodes[index].gateway.client.tick(now: now)
        nodes[index].gateway.client.flush(into: &out)
        for (node, message) in out {
            var writer = ByteWriter()
            message.encode(into: &writer)
            enqueuePacket(.client(writer.take()), from: index, to: Int(node.rawValue) - 1)
        }
    }
}
