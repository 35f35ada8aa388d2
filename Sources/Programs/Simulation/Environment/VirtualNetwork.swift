import Primitives
import Replication

/// The connections between all pairs of nodes, and their faults.
final class VirtualNetwork {
    /// The kernel closes a connection whose data is not acknowledged for this long (`TCP_USER_TIMEOUT`).
    private static let userTimeout = Interval.seconds(10)

    private unowned let simulation: Simulation
    private let size: Int
    private var peerLinks: [VirtualPeerLink?]
    /// The number of active partitions in each direction, by `pairIndex`.
    private var cuts: [Int]
    /// The number of active faults that prevent data connections, for each pair of nodes.
    private var dataLinkPartitions: [Int]
    private var slowness: [UInt64]
    private var disturbedUntil: [Instant]
    private var random: SeededRandom

    init(_ simulation: Simulation, size: Int, random: SeededRandom) {
        self.simulation = simulation
        self.size = size
        self.random = random
        peerLinks = Array(repeating: nil, count: size * size)
        cuts = Array(repeating: 0, count: size * size)
        dataLinkPartitions = cuts
        slowness = Array(repeating: 1, count: size * size)
        disturbedUntil = Array(repeating: .zero, count: size * size)
    }

    private func pairIndex(_ from: NodeID, _ to: NodeID) -> Int {
        Int(from.rawValue - 1) * size + Int(to.rawValue - 1)
    }

    private func pair(_ a: NodeID, _ b: NodeID) -> Int { pairIndex(min(a, b), max(a, b)) }

    func isCut(_ from: NodeID, _ to: NodeID) -> Bool { cuts[pairIndex(from, to)] > 0 }

    func delay(_ from: NodeID, _ to: NodeID) -> Interval {
        let base = simulation.plan.latency.nanoseconds + random.next(below: simulation.plan.jitter.nanoseconds + 1)
        return Interval(nanoseconds: base * slowness[pairIndex(from, to)])
    }

    // MARK: Connecting

    func dial() {
        for a in 1..<UInt16(size) {
            for b in a + 1...UInt16(size) { dial(NodeID(a), NodeID(b)) }
        }
    }

    private func dial(_ a: NodeID, _ b: NodeID) {
        if peerLinks[pair(a, b)]?.isUsable == true { return }
        guard let lower = simulation.process(a), let upper = simulation.process(b), !lower.isPaused, !upper.isPaused,
            !lower.isEnding, !upper.isEnding, !isCut(a, b), !isCut(b, a), !hasPartitionedDataLinks(a, b)
        else { return }
        if let old = peerLinks[pair(a, b)], old.ends[0] === lower, old.ends[1] === upper,
            !old.isClosed[0] && !old.isClosed[1]
        {
            return
        }
        if random.oneIn(3) || !admit(lower, upper) { return }
        let link = VirtualPeerLink(lower, upper)
        peerLinks[pair(a, b)] = link
        for end in 0...1 {
            let wait = delay(a, b) + delay(b, a) + Interval(nanoseconds: random.next(below: 2_000_000))
            link.lastArrival[end] = simulation.now + wait
            for shard in 0...link.ends[end].workers.count { link.shardArrivals[end][shard] = simulation.now + wait }
            let report = link.ends[1 - end].bootstrap
            link.ends[end].loop(after: wait) { [process = link.ends[end]] in process.peerLinkUp(link, report) }
        }
    }

    /// Returns whether two processes admit each other. A refused process is told the reason.
    private func admit(_ lower: SimulatedProcess, _ upper: SimulatedProcess) -> Bool {
        let refusals = [upper.refusal(of: lower), lower.refusal(of: upper)]
        for (process, other, refusal) in [(lower, upper, refusals[0]), (upper, lower, refusals[1])] {
            guard let refusal else { continue }
            process.loop(after: delay(other.node, process.node)) { process.refused(refusal, by: other.node) }
        }
        return refusals.allSatisfy { $0 == nil }
    }

    // MARK: Sending

    func send(_ payload: Bytes, from sender: SimulatedProcess, shard: Int, over link: VirtualPeerLink) {
        guard !link.isBroken else { return }
        let end = 1 - link.end(of: sender)
        if simulation.plant == .leadershipNotClaimed {
            for item in PeerPayloadItem.items(of: payload)
            where item.kind != .leaderAnnouncement || !item.content.isEmpty {
                forward(item.payload, to: end, shard: shard, over: link)
            }
            return
        }
        let loss = (raft: simulation.plan.rawLoss, client: simulation.plan.clientLoss)
        guard loss.raft > 0 || loss.client > 0, simulation.hasFaults else {
            return forward(payload, to: end, shard: shard, over: link)
        }
        for item in PeerPayloadItem.items(of: payload) {
            let chance: UInt64
            switch item.kind {
            case .raft: chance = loss.raft
            case .client, .leader: chance = loss.client
            default: chance = 0
            }
            guard random.next(below: 1_000) < chance else {
                forward(item.payload, to: end, shard: shard, over: link)
                continue
            }
            switch random.next(below: 3) {
            case 0: break
            case 1:
                forward(item.payload, to: end, shard: shard, over: link)
                deliverLate(item.payload, to: end, shard: shard, over: link)
            default: deliverLate(item.payload, to: end, shard: shard, over: link)
            }
        }
    }

