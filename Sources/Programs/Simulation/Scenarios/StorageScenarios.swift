import LogStore
import Primitives
import Replication
import StreamLog
import Topology

/// Scenarios in which a node cannot read something that it has stored.
struct StorageScenarios: SimulationComponent {
    let script: Script
    var simulation: Simulation { script.simulation }

    /// A leader cannot read an applied entry that one follower lacks, and is cut off from the follower that has it.
    func damageLeader() throws {
        let invariant = "a damaged leader gives way"
        let queue = try ScriptedQueue(script)
        try queue.publish(through: NodeID(1))
        try script.settle()
        let (leader, others) = try script.roles(in: queue.group)
        let lagging = others[Int(options.seed % 2)]
        script.kill(lagging)
        try queue.publish(through: leader)
        let entry = try newestMessages(of: queue, on: leader)
        // Later entries evict the entry from the cache.
        try queue.fill(bytes: 3 * plan.shard.cacheLimit, through: leader)
        DiskDamage(simulation, on: leader).makeUnreadable(entry)
        let term = try script.state(of: queue.group, on: leader).term
        simulation.start(lagging)
        // The intact follower's requests for votes are slow, so it wins only if the leader waits.
        let factor = 110_000_000 / (plan.latency + plan.jitter).nanoseconds
        for node in others where node != lagging {
            script.cut(leader, node)
            network.setSlowness(factor, node, lagging)
        }
        try queue.publish(through: lagging, invariant: invariant, within: .seconds(5))
        let leaders = simulation.raftChecker.electionSafety.leaders[queue.group] ?? [:]
        let electionWins = leaders.count { $0.key > term && $0.value == leader }
        try script.require(electionWins <= 1, invariant: invariant, "\(leader) was elected \(electionWins) more times")
    }

    /// Both followers reboot, and hear of the leader's longer log. The only copy of one entry is unreadable.
    func damageUncommittedTail() throws {
        let queue = try ScriptedQueue(script)
        try queue.publish(through: NodeID(1))
        try script.settle()
        let (leader, others) = try script.roles(in: queue.group)
        let shared = try newestMessages(of: queue, on: leader).index
        for node in others { simulation.crash(node, isPowerLoss: true) }
        // Later entries evict the first ones from the cache.
        for _ in 0..<8 {
            try queue.send(4, through: leader)
            try script.sleep(.milliseconds(5))
        }
        let tail = try script.inspector(of: queue.group, on: leader).locations(of: queue.group).filter {
            $0.index > shared && Int($0.length) >= ScriptedQueue.messageSize
        }
        let entry = tail.sorted { $0.index < $1.index }.prefix(1 + Int(options.seed % 3)).last
        // The leader must step down first. A log that is known to be damaged is not reported.
        try script.sleep(.seconds(2))
        DiskDamage(simulation, on: leader).makeUnreadable(try script.unwrap(entry, "uncommitted entry"))
        for node in others { simulation.start(node) }
        // After a restore, the entries would have been confirmed. Only an operator knows that there was none.
        let invariant = "a damaged leader gives way"
        try script.sleep(.seconds(6))
        for node in others {
            let process = try script.process(node)
            let wait = process.shard.verifier.wait
            try script.require(
                wait == DirectoryWait(.damagedLog, for: [leader]) && process.vouch() == .accepted,
                invariant: invariant, "\(node) reports \(wait?.description ?? "no wait")")
        }
        try queue.publish(through: others[0], invariant: invariant)
    }

    /// A file with an unreadable sector must not be recycled: a log that ended there would seem to lack records.
    func retireUnreadableSegments() throws {
        let queue = try ScriptedQueue(script)
        let node = NodeID(2)
        let disk = simulation.disk(of: node)
        let segmentSize = try script.process(node).log.configuration.segmentSize
        for _ in 1...3 {
            try queue.fill(bytes: segmentSize / 2, through: node)
            let entry = try newestMessages(of: queue, on: node)
            let file = try script.unwrap(disk.find(FaultAtlas.name(of: entry.segment)), "segment file")
            DiskDamage(simulation, on: node).makeUnreadable(entry)
            try script.wait("the segment is retired") {
                try queue.purge(through: node)
                try queue.fill(bytes: segmentSize / 8, through: node)
                return !simulation.atlas(of: node).segments.contains { $0.number == entry.segment }
            }
            simulation.coverage.add(.unreadableSegment)
            let remainingNames = ((try? disk.list()) ?? []).filter { disk.find($0) == file }
            try script.require(
                remainingNames.isEmpty, invariant: "log store", "\(node) keeps an unreadable file as \(remainingNames)")
        }
    }

