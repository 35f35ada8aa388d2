import Gateway
import History
import NodeTypes
import PeerLink
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// Builds metrics reports from the differences between consecutive samples of a node.
struct Reporter: Sendable {
    private var lastReading = Instant.zero
    private(set) var lastEvent: UInt64 = 0
    private var traffic = MessageTraffic()
    private var virtualHosts: [Bytes: VirtualHostTraffic] = [:]
    private var bytesWritten: UInt64 = 0
    private var confirmTimes = BucketHistogram.times
    private var commitTimes = BucketHistogram.times
    /// The previous counters of each queue. Followers track them too, so that a new leader continues the series.
    private var queues: [GroupID: QueueTraffic] = [:]
    /// The queues whose previous counters are all 0. They are kept apart from `queues` to save memory.
    private var queuesWithoutTraffic: Set<GroupID> = []
    private(set) var connections: [String: (received: UInt64, sent: UInt64)] = [:]
    /// The previous policies. Nil until the metadata is current, so that log replay does not count as a change.
    private var policies: Set<PolicyRecord>?
    private var generation: UInt64?
    private var wasInMajority = true

    /// - Parameter seconds: converts an instant to the metrics history's time.
    /// - Returns: the report to broadcast, and the report that stays on this node.
    mutating func report(_ reading: NodeSample, seconds: (Instant) -> Int) -> (shared: Report, own: Report) {
        var shared = Report()
        var own = Report(connectionEntries(reading))
        // The node's start is reported repeatedly, because some peer links are not up at the first report.
        if reading.at - reading.startedAt < .seconds(30) || lastReading == .zero {
            shared.marks.append(Mark(.started, at: seconds(reading.startedAt), node: reading.node))
        }
        var elections: [GroupID: UInt64] = [:]
        for record in reading.events {
            // A new queue elects its first leader in term 1.
            if case .elected(let group, let term, _) = record.event, term.rawValue > 1, group != .topology {
                elections[group, default: 0] += 1
            }
            if let mark = Mark(record.event, in: reading, at: seconds(record.at)) { shared.marks.append(mark) }
        }
        shared.entries = [clusterEntry(reading, elections: elections.values.reduce(0, +)), nodeEntry(reading)]
        let confirms = reading.loops.reduce(BucketHistogram.times) { $0 + $1.confirmTimes }
        for index in shared.entries.indices {
            shared.entries[index].readings.setLatencies(
                confirms: (confirmTimes, confirms), commits: (commitTimes, reading.commitTimes))
        }
        confirmTimes = confirms
        commitTimes = reading.commitTimes
        shared.entries += virtualHostEntries(reading)
        shared.entries += queueEntries(reading, elections: elections, at: seconds(reading.at))
        shared.entries += reading.loops.flatMap(\.exchanges).map { counts in
            Report.Entry(
                .exchange(vhost: counts.vhost, name: counts.name),
                Readings([.published: counts.published, .routed: counts.routed, .unroutable: counts.unroutable]),
                unroutableKey: counts.unroutableKey)
        }
        if reading.isMetadataCurrent, generation != reading.topology.generation {
            generation = reading.topology.generation
            // Clients can change policies for up to five seconds before the first reading.
            policies = policies ?? reading.initialPolicies
            own.marks = policyMarks(reading.topology, at: seconds(reading.at))
            queues = queues.filter { !reading.topology.isDeleted($0.key) }
            queuesWithoutTraffic = queuesWithoutTraffic.filter { !reading.topology.isDeleted($0) }
        }
        lastReading = reading.at
        wasInMajority = reading.isInMajority
        lastEvent = reading.events.last?.sequence ?? lastEvent
        return (shared, own)
    }

    private mutating func clusterEntry(_ reading: NodeSample, elections: UInt64) -> Report.Entry {
        let before = traffic
        let now = reading.loops.reduce(into: MessageTraffic()) { $0 += $1.traffic }
        traffic = now
        var readings = Readings(now, since: before)
        readings[.elections] = elections
        return Report.Entry(.cluster, readings)
    }

    private mutating func virtualHostEntries(_ reading: NodeSample) -> [Report.Entry] {
        let before = virtualHosts
        virtualHosts = [:]
        for (name, traffic) in reading.loops.flatMap(\.virtualHosts) { virtualHosts[name, default: .init()] += traffic }
        return virtualHosts.compactMap { name, now in
            let earlier = before[name] ?? VirtualHostTraffic()
            guard now != earlier else { return nil }
            var readings = Readings(now.messages, since: earlier.messages)
            readings[.bytesReceived] = now.receivedBytes.increase(since: earlier.receivedBytes)
            readings[.bytesSent] = now.sentBytes.increase(since: earlier.sentBytes)
            return Report.Entry(.virtualHost(name), readings)
        }
    }

    private mutating func nodeEntry(_ reading: NodeSample) -> Report.Entry {
        defer { bytesWritten = reading.bytesWritten }
        return Report.Entry(
            .node(reading.node),
            Readings([
                .memoryUsed: reading.resources?.memoryUsed ?? 0, .diskFree: reading.resources?.diskFree ?? 0,
                .descriptors: UInt64(reading.descriptors), .sockets: UInt64(connections.count),
                .bytesWritten: reading.bytesWritten.increase(since: bytesWritten),
            ]))
    }