    func ping(_ connection: Int, from sender: SimulatedProcess, over link: VirtualPeerLink) {
        if !link.isBroken { forward(Bytes(), to: 1 - link.end(of: sender), shard: connection, over: link) }
    }

    private func forward(_ payload: Bytes, to end: Int, shard: Int, over link: VirtualPeerLink) {
        let receiver = link.ends[end]
        let sender = link.ends[1 - end]
        link.bytes[end] += payload.count
        if link.bytes[end] > simulation.plan.backedUpBytes { link.isBackedUp[end] = true }
        guard !link.dropped.contains(link.connection(of: shard)) else {
            return sender.loop(after: VirtualNetwork.userTimeout) { [unowned self] in
                if link.isUsable { close(link, by: 1 - end) }
            }
        }
        if isCut(sender.node, receiver.node) || !link.held[end].isEmpty {
            link.held[end].append((payload, shard))
            return
        }
        arrive(payload, at: simulation.now + delay(sender.node, receiver.node), end: end, shard: shard, over: link)
    }

    private func arrive(_ payload: Bytes, at time: Instant, end: Int, shard: Int, over link: VirtualPeerLink) {
        var time = time
        // With a connection for each shard, one of them is sometimes delayed.
        if simulation.plan.delaysShards && link.route(of: link.ends[end]) != nil && random.oneIn(32) {
            time = time + .microseconds(random.next(below: 5_000))
        }
        time = max(link.shardArrivals[end][shard] ?? .zero, time)
        link.shardArrivals[end][shard] = time
        link.lastArrival[end] = max(link.lastArrival[end], time)
        link.ends[end].loop(at: time) { [unowned self] in
            link.bytes[end] -= payload.count
            if link.isBackedUp[end] && link.bytes[end] <= simulation.plan.backedUpBytes / 2 {
                link.isBackedUp[end] = false
                link.ends[1 - end].peerLinkDrained(link.ends[end].node, link)
            }
            deliver(payload, end: end, shard: shard, over: link)
        }
    }

    /// Delivers a message late and out of order.
    private func deliverLate(_ payload: Bytes, to end: Int, shard: Int, over link: VirtualPeerLink) {
        guard !link.dropped.contains(link.connection(of: shard)) else { return }
        let wait = Interval(nanoseconds: random.next(below: random.oneIn(4) ? 400_000_000 : 10_000_000))
        link.ends[end].loop(after: wait) { [unowned self] in deliver(payload, end: end, shard: shard, over: link) }
    }

    private func deliver(_ payload: Bytes, end: Int, shard: Int, over link: VirtualPeerLink) {
        guard link.isUp[end], !link.isClosed[end], !link.isBroken || link.deliversLeftovers[end] else { return }
        let receiver = link.ends[end]
        link.arrivals[end][link.connection(of: shard), default: 0] += 1
        guard !payload.isEmpty else { return }
        receiver.charge(forReceiving: payload)
        guard shard > 0, let route = link.route(of: receiver) else {
            return receiver.received(payload, from: link.ends[1 - end].node)
        }
        receiver.workers[shard - 1].received(payload, over: route)
    }

    // MARK: Breaking

    func reset(_ a: NodeID, _ b: NodeID) {
        guard let link = peerLinks[pair(a, b)], !link.isBroken else { return }
        let isReset = random.oneIn(2)
        markBroken(link)
        for end in 0...1 { notify(link, end, isReset: isReset) }
    }

    /// Silently drops all further packets of a shard's connection, like a firewall that has lost its state.
    /// Heartbeats, the other connections and new ones still work.
    func dropConnection(_ a: NodeID, _ b: NodeID, shard: Int) {
        guard let link = peerLinks[pair(a, b)], link.isUsable else { return }
        link.dropped.insert(link.connection(of: shard % link.ends[0].shards.count))
        simulation.trace.note(a, "dropped connection", UInt64(b.rawValue), UInt64(shard))
        simulation.coverage.add(.droppedConnection)
        disturbEnds(of: link)
    }

    private func disturbEnds(of link: VirtualPeerLink) {
        guard link.isUsable else { return }
        let next = simulation.now + .milliseconds(100)
        for process in link.ends { simulation.disturbed(process.node, until: next) }
        simulation.scheduler.at(next) { [unowned self] in disturbEnds(of: link) }
    }

    /// When everything that was sent so far has arrived.
    var busyUntil: Instant {
        peerLinks.compactMap { $0 }.filter { !$0.isBroken }.map { max($0.lastArrival[0], $0.lastArrival[1]) }.max()
            ?? .zero
    }

    /// Resets all connections, because real TCP cannot lose messages without a reset.
    func resetAll() {
        for a in 1..<UInt16(size) {
            for b in a + 1...UInt16(size) { reset(NodeID(a), NodeID(b)) }
        }
    }