    /// Returns the location of the newest entry with a message, once a later frame has recorded its sync.
    private func newestMessages(of queue: ScriptedQueue, on node: NodeID) throws -> EntryLocation {
        try script.sleep(.milliseconds(300))
        let locations = try script.inspector(of: queue.group, on: node).locations(of: queue.group)
        let messageEntries = locations.filter { Int($0.length) >= ScriptedQueue.messageSize }
        return try script.unwrap(messageEntries.max { $0.index < $1.index }, "entry with a message")
    }

    /// A follower gets no entries, because its disk stalls or its link to the leader is cut. Its consumers have to read
    /// from the other replicas meanwhile.
    func stallStreamFollower() throws {
        let streams = try script.unwrap(simulation.streams, "stream workload")
        try script.wait("the stream is read") { streams.slowestConsumer(of: "stream-0") ?? 0 > 0 }
        let group = try script.unwrap(topology.queue("stream-0"), "stream").group
        let (leader, others) = try script.roles(in: group)
        let isCut = options.seed.isMultiple(of: 2)
        try script.wait("a consumer reads from the follower") { streams.holdConsumers(of: "stream-0", on: others[0]) }
        let end = now + .seconds(25)
        if isCut { script.cut(leader, others[0]) } else { try script.process(others[0]).diskStalledUntil = end }
        while now < end {
            let offset = streams.checker.models[group]?.status.nextOffset ?? 0
            try script.wait("all consumers reach \(offset)", invariant: "consumer progress", within: .seconds(5)) {
                streams.slowestConsumer(of: "stream-0") ?? 0 >= offset
            }
            try script.sleep(.milliseconds(500))
        }
        guard isCut else { return }
        network.heal(leader, others[0])
        network.heal(others[0], leader)
    }

    /// All nodes lose power just after a snapshot has released log entries to which a stream's files refer.
    func losePowerAfterStreamSnapshots() throws {
        try script.wait("the stream is read") { simulation.streams?.slowestConsumer(of: "stream-0") ?? 0 > 0 }
        let group = try script.unwrap(topology.queue("stream-0"), "stream").group
        for _ in 1...2 {
            let leader = try script.roles(in: group).leader
            let last = try script.state(of: group, on: leader).lastIndex
            try script.wait("a snapshot releases new entries", within: .seconds(120)) {
                try script.inspector(of: group, on: leader).base(of: group) > last
            }
            for node in nodes { simulation.crash(node, isPowerLoss: true) }
            for node in nodes { simulation.start(node) }
            try script.settle()
        }
    }

    /// A restarted leader has deleted records that its snapshot still names, and needs for its quorum a follower that
    /// has to install that snapshot.
    func restartAfterTrim() throws {
        try script.wait("retention applies") { simulation.coverage[.streamTrim] > 0 }
        let group = try script.unwrap(topology.queue("stream-1"), "stream").group
        let (leader, others) = try script.roles(in: group)
        let lastOfFollower = try script.state(of: group, on: others[0]).lastIndex
        script.kill(others[0])
        var snapshot = LogIndex.zero
        var firstOffset = UInt64.max
        try script.wait("a file is deleted after a snapshot", within: .seconds(120), step: .milliseconds(2)) {
            let base = try script.inspector(of: group, on: leader).base(of: group)
            if base != snapshot, base > lastOfFollower, let model = simulation.streams?.checker.models[group] {
                snapshot = base
                firstOffset = model.status.firstOffset
            }
            let files = ((try? simulation.disk(of: leader).list()) ?? []).compactMap { StreamFileName($0) }
            return files.filter { $0.group == group && $0.sequence > 0 }.map(\.firstOffset).min() ?? 0 > firstOffset
        }
        simulation.coverage.add(.trimAfterSnapshot)
        script.kill(leader)
        script.kill(others[1])
        simulation.start(leader)
        simulation.start(others[0])
        try script.wait("two nodes serve the stream", invariant: "liveness", within: .seconds(8)) {
            cluster.leader(of: group) != nil
        }
    }
}