    private mutating func queueEntries(
        _ reading: NodeSample, elections: [GroupID: UInt64], at time: Int
    ) -> [Report.Entry] {
        reading.queues.compactMap { queue in
            guard elections[queue.group] != nil else { return entry(queue, elections: 0, isNew: false) }
            let declaredAt = reading.topology.queue(group: queue.group)?.createdAt.milliseconds ?? 0
            let isNew = Int(clamping: declaredAt / 1_000) >= time - ClusterHistory.interval
            return entry(queue, elections: elections[queue.group] ?? 0, isNew: isNew)
        }
    }

    /// Returns no report entry for a queue that another node leads.
    ///
    /// - Parameter isNew: the queue was declared in this interval, so no earlier leader has reported its traffic.
    private mutating func entry(_ queue: QueueActivity, elections: UInt64, isNew: Bool) -> Report.Entry? {
        let isUnused = queuesWithoutTraffic.remove(queue.group) != nil
        var savedTraffic = queues.removeValue(forKey: queue.group) ?? (isUnused ? QueueTraffic() : nil)
        // The previous leader has already counted the entries that this replica caught up on before its election.
        if elections > 0, !wasInMajority { savedTraffic = nil }
        let before = savedTraffic ?? (elections == 0 || isNew ? queue.earlierTraffic : nil) ?? queue.traffic
        if queue.earlierTraffic != nil { savedTraffic = queue.traffic }
        if savedTraffic == QueueTraffic() {
            queuesWithoutTraffic.insert(queue.group)
        } else {
            queues[queue.group] = savedTraffic
        }
        guard queue.role != .follower else { return nil }
        func counterIncrease(_ count: (QueueTraffic) -> UInt64) -> UInt64 {
            count(queue.traffic).increase(since: count(before))
        }
        func removalIncrease(_ reason: DeathReason) -> UInt64 {
            counterIncrease { $0.removals.dropped[reason] + $0.removals.deadLettered[reason] }
        }
        var readings = Readings([
            .ready: UInt64(clamping: queue.ready), .unacknowledged: UInt64(clamping: queue.unacknowledged),
            .consumers: UInt64(clamping: queue.consumers), .acknowledged: counterIncrease(\.acknowledged),
            .expired: removalIncrease(.expired), .rejected: removalIncrease(.rejected),
            .beyondLengthLimit: removalIncrease(.maxlen),
            .beyondDeliveryLimit: removalIncrease(.deliveryLimit), .purged: counterIncrease(\.removals.purged),
            .elections: elections,
        ])
        readings[.dropped] = counterIncrease { $0.removals.dropped[.maxlen] + $0.removals.dropped[.deliveryLimit] }
        for statistic in MessageStatistic.ofQueues { readings[statistic.measure] = counterIncrease(statistic.count) }
        return Report.Entry(.queue(queue.group), readings)
    }

    private mutating func connectionEntries(_ reading: NodeSample) -> [Report.Entry] {
        let before = connections
        connections = [:]
        return reading.loops.flatMap(\.connections).compactMap { now in
            let name = now.endpoints.name
            connections[name] = (now.received, now.sent)
            let earlier = before[name] ?? (0, 0)
            guard earlier != (now.received, now.sent) else { return nil }
            return Report.Entry(
                .connection(name),
                Readings([
                    .bytesReceived: now.received.increase(since: earlier.received),
                    .bytesSent: now.sent.increase(since: earlier.sent),
                ]))
        }
    }

    private mutating func policyMarks(_ topology: Topology, at time: Int) -> [Mark] {
        let now = topology.allPolicies
        defer { policies = now }
        guard let before = policies else { return [] }
        let cleared = before.filter { topology.policy($0.kind, $0.name, vhost: $0.vhost) == nil }
        return now.subtracting(before).map { Mark(.policySet, at: time, vhost: $0.vhost, name: $0.name) }
            + cleared.map { Mark(.policyCleared, at: time, vhost: $0.vhost, name: $0.name) }
    }
}

extension Readings {
    fileprivate init(_ now: MessageTraffic, since before: MessageTraffic) {
        self.init()
        for statistic in MessageStatistic.ofClients {
            self[statistic.measure] = statistic.count(now).increase(since: statistic.count(before))
        }
    }
}

extension JournalEvent {
    /// The node that this event reports as lost. A node that was never heard, or that has restarted, is not lost.
    var lostNode: NodeID? {
        switch self {
        case .nodeSuspected(_, .neverHeard), .nodeSuspected(_, .newIncarnation): nil
        case .nodeSuspected(let node, _): node
        default: nil
        }
    }
}

extension Mark {
    /// Returns nil for an event that charts do not annotate.
    fileprivate init?(_ event: JournalEvent, in reading: NodeSample, at time: Int) {
        let observer = reading.node
        switch event {
        case .nodeSuspected(let node, _) where event.lostNode != nil:
            let name = reading.isInMajority ? "" : Nodes.name(of: observer, in: reading.topology)
            self.init(.lost, at: time, node: node, name: name)
        case .alarmRaised(let alarm): self.init(.alarmRaised, at: time, node: observer, name: alarm.rawValue)
        case .alarmCleared(let alarm): self.init(.alarmCleared, at: time, node: observer, name: alarm.rawValue)
        default: return nil
        }
    }
}

extension UInt64 {
    /// The increase of a counter; 0 if the counter was reset.
    fileprivate func increase(since earlier: UInt64) -> UInt64 { self - Swift.min(self, earlier) }
}