    private func markBroken(_ link: VirtualPeerLink) {
        link.isBroken = true
        for end in 0...1 {
            link.deliversLeftovers[end] = random.oneIn(2)
            link.held[end] = []
        }
    }

    /// Closes one end of a peer link, and notifies the other end once it is reachable.
    func close(_ link: VirtualPeerLink, by end: Int) {
        link.ends[end].peerLinkDown(link)
        if !link.isBroken { markBroken(link) }
        notify(link, 1 - end, isReset: false)
    }

    private func notify(_ link: VirtualPeerLink, _ end: Int, isReset: Bool) {
        let process = link.ends[end]
        let remote = link.ends[1 - end]
        guard !isCut(remote.node, process.node) else {
            // After the partition, a retransmission is answered with a reset.
            simulation.scheduler.after(.milliseconds(200)) { [unowned self] in
                if process.isAlive && !link.isClosed[end] { notify(link, end, isReset: isReset) }
            }
            return
        }
        let wait = delay(remote.node, process.node) + Interval(nanoseconds: random.next(below: 3_000_000))
        let time = max(simulation.now + wait, link.deliversLeftovers[end] ? link.lastArrival[end] : .zero)
        process.loop(at: time) {
            if isReset && link.isUp[end] && !link.isClosed[end] {
                process.peerReset(remote.node, remote.shard.incarnation)
            }
            process.peerLinkDown(link)
        }
    }

    /// Handles a crash. The kernel closes the process's connections, unless the machine has lost power.
    func lost(_ process: SimulatedProcess, isPowerLoss: Bool) {
        for other in 1...UInt16(size) where NodeID(other) != process.node {
            guard let link = peerLinks[pair(process.node, NodeID(other))], link.ends.contains(where: { $0 === process })
            else { continue }
            if !link.isBroken { markBroken(link) }
            let end = 1 - link.end(of: process)
            link.isClosed[1 - end] = true
            if !isPowerLoss { notify(link, end, isReset: true) }
        }
    }

    // MARK: Partitions and slowness

    func cut(_ from: NodeID, _ to: NodeID) {
        cuts[pairIndex(from, to)] += 1
        disturbed(from, to)
    }

    /// Records until when a fault affects the traffic between two nodes.
    private func disturbed(_ a: NodeID, _ b: NodeID) {
        let heartbeat = simulation.process(a)?.heartbeats.outbound[b]?.lastArrival ?? .zero
        let message = peerLinks[pair(a, b)]?.lastArrival.max() ?? .zero
        disturbedUntil[pair(a, b)] = max(disturbedUntil[pair(a, b)], simulation.now, heartbeat, message)
    }

    /// Whether two nodes have been connected since `start`, without a network fault between them.
    func isStable(_ a: NodeID, _ b: NodeID, since start: Instant) -> Bool {
        guard let link = peerLinks[pair(a, b)], link.isUsable, link.isUp[0], link.isUp[1], !isCut(a, b), !isCut(b, a),
            slowness[pairIndex(a, b)] == 1, slowness[pairIndex(b, a)] == 1
        else { return false }
        return link.began <= start && disturbedUntil[pair(a, b)] <= start
    }

    func heal(_ from: NodeID, _ to: NodeID) {
        cuts[pairIndex(from, to)] -= 1
        disturbed(from, to)
        guard cuts[pairIndex(from, to)] == 0, let link = peerLinks[pair(from, to)] else { return }
        let end = from < to ? 1 : 0
        let held = link.held[end]
        link.held[end] = []
        guard !link.isBroken else { return }
        // TCP retransmits only after a timeout.
        let time = simulation.now + Interval(nanoseconds: random.next(below: 200_000_000))
        for (payload, shard) in held { arrive(payload, at: time, end: end, shard: shard, over: link) }
    }

    /// Resets the data connection between two nodes and prevents new ones. Heartbeats continue.
    func partitionDataLinks(_ a: NodeID, _ b: NodeID) {
        dataLinkPartitions[pair(a, b)] += 1
        disturbed(a, b)
        reset(a, b)
    }

    func join(_ a: NodeID, _ b: NodeID) {
        dataLinkPartitions[pair(a, b)] -= 1
        disturbed(a, b)
    }

    func hasPartitionedDataLinks(_ a: NodeID, _ b: NodeID) -> Bool { dataLinkPartitions[pair(a, b)] > 0 }

    func setSlowness(_ factor: UInt64, _ from: NodeID, _ to: NodeID) {
        slowness[pairIndex(from, to)] = factor
        disturbed(from, to)
    }

    func healAll() {
        for a in 1...UInt16(size) {
            for b in 1...UInt16(size) where a != b {
                while isCut(NodeID(a), NodeID(b)) { heal(NodeID(a), NodeID(b)) }
                while hasPartitionedDataLinks(NodeID(a), NodeID(b)) { join(NodeID(a), NodeID(b)) }
                setSlowness(1, NodeID(a), NodeID(b))
                if peerLinks[pair(NodeID(a), NodeID(b))]?.dropped.isEmpty == false { reset(NodeID(a), NodeID(b)) }
            }
        }
    }
}
